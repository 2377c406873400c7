package chord

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
	"github.com/chord-plugin/chord-plugin/internal/testutil/quotafs"
)

// restoreBulk replaces the ring's keys with about size bytes that do not compress.
func restoreBulk(t *testing.T, n *Node, size int) error {
	return restoreEstimated(t, n, size, int64(size))
}

// restoreEstimated is restoreBulk with an estimate of the size that may be wrong.
func restoreEstimated(t *testing.T, n *Node, size int, estimate int64) error {
	opts := ringadmin.RestoreOptions{Replace: true, Keys: size / bulkValueBytes, Bytes: estimate}
	_, err := n.Restore(t.Context(), opts, func(take func(*backend.Entry) error) error {
		random := rand.NewChaCha8([32]byte{})
		for i := range opts.Keys {
			e := &backend.Entry{Key: fmt.Sprint("restored/", i), Value: make([]byte, bulkValueBytes)}
			_, _ = random.Read(e.Value)
			if err := take(e); err != nil {
				return err
			}
		}
		return nil
	})
	return err
}

func TestRestoreDeletesNothingWithoutRoom(t *testing.T) {
	t.Parallel()
	const small, large, size = 16 << 20, 1 << 30, 12 << 20
	for name, c := range map[string]struct {
		disks    []int64
		lastDown bool
		// refusal is part of the error, or empty if the restore succeeds.
		refusal string
	}{
		"one of one is small":    {disks: []int64{small}, refusal: `"m0" lacks about`},
		"one of two is small":    {disks: []int64{large, small}, refusal: `"m1" lacks about`},
		"two of three are small": {disks: []int64{large, small, small}, refusal: `"m2" lacks about`},
		"one small, one down":    {disks: []int64{large, small, large}, lastDown: true, refusal: `"m1" lacks about`},
		"one of three is small":  {disks: []int64{large, large, small}},
	} {
		ringtest.RunVirtual(t, name, func(t *testing.T) {
			nodes := openMembers(t, len(c.disks), len(c.disks), func(i int, cfg *Config) { useSmallDisk(cfg, quotafs.New(c.disks[i])) })
			for _, n := range nodes {
				waitReady(t, n)
			}
			put(t, nodes[0], "old", "old")
			if c.lastDown {
				require.NoError(t, nodes[len(nodes)-1].Close())
			}
			err := restoreBulk(t, nodes[0], size)
			if c.refusal == "" {
				require.NoError(t, err)
				return
			}
			require.ErrorIs(t, err, backend.ErrTooLarge)
			require.ErrorContains(t, err, c.refusal)
			require.Equal(t, map[string]int{"old": 1}, countByValue(t, hostAt(t, nodes[0])))
		})
	}
}

// The values alone would fit, but not together with the store's logs.
func TestRestoreLeavesRoomForTheLogs(t *testing.T) {
	t.Parallel()
	ringtest.Virtual(t, func(t *testing.T) {
		nodes, _ := openOnSmallDisks(t, 1)
		put(t, nodes[0], "old", "old")
		require.ErrorIs(t, restoreBulk(t, nodes[0], smallDiskBytes*60/100), backend.ErrTooLarge)
	})
}

// A restore frees neither a store that was set aside, nor any other file in the data directory.
func TestRestoreCountsOnlyTheStoreAsRoom(t *testing.T) {
	t.Parallel()
	for member, name := range []string{"m0", "m1"} {
		ringtest.RunVirtual(t, name, func(t *testing.T) {
			nodes, disks := openOnSmallDisks(t, 2)
			put(t, nodes[0], "old", "old")
			require.NoError(t, disks[member].MkdirAll("data/damaged-1/db", 0o700))
			f, err := disks[member].Create("data/damaged-1/db/000001.sst", vfs.WriteCategoryUnspecified)
			require.NoError(t, err)
			_, err = f.Write(make([]byte, smallDiskBytes*4/10))
			require.NoError(t, err)
			require.NoError(t, f.Close())

			err = restoreBulk(t, nodes[0], smallDiskBytes*4/10)
			require.ErrorContains(t, err, fmt.Sprintf("%q lacks about", name))
			require.Equal(t, map[string]int{"old": 1}, countByValue(t, hostAt(t, nodes[0])))
		})
	}
}

// If the estimate was too low, only the last write has changed nothing.
func TestRestoreThatRunsOutOfRoomAdmitsTheDeletion(t *testing.T) {
	t.Parallel()
	ringtest.Virtual(t, func(t *testing.T) {
		nodes, _ := openOnSmallDisks(t, 1)
		put(t, nodes[0], "old", "old")
		err := restoreEstimated(t, nodes[0], 2*smallDiskBytes, 0)
		require.ErrorContains(t, err, "the earlier keys may already be deleted")
		require.NotContains(t, err.Error(), "nothing was changed")
	})
}

// The space of the keys that a restore deletes counts as room.
func TestRestoreReplacesTheKeysOfAFullDisk(t *testing.T) {
	t.Parallel()
	ringtest.Virtual(t, func(t *testing.T) {
		nodes, _ := openOnSmallDisks(t, 1)
		keys := fillDisk(t, nodes[0])
		require.NoError(t, restoreBulk(t, nodes[0], len(keys)*bulkValueBytes*3/4))
		requireNoBulk(t, nodes[0])
	})
}

// The tombstones of the deleted keys can fill a disk for a few minutes.
func TestRestoreWaitsForRoom(t *testing.T) {
	t.Parallel()
	ringtest.Virtual(t, func(t *testing.T) {
		r := openFillableRing(t, 1)
		put(t, r.nodes[0], "old", "old")
		r.setFull(0, true)
		time.AfterFunc(3*time.Minute, func() { r.setFull(0, false) })
		_, err := r.nodes[0].Restore(t.Context(), replaceAll, backup("saved", nil))
		require.NoError(t, err)
	})
}
