package unixsock

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestPluginDirIsPrivate(t *testing.T) {
	t.Chdir(t.TempDir())
	for _, dir := range []string{"chord-1", "chord-open", "other"} {
		require.NoError(t, os.Mkdir(dir, 0o700))
	}
	require.NoError(t, os.Chmod("chord-open", 0o777))
	require.NoError(t, os.Symlink("chord-1", "chord-link"))

	require.True(t, IsPluginDir("chord-1", os.Geteuid()))
	require.False(t, IsPluginDir("chord-1", os.Geteuid()+1))
	for _, dir := range []string{"chord-open", "chord-link", "chord-missing", "other", ""} {
		require.False(t, IsPluginDir(dir, os.Geteuid()), dir)
	}
}
