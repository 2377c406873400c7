package unixsock

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// The temporary directory is unusable if the root file system is read-only, or as full as the data directory.
func TestLongPathNeedsNoTemporaryDirectory(t *testing.T) {
	dir := filepath.Join(t.TempDir(), strings.Repeat("d", 200))
	require.NoError(t, os.Mkdir(dir, 0o700))
	t.Setenv("TMPDIR", "/dev/null")
	path := filepath.Join(dir, "s")
	l, err := ListenOwner(path)
	require.NoError(t, err)
	defer l.Close()
	c, err := Dial(t.Context(), path)
	require.NoError(t, err)
	require.NoError(t, c.Close())
}
