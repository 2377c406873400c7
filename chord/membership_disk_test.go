package chord

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/reconfig"
	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
)

func TestFullMemberIsNoSpare(t *testing.T) {
	ringtest.Virtual(t, func(t *testing.T) {
		r := openFillableRing(t, 3)
		for _, full := range []bool{true, false} {
			r.setFull(0, full)
			for _, n := range r.nodes {
				s := status(t, n)
				require.True(t, s.Ready())
				require.Equal(t, full, *s.MayFail == 0)
				if full {
					require.Equal(t, []ringadmin.MemberCondition{{Name: "m0", Condition: "full"}}, *s.Unhealthy)
				}
			}
		}
	})
}

// Each old member has missed writes, which it copies into the rest of its disk.
func TestFullRingMovesToLargerMachines(t *testing.T) {
	t.Parallel()
	ringtest.Virtual(t, func(t *testing.T) {
		old, disks := openOnSmallDisks(t, 3)
		suspendRepair(t, old)
		for i, n := range old {
			leaveFree(n, disks[i], 3)
			require.NoError(t, core.Sleep(t.Context(), 10*time.Second))
			put(t, n, fmt.Sprint("missed/", i), "value")
			leaveFree(n, disks[i], 8)
		}
		for i, n := range old {
			leaveFree(n, disks[i], 3)
		}
		require.NoError(t, core.Sleep(t.Context(), 10*time.Second))
		_, err := old[0].Put(within(t, testTimeout), "new", []byte("value"), backend.PutOptions{})
		require.ErrorIs(t, err, backend.ErrNotReady)

		larger := join(t, old[0], "l0")
		awaitMembers(t, larger, "l0", "m0", "m1", "m2")
		larger = append(larger, join(t, old[0], "l1", "l2")...)
		awaitMembers(t, larger, "l0", "l1", "l2", "m0", "m1", "m2")
		for _, n := range old {
			require.NoError(t, n.Leave(within(t, testTimeout)))
		}
		awaitMembers(t, larger, "l0", "l1", "l2")
		put(t, larger[0], "new", "value")
		require.Len(t, listNames(t, larger[1], backend.ListQuery{Prefix: "missed/"}), len(old))
	})
}

// The full member cannot copy what it has missed, and the ring of two would need it.
func TestRemovalBesideAFullDiskIsRolledBack(t *testing.T) {
	t.Parallel()
	ringtest.Virtual(t, func(t *testing.T) {
		r := openFillableRing(t, 3)
		r.setFull(0, true)
		put(t, r.nodes[1], "missed", "value")
		closeAndAwaitDead(t, r.nodes[1], r.nodes[2])
		_, err := r.nodes[1].Remove(within(t, testTimeout), ringadmin.RemoveRequest{Names: []string{"m2"}})
		require.NoError(t, err)

		require.NoError(t, core.Sleep(t.Context(), reconfig.DefaultTimeouts.StallTimeout+4*time.Second))
		s := status(t, r.nodes[1])
		require.Equal(t, 3, s.Members)
		require.Contains(t, s.Change, "rolled back while it was waiting for m0 (its disk is nearly full)")

		r.setFull(0, false)
		awaitMembers(t, r.nodes[:2], "m0", "m1")
		require.Equal(t, "value", get(t, r.nodes[0], "missed"))
	})
}

func TestSlowCopyOfLargeValuesIsNotRolledBack(t *testing.T) {
	t.Parallel()
	ringtest.Virtual(t, func(t *testing.T) {
		nodes := openRing(t, 1)
		for i := range 40 {
			_, err := putBulk(t, nodes[0], i)
			require.NoError(t, err)
		}
		const rate = 16 << 10
		joiner := openNode(t, Config{Name: "slow", Memory: true, SyncRate: rate, Seeds: []string{nodes[0].GossipAddr()}})
		require.NoError(t, core.Sleep(t.Context(), 2*40*bulkValueBytes/rate*time.Second))
		awaitMembers(t, nodes, "m0", "slow")
		require.EqualValues(t, 3, status(t, joiner).Epoch)
	})
}
