//go:build chordpluginonly

package hosting

import (
	"github.com/hashicorp/go-hclog"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/host/supervisor"
)

const canEmbed = false

func openEmbedded(map[string]string, hclog.Logger) (supervisor.Process, error) {
	return nil, backend.Errorf(backend.Invalid, "", "the storage stanza: mode: this host was built with the tag "+
		"chordpluginonly, which leaves out embedded mode; replace mode with plugin_path, or rebuild without the tag")
}
