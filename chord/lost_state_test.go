package chord

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/restart"
	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
	"github.com/chord-plugin/chord-plugin/chord/internal/store"
)

// startFixedRing starts a ring of a, b and c. With the returned settings they restart at the same addresses.
func startFixedRing(t *testing.T) ([]*Instance, []Config) {
	nodes, configs := startRing(t, time.Hour, "a", "b", "c")
	for i, n := range nodes {
		configs[i].GossipAddr, configs[i].MeshAddr = n.GossipAddr(), n.MeshAddr()
		configs[i].Seeds = []string{nodes[(i+1)%3].GossipAddr(), nodes[(i+2)%3].GossipAddr()}
	}
	put(t, nodes[0].Node(), "kept", "v")
	return nodes, configs
}

func stopInstances(t *testing.T, nodes ...*Instance) {
	for _, n := range nodes {
		require.NoError(t, n.Close())
	}
}

func TestOldDirectoryAfterPeersRestart(t *testing.T) {
	ringtest.Virtual(t, func(t *testing.T) {
		nodes, configs := startFixedRing(t)
		old := copyDataDir(t, configs[2])
		again := copyDataDir(t, old)
		restartPeers := func(label string) {
			advanceAnnouncedMarks(t, nodes[2].Node(), nodes[0].Node())
			stopInstances(t, nodes...)
			for i := range 2 {
				configs[i].RestoredDisks = label
				nodes[i] = startInstance(t, configs[i])
			}
		}
		restartPeers("")
		requireDirectoryRefused(t, old, old.DataDir)
		nodes[2] = startInstance(t, configs[2])
		requireRingIntact(t, nodes)

		old.RestoredDisks = "monday"
		restartPeers("monday")
		nodes[2] = startInstance(t, old)
		requireRingIntact(t, nodes)

		restartPeers("monday") // the label is used up
		requireDirectoryRefused(t, old, again.DataDir)
	})
}

// TestRevertedMemberDoesNotVote gives a the knowledge that it would have if c's machine had been reverted.
func TestRevertedMemberDoesNotVote(t *testing.T) {
	ringtest.Virtual(t, func(t *testing.T) {
		nodes, configs := startFixedRing(t)
		a, c := nodes[0].Node(), nodes[2].Node()
		stopInstances(t, nodes[1])
		withIncarnations(a, c.ID(), func(seen *restart.Seen) { seen.Marks = highWaterMarks(c) + 1000 })
		a.core.Mesh.Forget(c.ID())
		eventually(t, func() bool {
			_, err := a.Get(within(t, 100*time.Millisecond), "kept", backend.GetOptions{})
			require.Error(t, err, "the reverted member counted toward a quorum")
			return c.Err() != nil
		}, "c stops")
		require.ErrorAs(t, c.Err(), new(*RestoredError))
		stopInstances(t, nodes[2])
		_, err := Start(configs[2])
		require.ErrorIs(t, err, store.ErrRefused)
	})
}

// loseTables deletes the tables of a stopped member.
func loseTables(t *testing.T, cfg Config) {
	tables, _ := filepath.Glob(cfg.DataDir + "/db/*.sst")
	require.NotEmpty(t, tables)
	for _, path := range tables {
		require.NoError(t, os.Remove(path))
	}
}

// requireStartsOver waits until n has replaced the member old, and has kept its store.
func requireStartsOver(t *testing.T, n *Instance, old *Node) {
	eventually(t, func() bool {
		st := n.Node().core.State()
		return n.ID() != old.ID() && st != nil && st.Member && !st.Placement.Configuration().Joint()
	}, "the member starts over")
	require.Equal(t, "v", get(t, n.Node(), "kept"))
	aside := filepath.Join(old.cfg.DataDir, "damaged-1")
	require.Contains(t, problems(t, n.Node()), aside)
	require.NoError(t, os.RemoveAll(aside))
	require.NotContains(t, problems(t, n.Node()), aside)
}

func TestDamagedMembersAwaitCover(t *testing.T) {
	ringtest.Virtual(t, func(t *testing.T) {
		nodes, configs := startFixedRing(t)
		old := nodes[2].Node()
		stopInstances(t, nodes[1:]...)
		intact := copyDataDir(t, configs[1])
		for i := 1; i < 3; i++ {
			loseTables(t, configs[i])
			nodes[i] = startInstance(t, configs[i])
		}
		for i := 1; i < 3; i++ {
			eventually(t, func() bool { return strings.Contains(status(t, nodes[i].Node()).Reason, "no quorum without b, c") }, "the member waits")
			require.Contains(t, status(t, nodes[i].Node()).Reason, "chord-plugin salvage")
			require.True(t, nodes[i].MayHaveRecords(t.Context()), "its status needs a token")
			require.NoDirExists(t, filepath.Join(configs[i].DataDir, "damaged-1"))
		}
		stopInstances(t, nodes[1])
		nodes[1] = startInstance(t, intact)
		requireStartsOver(t, nodes[2], old)
		requireRingIntact(t, nodes)
	})
}

// A recreated container has a new host name, and the member's own is in the damaged store.
func TestDamagedMemberKeepsItsStoredName(t *testing.T) {
	ringtest.Virtual(t, func(t *testing.T) {
		nodes, configs := startFixedRing(t)
		old := nodes[2].Node()
		stopInstances(t, nodes[2])
		loseTables(t, configs[2])
		configs[2].Name, configs[2].PreferStoredName = "new-host", true
		nodes[2] = startInstance(t, configs[2])
		requireStartsOver(t, nodes[2], old)
		require.ElementsMatch(t, []string{"a", "b", "c"}, nodes[2].Node().core.State().Placement.Configuration().Names())
		require.Equal(t, "c", status(t, nodes[2].Node()).Name)
	})
}

func TestDamagedWhileRunningStartsOver(t *testing.T) {
	ringtest.Virtual(t, func(t *testing.T) {
		nodes, _ := startFixedRing(t)
		old := nodes[0].Node() // it has no seeds
		old.core.Fail(fmt.Errorf("%w: %w", store.ErrFailed, store.ErrDamaged))
		requireStartsOver(t, nodes[0], old)
		requireRingIntact(t, nodes)
	})
}

func TestMembersReturnToStoresThatTheRingNeeds(t *testing.T) {
	ringtest.Virtual(t, func(t *testing.T) {
		nodes, _ := startFixedRing(t)
		var old []*Node
		for _, n := range nodes {
			old = append(old, n.Node())
			n.Node().core.Fail(fmt.Errorf("%w: %w", store.ErrFailed, store.ErrDamaged))
		}
		eventually(t, func() bool { return nodes[0].Node() != old[0] && nodes[0].Node().health.HasQuorum() }, "the ring serves again")
		require.Equal(t, "v", get(t, nodes[0].Node(), "kept"))
		requireRingIntact(t, nodes)
	})
}

// The directory lacks its tables for a while, as if a part of it were mounted late.
func TestStandInFindsItsStoreRestored(t *testing.T) {
	ringtest.Virtual(t, func(t *testing.T) {
		nodes, configs := startFixedRing(t)
		id := nodes[2].ID()
		stopInstances(t, nodes[1:]...)
		tables, err := filepath.Glob(configs[2].DataDir + "/db/*.sst")
		require.NoError(t, err)
		away := filepath.Join(t.TempDir(), "table")
		require.NoError(t, os.Rename(tables[0], away))
		nodes[2] = startInstance(t, configs[2])
		require.NoError(t, core.Sleep(t.Context(), time.Minute))
		require.Contains(t, status(t, nodes[2].Node()).Reason, "no quorum without b, c")

		require.NoError(t, os.Rename(away, tables[0]))
		eventually(t, func() bool { return nodes[2].ID() == id }, "the member is back")
		require.Equal(t, "v", get(t, nodes[2].Node(), "kept"))
	})
}

func TestDamagedLoneMemberStops(t *testing.T) {
	ringtest.Virtual(t, func(t *testing.T) {
		nodes, configs := startRing(t, time.Hour, "a")
		stopInstances(t, nodes...)
		loseTables(t, configs[0])
		configs[0].Seeds = nil
		n := startInstance(t, configs[0])
		eventually(t, func() bool { return n.Err() != nil }, "the member stops")
		require.ErrorContains(t, n.Err(), "chord-plugin salvage")
		_, err := Open(configs[0])
		require.ErrorIs(t, err, store.ErrDamaged)
	})
}

// TestDamagedPeersDoNotCover damages a key at all members, so that the others cannot tell what the third store has.
func TestDamagedPeersDoNotCover(t *testing.T) {
	ringtest.Virtual(t, func(t *testing.T) {
		nodes, values := openWithTables(t, 3)
		values.restartFlipped(t, nodes, 3, 3, 3)
		values.requireKey(t, nodes[0], 7, false)
		verifyDisks(t, nodes[0])
		third := hostAt(t, nodes[2])
		nodes[2].core.Fail(store.ErrDamaged)
		require.NoError(t, core.Sleep(t.Context(), 4*time.Second))
		require.Contains(t, status(t, third.Node()).Reason, "no quorum without m0, m1, m2")
		eventually(t, func() bool { return third.ID() == nodes[2].ID() }, "the member returns to its store")
	})
}

// An agent begins to save snapshots and to look for the mark of a takeover once its instance is ready.
func TestInstanceIsReadyAlthoughItsFirstNodeNeverWas(t *testing.T) {
	ringtest.Virtual(t, func(t *testing.T) {
		nodes, configs := startFixedRing(t)
		old := nodes[2].Node()
		stopInstances(t, nodes[2])
		loseTables(t, configs[2])
		nodes[2] = startInstance(t, configs[2])
		ready := nodes[2].Ready()
		requireStartsOver(t, nodes[2], old)
		select {
		case <-ready:
		case <-time.After(time.Minute):
			t.Fatal("the instance serves, but has not woken those that wait for that")
		}
	})
}

// A reload may arrive after the successor of a node has read its settings, while it is still opening its store.
func TestSettingsReachASuccessorThatIsOpening(t *testing.T) {
	ringtest.Virtual(t, func(t *testing.T) {
		cfg := Config{Name: "a", Memory: true, Expect: 3}
		applyTestDefaults(t, &cfg)
		old := openNode(t, cfg)
		i := &Instance{cfg: old.cfg, node: old, next: make(chan struct{})}
		cfg.Name = "b"
		next := openNode(t, cfg)
		require.NoError(t, i.SetHTTPAddr("127.0.0.1:8500"))
		require.True(t, i.replace(next))
		require.Equal(t, "127.0.0.1:8500", next.core.Gossip.Self().HTTPAddr)
	})
}
