//go:build !chordpluginonly

package hosting

import (
	"context"

	"github.com/hashicorp/go-hclog"

	"github.com/chord-plugin/chord-plugin/agent"
	"github.com/chord-plugin/chord-plugin/internal/host/supervisor"
)

// canEmbed reports whether this build has embedded mode.
const canEmbed = true

// openEmbedded starts a node in this process. No other code in this package may import the node.
func openEmbedded(settings map[string]string, logger hclog.Logger) (supervisor.Process, error) {
	return agent.Embed(context.Background(), settings, logger, "embedded")
}
