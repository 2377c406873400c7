package store

import (
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"
)

// TestCopyProgress checks that copy progress survives a restart, and that an invalid row is rejected.
func TestCopyProgress(t *testing.T) {
	fs := vfs.NewMem()
	s := mustOpen(t, small(fs))
	c, err := s.CopyProgress()
	require.NoError(t, err)
	require.Zero(t, c)
	want := CopyProgress{Epoch: 7, After: "k/\x00\xff", Bound: 1 << 52, Part: 0.25}
	require.NoError(t, s.SaveCopyProgress(CopyProgress{Epoch: 6, After: "z"}))
	require.NoError(t, s.SaveCopyProgress(want))
	require.NoError(t, s.Close())
	s = mustOpen(t, small(fs))
	c, err = s.CopyProgress()
	require.NoError(t, err)
	require.Equal(t, want, c)
	require.NoError(t, s.db.Set(copiedKey, []byte("?"), nil))
	_, err = s.CopyProgress()
	require.Error(t, err)
	require.NoError(t, s.Close())
	_, err = s.CopyProgress()
	require.ErrorIs(t, err, ErrClosed)
}
