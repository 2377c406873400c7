package plugin

import (
	"fmt"
	"os"
	"runtime"
	"slices"
	"strings"

	"github.com/hashicorp/go-hclog"
	goplugin "github.com/hashicorp/go-plugin"

	"github.com/chord-plugin/chord-plugin/backend"
)

// maxSocketParent is the longest directory below which a plugin's socket fits into a socket address on every
// system. On Windows, plugins use TCP.
const maxSocketParent = 103 - len("/chord-4294967295/plugin4294967295")

// renewalSocketName is the name of the host's renewalSocket, beside the plugin's socket.
const renewalSocketName = "renewals"

// makeSocketDir creates a directory for a plugin's sockets in the first of parents that can hold them. They
// get their own directory so that the host can clean up after a plugin that crashed.
func makeSocketDir(logger hclog.Logger, parents ...string) (string, error) {
	var failures []string
	for _, parent := range slices.Compact(parents) {
		if parent == "" {
			continue
		}
		if len(parent) > maxSocketParent && runtime.GOOS != "windows" {
			failures = append(failures, fmt.Sprintf("%q is too long", parent))
			continue
		}
		dir, err := os.MkdirTemp(parent, "chord-")
		if err != nil {
			failures = append(failures, err.Error())
			continue
		}
		if len(failures) > 0 {
			logger.Warn("TMPDIR or "+goplugin.EnvUnixSocketDir+" cannot hold the plugin's socket", "because", strings.Join(failures, "; "), "using", dir)
		}
		return dir, nil
	}
	return "", backend.Errorf(backend.Invalid, "", "no directory can hold the plugin's socket: %s; set the host's TMPDIR or %s to a writable directory whose path has at most %d bytes",
		strings.Join(failures, "; "), goplugin.EnvUnixSocketDir, maxSocketParent)
}
