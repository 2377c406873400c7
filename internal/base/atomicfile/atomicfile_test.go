package atomicfile

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestOnlyFiles checks that a device, a pipe, a directory and a dangling link are not replaced, and that a
// link's target is.
func TestOnlyFiles(t *testing.T) {
	dir := t.TempDir()
	path := func(name string) string { return filepath.Join(dir, name) }
	require.NoError(t, syscall.Mkfifo(path("pipe"), 0o600))
	require.NoError(t, os.Symlink(os.DevNull, path("device")))
	require.NoError(t, os.Symlink(path("none"), path("nothing")))
	require.NoError(t, os.Mkdir(path("dir"), 0o700))
	require.NoError(t, os.WriteFile(path("dir/real"), []byte("old"), 0o600))
	require.NoError(t, os.Symlink("dir/real", path("link")))
	text := func(w io.Writer) error {
		_, err := io.WriteString(w, "new")
		return err
	}
	fine := func(string) error { return nil }
	for _, name := range []string{"pipe", "device", "dir"} {
		require.ErrorContains(t, Save(path(name), true, text, fine), "is not a regular file and would be replaced by one; specify a file, or - for standard output", name)
	}
	require.ErrorIs(t, Save(path("nothing"), true, text, fine), os.ErrNotExist)
	info, err := os.Lstat(path("pipe"))
	require.NoError(t, err)
	require.Equal(t, os.ModeNamedPipe, info.Mode().Type())

	require.ErrorContains(t, Save(path("link"), false, text, fine), "already exists")
	require.NoError(t, Save(path("link"), true, text, fine))
	info, err = os.Lstat(path("link"))
	require.NoError(t, err)
	require.Equal(t, os.ModeSymlink, info.Mode().Type())
	got, err := os.ReadFile(path("dir/real"))
	require.NoError(t, err)
	require.Equal(t, "new", string(got))
	left, err := os.ReadDir(path("dir"))
	require.NoError(t, err)
	require.Len(t, left, 1)

	// A file that is created concurrently is not replaced.
	meanwhile := func(string) error { return os.WriteFile(path("late"), []byte("theirs"), 0o600) }
	require.ErrorContains(t, Save(path("late"), false, text, meanwhile), "late already exists")
	got, err = os.ReadFile(path("late"))
	require.NoError(t, err)
	require.Equal(t, "theirs", string(got))
	require.NoError(t, Save(path("new"), false, text, fine))
	left, err = os.ReadDir(dir)
	require.NoError(t, err)
	require.Len(t, left, 7)
}

func TestFailureKeepsTheEarlierFile(t *testing.T) {
	dir, failure := t.TempDir(), errors.New("injected failure")
	path := filepath.Join(dir, "file")
	require.NoError(t, os.WriteFile(path, []byte("old"), 0o600))
	for step, tc := range map[string]struct {
		write func(io.Writer) error
		check func(string) error
	}{
		"write":  {func(io.Writer) error { return failure }, func(string) error { return nil }},
		"sync":   {func(w io.Writer) error { return w.(io.Closer).Close() }, func(string) error { return nil }},
		"check":  {func(io.Writer) error { return nil }, func(string) error { return failure }},
		"rename": {func(io.Writer) error { return nil }, os.Remove},
	} {
		require.ErrorContains(t, Save(path, true, tc.write, tc.check), "was not written", step)
		got, err := os.ReadFile(path)
		require.NoError(t, err, step)
		require.Equal(t, "old", string(got), step)
		left, err := os.ReadDir(dir)
		require.NoError(t, err)
		require.Len(t, left, 1, step)
	}
}
