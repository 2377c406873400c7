package plugin

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"
)

func TestSocketDirErrorNamesVariables(t *testing.T) {
	_, err := makeSocketDir(hclog.NewNullLogger(), []string{"", "missing"}, "")
	require.ErrorContains(t, err, "missing")
	require.ErrorContains(t, err, "TMPDIR or PLUGIN_UNIX_SOCKET_DIR")
}

func TestSocketDirInTheDataDirectory(t *testing.T) {
	t.Chdir("/tmp") // t.TempDir is too long for a socket path.
	volume, err := os.MkdirTemp(".", "")
	require.NoError(t, err)
	defer os.RemoveAll(volume)
	data := filepath.Join(volume, "data")
	stale, err := makeSocketDir(hclog.NewNullLogger(), []string{"missing"}, data)
	require.NoError(t, err)
	own, err := makeSocketDir(hclog.NewNullLogger(), []string{"missing"}, data)
	require.NoError(t, err)

	removeStaleSocketDirs(t.TempDir(), data)
	require.DirExists(t, stale)
	removeStaleSocketDirs(own, data)
	require.NoDirExists(t, stale)
	require.DirExists(t, own)
}
