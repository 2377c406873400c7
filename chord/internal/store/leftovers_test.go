package store

import (
	"errors"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/internal/testutil/quotafs"
)

// crashWithoutReserve leaves the store as a version without a reserve would after failing on a full disk.
func crashWithoutReserve(t *testing.T, s *Store, disk *quotafs.FS) {
	s.disk.fail(errors.New("crash"))
	require.ErrorIs(t, s.Close(), ErrFailed)
	require.NoError(t, disk.RemoveAll("data/reserve"))
}

// TestStartsInTheSpaceOfLeftovers starts on a disk whose only reclaimable space is the output of an
// unfinished compaction.
func TestStartsInTheSpaceOfLeftovers(t *testing.T) {
	s, disk := openWithBulk(t)
	crashWithoutReserve(t, s, disk)
	f, err := disk.Create("data/db/900000.sst", vfs.WriteCategoryUnspecified)
	require.NoError(t, err)
	_, err = f.Write(make([]byte, 4<<20))
	require.NoError(t, errors.Join(err, f.Close()))
	disk.SetFree(0)

	requireBulk(t, mustOpen(t, Options{Dir: "data", FS: disk}), 0, bulkKeys)
}

// TestFailedStartsKeepNoSpace frees a little space before each start, as an operator does while a
// supervisor restarts the member. The amounts must add up.
func TestFailedStartsKeepNoSpace(t *testing.T) {
	const keys, step = 40, 1 << 20
	disk := quotafs.New(smallDisk)
	s := mustOpen(t, Options{Dir: "data", FS: disk})
	for i := range keys {
		put(t, s, bulkKey(i), bulkCell(i))
	}
	crashWithoutReserve(t, s, disk)
	disk.SetFree(0)

	for freed := 0; ; freed += step {
		s, err := Open(Options{Dir: "data", FS: disk, tune: noCompactions})
		if err == nil {
			requireBulk(t, s, 0, keys)
			require.NoError(t, s.Close())
			return
		}
		require.ErrorIs(t, err, syscall.ENOSPC)
		require.Less(t, freed, keys*bulkBytes+step, "that is enough for all values")
		disk.SetFree(disk.Free() + step)
	}
}
