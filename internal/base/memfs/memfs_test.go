package memfs

import (
	"io"
	"io/fs"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"
)

func plenty() (uint64, bool) { return 1 << 30, true }

func write(t *testing.T, m *FS, name string, size int) []byte {
	t.Helper()
	data := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{}).Read(data)
	f, err := m.Create(name, vfs.WriteCategoryUnspecified)
	require.NoError(t, err)
	for _, part := range [][]byte{data[:size/3], data[size/3:]} {
		_, err = f.Write(part)
		require.NoError(t, err)
	}
	require.NoError(t, f.Close())
	return data
}

func usage(t *testing.T, m *FS) vfs.DiskUsage {
	t.Helper()
	u, err := m.GetDiskUsage("")
	require.NoError(t, err)
	return u
}

func TestFileLastsWhileItIsOpen(t *testing.T) {
	m := New(plenty)
	data := write(t, m, "old", 2*extentBytes+5)
	require.NoError(t, m.Rename("old", "new"))
	info, err := m.Stat("new")
	require.NoError(t, err)
	require.EqualValues(t, len(data), info.Size())
	f, err := m.Open("new")
	require.NoError(t, err)
	require.NoError(t, m.Remove("new"))
	_, err = m.Open("new")
	require.ErrorIs(t, err, fs.ErrNotExist)

	all, err := io.ReadAll(f)
	require.NoError(t, err)
	require.Equal(t, data, all)
	end := make([]byte, 20)
	n, err := f.ReadAt(end, 2*extentBytes-5)
	require.Equal(t, io.EOF, err)
	require.Equal(t, data[len(data)-10:], end[:n])
	require.EqualValues(t, len(data), usage(t, m).UsedBytes)
	require.NoError(t, f.Close())
	require.Zero(t, usage(t, m).UsedBytes)
}

func TestReplacedFilesFreeTheirMemory(t *testing.T) {
	m := New(plenty)
	require.NoError(t, m.MkdirAll("d", 0o700))
	for _, name := range []string{"d/a", "d/a", "d/b", "d/c", "dd"} {
		write(t, m, name, 100)
	}
	require.NoError(t, m.Rename("d/a", "d/b"))
	reused, err := m.ReuseForWrite("d/c", "d/e", vfs.WriteCategoryUnspecified)
	require.NoError(t, err)
	require.NoError(t, reused.Close())
	require.EqualValues(t, 200, usage(t, m).UsedBytes)
	require.NoError(t, m.RemoveAll("d"))
	require.EqualValues(t, 100, usage(t, m).UsedBytes)
}

func TestFreeSpaceFollowsFilesAndOtherMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		free := uint64(headroom + 1000)
		m := New(func() (uint64, bool) { return free, true })
		require.EqualValues(t, 1000, usage(t, m).AvailBytes)
		write(t, m, "a", 300)
		require.EqualValues(t, 700, usage(t, m).AvailBytes, "a file counts before the next measurement")
		free = 1
		<-time.After(measureInterval)
		require.Equal(t, vfs.DiskUsage{UsedBytes: 300, TotalBytes: 300}, usage(t, m))
	})
}
