package chord

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// openRingMidRemoval returns a ring in which m0 and m1 are removing the dead m2 and copy keys slowly.
func openRingMidRemoval(t *testing.T) []*Node {
	t.Helper()
	nodes := openMembers(t, 3, 3, func(_ int, c *Config) { c.SyncRate = minRate })
	for _, n := range nodes {
		waitReady(t, n)
	}
	fill(t, nodes, numberedKeys("k/", 2000))
	closeAndAwaitDead(t, nodes[0], nodes[2])
	_, err := nodes[0].Remove(within(t, testTimeout), ringadmin.RemoveRequest{Names: []string{"m2"}})
	require.NoError(t, err)
	require.True(t, nodes[0].core.State().Placement.Configuration().Joint())
	return nodes
}

// TestForceDuringRingChange checks that a ring that loses its quorum during a removal can be forced to
// continue with the survivors. The operator need not name the member that was already being removed.
func TestForceDuringRingChange(t *testing.T) { ringtest.Virtual(t, testForceDuringRingChange) }

func testForceDuringRingChange(t *testing.T) {
	for _, names := range [][]string{{"m1"}, {"m1", "m2"}} {
		nodes := openRingMidRemoval(t)
		closeAndAwaitDead(t, nodes[0], nodes[1])
		report, err := nodes[0].Remove(within(t, testTimeout), ringadmin.RemoveRequest{Names: names, Force: true, Confirm: true})
		require.NoError(t, err)
		require.Equal(t, []string{"m0"}, report.Survivors)
		awaitMembers(t, nodes[:1], "m0")
		require.Equal(t, "k/00007", get(t, nodes[0], "k/00007"))
	}
}

// TestForceWhileWipedMemberRejoins forces a removal while one name refers to both a wiped member and its
// replacement. The ring must continue with the replacement.
func TestForceWhileWipedMemberRejoins(t *testing.T) {
	ringtest.Virtual(t, testForceWhileWipedMemberRejoins)
}

func testForceWhileWipedMemberRejoins(t *testing.T) {
	nodes := openMembers(t, 3, 3, func(_ int, c *Config) { c.ReapAfter = time.Hour })
	for _, n := range nodes {
		waitReady(t, n)
	}
	fill(t, nodes, numberedKeys("k/", 2000))
	closeAndAwaitDead(t, nodes[0], nodes[2])
	back := openNode(t, Config{Name: "m2", Memory: true, Seeds: []string{nodes[0].GossipAddr()}, SyncRate: 50 << 10})
	eventually(t, func() bool { st := back.core.State(); return st != nil && st.Placement.Configuration().Joint() }, "the wiped member starts to join")
	closeAndAwaitDead(t, nodes[0], nodes[1])
	require.True(t, nodes[0].core.State().Placement.Configuration().Joint(), "the join finished before the forced removal")
	report, err := nodes[0].Remove(within(t, testTimeout), ringadmin.RemoveRequest{Names: []string{"m1"}, Force: true, Confirm: true})
	require.NoError(t, err)
	require.Equal(t, []string{"m0", "m2"}, report.Survivors)
	awaitMembers(t, []*Node{nodes[0], back}, "m0", "m2")
	require.Equal(t, "k/00007", get(t, back, "k/00007"))
}

// TestForceDoesNotReviveFencedWrite has a single member accept a former lock holder's write, which a new
// fence then invalidates. The write must stay invisible when that member survives a forced removal.
func TestForceDoesNotReviveFencedWrite(t *testing.T) {
	ringtest.Virtual(t, testForceDoesNotReviveFencedWrite)
}

func testForceDoesNotReviveFencedWrite(t *testing.T) {
	nodes, configs := startRing(t, time.Hour, "a", "b", "c", "d", "e")
	put(t, nodes[0].Node(), "k", "right")
	b := nodes[1]
	l, old := lockAndFence(t, b, "lock")
	a := nodes[0].Node()
	cell, _, err := a.core.Store.Load("k")
	require.NoError(t, err)
	late := cell
	late.Accepted = register.Ballot{Time: register.FineTimestamp(time.Now()), Node: nodes[2].ID().Node()}
	late.Value.Data, late.Value.Undo = []byte("former holder"), &cell
	late.Value.Tags = []register.Tag{{Fence: register.Fence{Key: old.Key, Token: old.Token}}}
	late.Value.Lineage = append([]register.Past{{Write: late.Accepted, Op: late.Accepted}}, cell.Value.Lineage...)
	d := a.replica.Driver("k")
	d.Apply(func(shard *register.Shard, now register.Now) {
		shard.Step(now, late.Accepted.Node, &register.Message{Kind: register.MsgAccept, Key: "k", Epoch: 1, Round: 1 << 40, Time: late.Accepted.Time, Cell: late})
	})
	require.NoError(t, a.core.Flush(t.Context()))
	have, _, err := a.core.Store.Load("k")
	require.NoError(t, err)
	require.Equal(t, "former holder", string(have.Value.Data), "the test's write was not accepted")
	require.NoError(t, nodes[0].Close())

	require.NoError(t, l.Unlock(t.Context()))
	_, _ = lockAndFence(t, b, "lock")
	require.Equal(t, "right", get(t, nodes[1].Node(), "k"))
	for _, n := range nodes[2:] {
		closeAndAwaitDead(t, nodes[1].Node(), n.Node())
	}
	configs[0].Seeds = []string{nodes[1].GossipAddr()}
	back := startInstance(t, configs[0])
	waitReady(t, back.Node())
	eventually(t, func() bool { return nodes[1].Node().core.Peers.Alive(back.ID().Node()) }, "a is alive again")
	_, err = nodes[1].Remove(within(t, testTimeout), ringadmin.RemoveRequest{Names: []string{"c", "d", "e"}, Force: true, Confirm: true})
	require.NoError(t, err)
	awaitMembers(t, nodesOf(nodes[1], back), "a", "b")
	require.Equal(t, "right", get(t, nodes[1].Node(), "k"))
	require.Equal(t, "right", get(t, back.Node(), "k"))
}

// TestForceKeepsPreviousHoldersWrites checks that a lock holder's fully replicated writes survive a forced
// removal, even if the only survivor was down while the next holder raised its fence.
func TestForceKeepsPreviousHoldersWrites(t *testing.T) {
	ringtest.Virtual(t, testForceKeepsPreviousHoldersWrites)
}

func testForceKeepsPreviousHoldersWrites(t *testing.T) {
	nodes, configs := startRing(t, time.Hour, "a", "b", "c")
	a, b, c := nodes[0], nodes[1], nodes[2]
	l, first := lockAndFence(t, a, "lock")
	keys := numberedKeys("secret/", 20)
	for _, key := range keys {
		_, err := a.Put(within(t, testTimeout), key, []byte("written"), backend.PutOptions{Fence: first})
		require.NoError(t, err)
	}
	ringtest.AwaitInSync(t, cores(nodesOf(a, b, c)), keys)
	require.NoError(t, c.Close())
	require.NoError(t, l.Unlock(t.Context()))
	_, _ = lockAndFence(t, a, "lock")

	configs[2].Seeds = []string{a.GossipAddr()}
	c = startInstance(t, configs[2])
	waitReady(t, c.Node())
	awaitRepairRound(t, nodesOf(a, b, c))
	for _, n := range []*Instance{a, b} {
		closeAndAwaitDead(t, c.Node(), n.Node())
	}
	_, err := c.Remove(within(t, testTimeout), ringadmin.RemoveRequest{Names: []string{"a", "b"}, Force: true, Confirm: true})
	require.NoError(t, err)
	awaitMembers(t, nodesOf(c), "c")
	for _, key := range keys {
		require.Equal(t, "written", get(t, c.Node(), key), key)
	}
}

// TestForcedRemoval checks that a forced removal lets the survivors continue after the ring has lost its
// quorum.
func TestForcedRemoval(t *testing.T) { ringtest.Virtual(t, testForcedRemoval) }

func testForcedRemoval(t *testing.T) {
	nodes, _ := startRing(t, time.Hour, "a", "b", "c", "d", "e")
	keys := numberedKeys("x/", 100)
	fill(t, nodesOf(nodes...), keys)
	var gone []string
	for _, n := range nodes[2:] {
		gone = append(gone, n.ID().String())
		require.NoError(t, n.Close())
	}
	for _, id := range gone {
		eventually(t, func() bool { return isDead(nodes[0].Node(), id) }, "the closed member is detected as down")
	}
	_, err := nodes[0].Remove(within(t, testTimeout), ringadmin.RemoveRequest{Names: []string{"c"}})
	require.Equal(t, backend.NoQuorum, backend.CodeOf(err), "%v", err)
	report, err := nodes[0].Remove(within(t, testTimeout), ringadmin.RemoveRequest{Names: []string{"c", "d"}, Force: true})
	require.NoError(t, err)
	require.Equal(t, []string{"e"}, report.Missing)
	_, err = nodes[0].Remove(within(t, testTimeout), ringadmin.RemoveRequest{Names: []string{"c", "d"}, Force: true, Confirm: true})
	require.Equal(t, backend.NotReady, backend.CodeOf(err), "%v", err)
	names := []string{"c", "d", "e"}
	report, err = nodes[0].Remove(within(t, testTimeout), ringadmin.RemoveRequest{Names: names, Force: true})
	require.NoError(t, err)
	require.Equal(t, 1.0, report.AtRisk)
	require.Zero(t, report.Epoch)
	report, err = nodes[0].Remove(within(t, testTimeout), ringadmin.RemoveRequest{Names: names, Force: true, Confirm: true})
	require.NoError(t, err)
	require.NotZero(t, report.Epoch)
	awaitMembers(t, nodesOf(nodes[:2]...), "a", "b")
	for _, key := range keys {
		require.Equal(t, key, get(t, nodes[1].Node(), key))
	}
	put(t, nodes[0].Node(), "after", "yes")
	require.Equal(t, "yes", get(t, nodes[1].Node(), "after"))
	more := join(t, nodes[0].Node(), "f")
	awaitMembers(t, append(nodesOf(nodes[:2]...), more...), "a", "b", "f")
}

// TestForceRemovedMemberRejoinsAsNew checks that a force-removed member gets a new identity when it
// restarts.
func TestForceRemovedMemberRejoinsAsNew(t *testing.T) {
	ringtest.Virtual(t, testForceRemovedMemberRejoinsAsNew)
}

func testForceRemovedMemberRejoinsAsNew(t *testing.T) {
	nodes, configs := startRing(t, time.Hour, "a", "b", "c")
	fill(t, nodesOf(nodes...), numberedKeys("x/", 50))
	id := nodes[2].ID()
	for _, n := range nodes[1:] {
		gone := n.ID().String()
		require.NoError(t, n.Close())
		eventually(t, func() bool { return isDead(nodes[0].Node(), gone) }, "the closed member is detected as down")
	}
	_, err := nodes[0].Remove(within(t, testTimeout), ringadmin.RemoveRequest{Names: []string{"b", "c"}, Force: true, Confirm: true})
	require.NoError(t, err)
	awaitMembers(t, nodesOf(nodes[0]), "a")
	configs[2].Seeds = []string{nodes[0].GossipAddr()}
	back := startInstance(t, configs[2])
	eventually(t, func() bool { return back.ID() != id }, "the member has a new identity")
	awaitMembers(t, nodesOf(nodes[0], back), "a", "c")
}

// TestForceRemovedMemberStops checks that a member fails with a RemovedError when it enters a forced
// configuration that excludes it. It must discard its data before it enters another configuration.
func TestForceRemovedMemberStops(t *testing.T) { ringtest.Virtual(t, testForceRemovedMemberStops) }

func testForceRemovedMemberStops(t *testing.T) {
	nodes, _ := startRing(t, time.Hour, "a", "b", "c")
	fill(t, nodesOf(nodes...), numberedKeys("x/", 50))
	require.NoError(t, nodes[0].Close())
	require.NoError(t, nodes[1].Close())
	c := nodes[2].Node()
	conf := c.core.State().Placement.Configuration()
	require.NoError(t, c.membership.Enter(within(t, testTimeout), []*ring.Configuration{conf.Force([]ring.ID{c.core.ID})}))
	<-c.Done()
	require.ErrorAs(t, c.Err(), new(*RemovedError))
}

// TestConflictingForcedRemovals checks that no member accepts two conflicting forced configurations, and
// that the operators get an error.
func TestConflictingForcedRemovals(t *testing.T) { ringtest.Virtual(t, testConflictingForcedRemovals) }

func testConflictingForcedRemovals(t *testing.T) {
	nodes, _ := startRing(t, time.Hour, "a", "b", "c", "d", "e")
	a, d := nodes[0].Node(), nodes[3].Node()
	conf := a.core.State().Placement.Configuration()
	one, other := conf.Force([]ring.ID{nodes[1].ID(), nodes[2].ID(), nodes[4].ID()}), conf.Force([]ring.ID{nodes[1].ID(), nodes[2].ID()})
	require.NoError(t, a.membership.Impose(within(t, testTimeout), a.core.ID, one, nil))
	if err := d.membership.Impose(within(t, testTimeout), d.core.ID, other, nil); err != nil { // d has already learned of the first decision
		require.ErrorContains(t, err, "made conflicting decisions")
		require.ErrorContains(t, a.membership.Impose(within(t, testTimeout), d.core.ID, other, nil), "made conflicting decisions")
		return
	}
	require.ErrorContains(t, a.membership.Impose(within(t, testTimeout), d.core.ID, one, nil), "made conflicting decisions")
	require.ErrorContains(t, d.membership.Impose(within(t, testTimeout), a.core.ID, other, nil), "made conflicting decisions")
}
