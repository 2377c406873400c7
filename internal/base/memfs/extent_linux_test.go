package memfs

import (
	"runtime"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"
)

func TestFilesAreOutsideTheHeap(t *testing.T) {
	const extents = 32
	m, data := New(plenty), make([]byte, extentBytes)
	f, err := m.Create("a", vfs.WriteCategoryUnspecified)
	require.NoError(t, err)
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	for range extents {
		_, err := f.Write(data)
		require.NoError(t, err)
	}
	runtime.ReadMemStats(&after)
	require.Less(t, after.TotalAlloc-before.TotalAlloc, uint64(extentBytes))
	require.NoError(t, f.Close())
	require.NoError(t, m.Remove("a"))
}
