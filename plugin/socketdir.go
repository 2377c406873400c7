package plugin

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"

	"github.com/hashicorp/go-hclog"
	goplugin "github.com/hashicorp/go-plugin"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/base/unixsock"
)

// maxSocketParent is the longest directory below which a plugin's socket fits into a socket address on every
// system. On Windows, plugins use TCP.
const maxSocketParent = 103 - len("/chord-4294967295/plugin4294967295")

// renewalSocketName is the name of the host's renewalSocket, beside the plugin's socket.
const renewalSocketName = "renewals"

// makeSocketDir creates a directory for a plugin's sockets in the first of parents that can hold them, or else in the
// data directory, if there is one. They get their own directory so that the host can clean up after a plugin that crashed.
func makeSocketDir(logger hclog.Logger, parents []string, dataDir string) (string, error) {
	var failures []string
	for _, parent := range slices.Compact(parents) {
		if parent == "" {
			continue
		}
		dir, err := makeSocketDirIn(parent)
		if err == nil {
			warnIfNotChosen(logger, dir, failures)
			return dir, nil
		}
		failures = append(failures, err.Error())
	}
	if dataDir != "" {
		dir, err := makeSocketDirInData(dataDir)
		if err == nil {
			warnIfNotChosen(logger, dir, failures)
			return dir, nil
		}
		failures = append(failures, err.Error())
	}
	return "", backend.Errorf(backend.Invalid, "", "no directory can hold the plugin's socket: %s; set the host's TMPDIR or %s to a writable directory whose path has at most %d bytes",
		strings.Join(failures, "; "), goplugin.EnvUnixSocketDir, maxSocketParent)
}

func makeSocketDirIn(parent string) (string, error) {
	if len(parent) > maxSocketParent && runtime.GOOS != "windows" {
		return "", fmt.Errorf("%q is too long", parent)
	}
	return os.MkdirTemp(parent, unixsock.PluginDirPrefix)
}

func makeSocketDirInData(dataDir string) (string, error) {
	parent, err := filepath.Abs(filepath.Join(dataDir, unixsock.PluginDirName))
	if err != nil {
		return "", err
	}
	if err := os.MkdirAll(parent, 0o700); err != nil {
		return "", err
	}
	return makeSocketDirIn(parent)
}

// warnIfNotChosen reports that the sockets are not where the host's environment wants them.
func warnIfNotChosen(logger hclog.Logger, dir string, failures []string) {
	if len(failures) > 0 && cmp.Or(os.Getenv(goplugin.EnvUnixSocketDir), os.Getenv("TMPDIR")) != "" {
		logger.Warn("TMPDIR or "+goplugin.EnvUnixSocketDir+" cannot hold the plugin's socket", "because", strings.Join(failures, "; "), "using", dir)
	}
}

// removeStaleSocketDirs removes the sockets that killed containers have left in a data directory, which no system cleans
// up. The plugin that uses the socket directory own must have opened the data directory, and so be its only user.
func removeStaleSocketDirs(own, dataDir string) {
	parent := filepath.Join(dataDir, unixsock.PluginDirName)
	info, err := os.Stat(parent)
	if dataDir == "" || err != nil || !isFile(filepath.Dir(own), info) {
		return
	}
	entries, _ := os.ReadDir(parent) // The next start tries again.
	for _, e := range entries {
		if e.Name() != filepath.Base(own) {
			_ = os.RemoveAll(filepath.Join(parent, e.Name()))
		}
	}
}
