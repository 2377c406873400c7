package command

import (
	"io"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

// smallDiskFile is an output file on a disk that has room for a limited number of bytes.
type smallDiskFile struct {
	*os.File
	room    int
	syncErr error
}

func (f *smallDiskFile) Write(p []byte) (int, error) {
	n, err := f.File.Write(p[:min(len(p), f.room)])
	if f.room -= n; err == nil && n < len(p) {
		err = syscall.ENOSPC
	}
	return n, err
}

func (f *smallDiskFile) Sync() error { return f.syncErr }

// watchIntoFile returns an agent, an output file that is opened with flag, and a function that runs kv watch
// -once with a cursor file into that file. The cursor file already holds a cursor.
func watchIntoFile(t *testing.T, flag int) (a *watchedAgent, out *smallDiskFile, once func() int) {
	a, dir := startWatchedAgent(t, newWatchedStore(t)), t.TempDir()
	f, err := os.OpenFile(filepath.Join(dir, "changes"), os.O_CREATE|os.O_WRONLY|flag, 0o600)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, f.Close()) })
	out = &smallDiskFile{File: f, room: 1 << 20}
	once = func() int {
		args := []string{"kv", "watch", "a/", "-once", "-http-addr", a.URL, "-cursor-file", filepath.Join(dir, "cursor")}
		return run(t.Context(), args, nil, out, io.Discard)
	}
	require.Equal(t, exitDone, once())
	return a, out, once
}

func (f *smallDiskFile) text(t *testing.T) string {
	b, err := os.ReadFile(f.Name())
	require.NoError(t, err)
	return string(b)
}

// The next run would continue a partial line, and so garble the change that it repeats.
func TestWatchLeavesNoPartialLineOnAFullDisk(t *testing.T) {
	for name, flag := range map[string]int{"appending": os.O_APPEND, "shared offset": 0} {
		t.Run(name, func(t *testing.T) {
			a, out, once := watchIntoFile(t, flag)
			first, second := a.put("a/1"), a.put("a/2")
			out.room = len(first) + len(second)/2
			require.Equal(t, exitFailed, once())
			out.room = 1 << 20
			require.Equal(t, exitDone, once())
			require.Equal(t, first+first+second, out.text(t))
		})
	}
}

// A cursor that is on disk before the lines would skip their changes after a machine crash.
func TestWatchSyncsLinesBeforeTheCursor(t *testing.T) {
	a, out, once := watchIntoFile(t, os.O_APPEND)
	want := a.put("a/1")
	out.syncErr = syscall.EIO
	require.Equal(t, exitFailed, once())
	require.NoError(t, out.Truncate(0)) // The line never reached the disk.
	out.syncErr = nil
	require.Equal(t, exitDone, once())
	require.Equal(t, want, out.text(t))
}
