package process

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestPeak(t *testing.T) {
	before, err := Memory(os.Getpid())
	require.NoError(t, err)
	require.Positive(t, before)
	const size = 64 << 20
	end := Peak(os.Getpid())
	held := make([]byte, size)
	for i := 0; i < size; i += 4096 {
		held[i] = 1 // make the page resident
	}
	peak, err := end()
	require.NoError(t, err)
	require.GreaterOrEqual(t, peak, int64(size))
	require.Equal(t, byte(1), held[0])

	_, err = Peak(1 << 27)()
	require.ErrorIs(t, err, os.ErrNotExist)
}

func TestAllocated(t *testing.T) {
	dir := t.TempDir()
	before, err := Allocated(dir)
	require.NoError(t, err)
	const size = 1 << 20
	f, err := os.Create(filepath.Join(dir, "f"))
	require.NoError(t, err)
	_, err = f.Write(make([]byte, size))
	require.NoError(t, err)
	require.NoError(t, f.Sync())
	require.NoError(t, f.Close())
	after, err := Allocated(dir)
	require.NoError(t, err)
	require.GreaterOrEqual(t, after-before, int64(size))
}
