//go:build !chordpluginonly

package hosting

import (
	"context"

	"github.com/hashicorp/go-hclog"

	"github.com/chord-plugin/chord-plugin/internal/agent"
	"github.com/chord-plugin/chord-plugin/internal/supervisor"
)

// canEmbed reports whether this build has embedded mode.
const canEmbed = true

// openEmbedded starts a node in this process. No other code in this package may import the node.
func openEmbedded(settings map[string]string, logger hclog.Logger) (supervisor.Process, error) {
	node, err := agent.OpenForHost(context.Background(), settings, nil, agent.Embedded, logger, "embedded")
	if err != nil {
		return nil, err
	}
	return node.ForHost(), nil
}
