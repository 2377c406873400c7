package chord

import (
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
	"github.com/chord-plugin/chord-plugin/internal/base/diskspace"
	"github.com/chord-plugin/chord-plugin/internal/testutil/quotafs"
)

// loseThreeOfFive returns the survivors. The second of them lacks the key "late".
func loseThreeOfFive(t *testing.T) (survivors []*Node, disks []*quotafs.FS, removal ringadmin.RemoveRequest) {
	nodes, disks := openOnSmallDisks(t, 5)
	leaveFree(nodes[1], disks[1], 3)
	require.NoError(t, core.Sleep(t.Context(), 10*time.Second))
	_, err := nodes[0].Put(within(t, testTimeout), "late", []byte("value"), backend.PutOptions{})
	require.NoError(t, err)
	require.NoError(t, core.Sleep(t.Context(), time.Second))
	return nodes[:2], disks[:2], loseMembers(t, nodes[2:])
}

// loseMembers stops members, and returns the request that removes them by force.
func loseMembers(t *testing.T, lost []*Node) ringadmin.RemoveRequest {
	removal := ringadmin.RemoveRequest{Force: true, Confirm: true}
	for _, n := range lost {
		require.NoError(t, n.Close())
		removal.Names = append(removal.Names, n.cfg.Name)
	}
	require.NoError(t, core.Sleep(t.Context(), 30*time.Second))
	return removal
}

// leaveFree fills a disk up to some quarters of the free space below which it counts as full.
func leaveFree(n *Node, disk *quotafs.FS, quarters int64) {
	disk.SetFree(int64(diskspace.MinFree(smallDiskBytes)) * quarters / 4)
	n.core.UpdateDiskSpace()
}

// Nobody can delete keys to make room before the removal has ended.
func TestForcedRemovalFinishesOnFullDisks(t *testing.T) {
	t.Parallel()
	ringtest.Virtual(t, func(t *testing.T) {
		survivors, disks, removal := loseThreeOfFive(t)
		leaveFree(survivors[0], disks[0], 3)
		_, err := survivors[0].Remove(within(t, testTimeout), removal)
		require.NoError(t, err)
		eventually(t, func() bool { return !status(t, survivors[0]).Halted }, "the removal ends")

		require.True(t, survivors[1].core.DiskFull())
		_, copied, err := survivors[1].core.Store.Load("late")
		require.NoError(t, err)
		require.True(t, copied)
		require.NoError(t, survivors[1].Delete(within(t, testTimeout), "late", backend.DeleteOptions{}))
	})
}

func TestForcedRemovalPausesForASurvivorWithoutRoom(t *testing.T) {
	t.Parallel()
	ringtest.Virtual(t, func(t *testing.T) {
		survivors, disks, removal := loseThreeOfFive(t)
		leaveFree(survivors[1], disks[1], 1)
		removal.Confirm = false
		preview, err := survivors[0].Remove(within(t, testTimeout), removal)
		require.NoError(t, err)
		require.Len(t, preview.Disks, 2)
		require.NotZero(t, preview.Disks[0].RoomBytes)
		require.Zero(t, preview.Disks[1].RoomBytes)

		removal.Confirm = true
		_, err = survivors[0].Remove(within(t, testTimeout), removal)
		require.NoError(t, err)
		awaitFullSurvivor(t, survivors)
		leaveFree(survivors[1], disks[1], 3)
		eventually(t, func() bool { return !status(t, survivors[0]).Halted }, "the removal ends")
		require.Equal(t, "value", get(t, survivors[1], "late"))
	})
}

func awaitFullSurvivor(t *testing.T, survivors []*Node) {
	eventually(t, func() bool {
		waiting := status(t, survivors[0]).Change + status(t, survivors[1]).Change
		return strings.Contains(waiting, "m1 (its disk is nearly full)")
	}, "the status names the cause")
}

func TestSoleSurvivorNeedsNoRoom(t *testing.T) {
	t.Parallel()
	ringtest.Virtual(t, func(t *testing.T) {
		nodes, disks := openOnSmallDisks(t, 3)
		put(t, nodes[0], "key", "value")
		removal := loseMembers(t, nodes[1:])
		leaveFree(nodes[0], disks[0], 1)
		_, err := nodes[0].Remove(within(t, testTimeout), removal)
		require.NoError(t, err)
		eventually(t, func() bool { return !status(t, nodes[0]).Halted }, "the removal ends")
		require.Equal(t, "value", get(t, nodes[0], "key"))
	})
}

// fullFS reports a disk that is full, but has more than half of the limit free.
type fullFS struct{ vfs.FS }

func (fullFS) GetDiskUsage(string) (vfs.DiskUsage, error) {
	const total = 100 << 30
	free := diskspace.MinFree(total) * 3 / 4
	return vfs.DiskUsage{AvailBytes: free, TotalBytes: total, UsedBytes: total - free}, nil
}

// The damaged table has only keys 3 and 9, and hides the intact keys between them.
func TestForcedRemovalKeepsHiddenKeysOnAFullDisk(t *testing.T) {
	t.Parallel()
	ringtest.Virtual(t, func(t *testing.T) {
		nodes, values := closedRingWithLayeredTables(t)
		values.wipeTable(t, nodes[0], 9)
		nodes[0].cfg.env.FS = fullFS{vfs.Default}
		survivor := startAgain(t, nodes[0])
		require.NoError(t, core.Sleep(t.Context(), 30*time.Second))
		require.True(t, survivor.core.DiskFull())

		req := ringadmin.RemoveRequest{Names: []string{nodes[1].cfg.Name, nodes[2].cfg.Name}, Force: true, Confirm: true}
		_, err := survivor.Remove(within(t, testTimeout), req)
		require.NoError(t, err)
		eventually(t, func() bool { return !status(t, survivor).Halted }, "the removal ends")
		require.Equal(t, `"3", "9"`, status(t, survivor).DroppedKeys)
		for key := 4; key < 9; key++ {
			values.requireKey(t, survivor, key, false)
		}
	})
}

// The first removal has not finished, so the last survivor still lacks what only the other one has.
func TestSecondForcedRemovalCountsTheLossesOfTheFirst(t *testing.T) {
	t.Parallel()
	ringtest.Virtual(t, func(t *testing.T) {
		survivors, disks, removal := loseThreeOfFive(t)
		leaveFree(survivors[1], disks[1], 1)
		_, err := survivors[0].Remove(within(t, testTimeout), removal)
		require.NoError(t, err)
		awaitFullSurvivor(t, survivors)

		require.NoError(t, survivors[0].Close())
		require.NoError(t, core.Sleep(t.Context(), 30*time.Second))
		leaveFree(survivors[1], disks[1], 3)
		report, err := survivors[1].Remove(within(t, testTimeout), ringadmin.RemoveRequest{Names: []string{"m0"}, Force: true})
		require.NoError(t, err)
		require.Equal(t, 1.0, report.AtRisk)
	})
}
