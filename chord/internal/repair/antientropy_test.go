package repair

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/time/rate"

	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/fencing"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/antientropy"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/gossip"
)

// Exactly one member of a pair initiates its comparisons.
func TestEachPairHasOneInitiator(t *testing.T) {
	a, b := ring.NodeID([]byte("a")), ring.NodeID([]byte("b"))
	require.NotEqual(t, initiates(a, b), initiates(b, a))
}

// openCompared starts a ring of two members that hold n keys and are in sync. Anti-entropy is suspended.
func openCompared(t *testing.T, n int) (nodes []*node, keys []string) {
	t.Helper()
	nodes, keys = openRing(t, 2), ringtest.Keys("k/", n)
	nodes[0].Fill(t, keys)
	awaitInSync(t, nodes, keys)
	suspendAntiEntropy(t, nodes)
	return nodes, keys
}

// One of several ranges differs. Only its differing cells are copied, in both directions.
func TestOnlyDifferingCellsAreCopied(t *testing.T) {
	nodes, keys := openCompared(t, 2500)
	a, b := nodes[0], nodes[1]
	ringtest.DropCells(t, a.Core, keys[1100:1107])
	ringtest.DropCells(t, b.Core, keys[1200:1203])
	c := a.repair.NewComparison(ringtest.Within(t, ringtest.Timeout), b.Core.ID)
	require.NoError(t, ringtest.CompareAll(c))
	require.Equal(t, []int{3, 1, 7, 3, 0}, []int{c.Ranges, c.Differing, c.Received, c.Given, c.Left})
	awaitInSync(t, nodes, keys)
	again := b.repair.NewComparison(ringtest.Within(t, ringtest.Timeout), a.Core.ID)
	require.NoError(t, ringtest.CompareAll(again))
	require.Equal(t, []int{3, 0, 0, 0, 0}, []int{again.Ranges, again.Differing, again.Received, again.Given, again.Left})
	require.EqualValues(t, 7, a.repair.Status().Received)
	require.EqualValues(t, 3, a.repair.Status().Given)
	require.EqualValues(t, 3, b.repair.Status().Received)
}

// A member without any keys receives all of them, page by page.
func TestEmptyPartnerReceivesAllKeys(t *testing.T) {
	nodes, keys := openCompared(t, 2500)
	ringtest.DropCells(t, nodes[1].Core, keys)
	c := nodes[0].repair.NewComparison(ringtest.Within(t, ringtest.Timeout), nodes[1].Core.ID)
	require.NoError(t, ringtest.CompareAll(c))
	require.Equal(t, []int{1, 1, 2500}, []int{c.Ranges, c.Differing, c.Given})
	awaitInSync(t, nodes, keys)
}

// An owner that missed a delete receives the tombstone and does not resurrect the key. An owner that has
// forgotten the tombstone does not receive it again.
func TestRepairDoesNotResurrectKeys(t *testing.T) {
	nodes := openRing(t, 3)
	nodes[0].Put(t, "missed", "v")
	nodes[0].Put(t, "forgotten", "v")
	awaitInSync(t, nodes, []string{"missed", "forgotten"})
	suspendAntiEntropy(t, nodes)
	old, _, err := nodes[2].Core.Store.Load("missed")
	require.NoError(t, err)
	for _, key := range []string{"missed", "forgotten"} {
		nodes[0].Delete(t, key)
	}
	awaitInSync(t, nodes, []string{"missed", "forgotten"})
	ringtest.DropCells(t, nodes[2].Core, []string{"forgotten"})
	ringtest.WriteCells(t, nodes[2].Core, []register.Write{{Seq: 1, Key: "missed", Cell: old}})

	c := nodes[2].repair.NewComparison(ringtest.Within(t, ringtest.Timeout), nodes[0].Core.ID)
	require.NoError(t, ringtest.CompareAll(c))
	require.Equal(t, []int{1, 0, 0}, []int{c.Received, c.Given, c.Left})
	require.Equal(t, antientropy.CellState{}, ringtest.Held(t, nodes[2].Core, "forgotten"))
	// If a promise conflicted with the copy, the key was rewritten, which needs only the other owners.
	ringtest.Eventually(t, func() bool { return !ringtest.Held(t, nodes[2].Core, "missed").Live }, "the owner did not receive the delete")
	for _, n := range nodes {
		require.Empty(t, n.Get(t, "missed"))
	}
}

// A member rejects the notice of a finished comparison if it saw the partner return after that comparison
// began.
func TestComparisonRestartsAfterReturn(t *testing.T) {
	nodes := openRing(t, 2)
	awaitCompared(t, nodes)
	a, b := nodes[0], nodes[1]
	ctx := ringtest.Within(t, ringtest.Timeout)
	c := a.repair.NewComparison(ringtest.Within(t, ringtest.Timeout), b.Core.ID)
	notify := func() error {
		return pairOf(ctx, a, b).call(core.CallCompared, &ComparedRequest{Epoch: 1, From: a.Core.ID.Bytes()}, nil)
	}
	require.ErrorContains(t, notify(), errMustRestart.Error())
	require.NoError(t, ringtest.CompareAll(c))
	require.NoError(t, notify())
	require.NoError(t, ringtest.CompareAll(c))
	b.repair.OnGossip(gossip.Node{ID: a.Core.ID, Boot: 1 << 60, State: gossip.Alive})
	require.ErrorContains(t, notify(), errMustRestart.Error())
}

// An interrupted comparison resumes where it stopped, unless a member has returned.
func TestInterruptedComparisonResumes(t *testing.T) {
	nodes, keys := openCompared(t, 2500)
	a, b := nodes[0], nodes[1]
	r := New(a.Core, a.Replica, a.fencing, 4<<20) // never started
	r.updatePairs(a.Core.State())
	p := r.pairs[b.Core.ID]
	with := pairOf(ringtest.Within(t, ringtest.Timeout), a, b)
	short := with
	short.limit = rate.NewLimiter(1, 100_000) // enough for one range
	c := &antientropy.Comparison{Pair: short}
	_, err := r.compareRanges(short, c, p, 0, "", 0)
	require.ErrorContains(t, err, "would exceed")
	require.Equal(t, 1, c.Ranges)
	require.Equal(t, keys[rangeKeys-1], p.after)

	c = &antientropy.Comparison{Pair: with}
	whole, err := r.compareRanges(with, c, p, 0, p.after, 0)
	require.NoError(t, err)
	require.True(t, whole)
	require.Equal(t, 2, c.Ranges)

	_, err = r.compareRanges(with, &antientropy.Comparison{Pair: with}, p, 0, keys[rangeKeys-1], 0)
	require.ErrorContains(t, err, errMustRestart.Error(), "b has seen no new comparison begin")
	_, err = r.compareRanges(with, &antientropy.Comparison{Pair: with}, p, 7, "", 0)
	require.ErrorIs(t, err, errMustRestart, "b returned in the meantime")
}

// A partner that has returned takes precedence over one that has been due for longer, and preempts a
// comparison with it.
func TestReturnedPartnerHasPriority(t *testing.T) {
	nodes := openRing(t, 3)
	awaitCompared(t, nodes)
	r := New(nodes[0].Core, nodes[0].Replica, nodes[0].fencing, 4<<20) // never started
	r.updatePairs(nodes[0].Core.State())
	due, back := r.pairs[nodes[1].Core.ID], r.pairs[nodes[2].Core.ID]
	now := time.Now()
	for _, p := range []*pair{due, back} {
		p.initiator, p.behind = true, false
	}
	due.due, back.due = now.Add(-time.Minute), now.Add(-time.Second)
	choose := func(under *pair) *pair {
		_, p := r.nextPair(under)
		return p
	}
	require.Same(t, due, choose(nil))
	require.Nil(t, choose(back), "a routine comparison is not preempted")
	r.OnGossip(gossip.Node{ID: back.member.ID, Boot: 1, State: gossip.Alive})
	require.Same(t, back, choose(nil))
	require.Same(t, back, choose(due))
	require.Nil(t, choose(back))
	r.finishComparison(back)
	require.Same(t, due, choose(nil))
	require.True(t, r.lastRound.IsZero(), "one partner is left in the round")
	r.finishComparison(due)
	require.Nil(t, choose(nil), "nothing is due")
	require.False(t, r.lastRound.IsZero())
	r.OnGossip(gossip.Node{ID: back.member.ID, Boot: 1, State: gossip.Alive})
	require.Nil(t, choose(nil), "the partner was never down")
	r.OnGossip(gossip.Node{ID: back.member.ID, Boot: 1, State: gossip.Suspect})
	r.OnGossip(gossip.Node{ID: back.member.ID, Boot: 1, State: gossip.Alive})
	require.Same(t, back, choose(nil), "the partner was unreachable for a while")
	due.initiator, back.initiator = false, false
	require.Nil(t, choose(nil), "the partners initiate")
}

// During a ring change, only the members of Old compare with each other. During a forced change no member
// does.
func TestPartnersWhileTheRingChanges(t *testing.T) {
	nodes := openRing(t, 2)
	r := New(nodes[0].Core, nodes[0].Replica, nodes[0].fencing, 4<<20)
	final := nodes[0].Core.State().Placement.Configuration()
	partners := func(conf *ring.Configuration, member bool) (names []string) {
		for _, m := range r.partners(&core.RingState{Placement: ring.NewPlacement(conf), Member: member}) {
			names = append(names, m.Name)
		}
		return names
	}
	joiner := ring.Member{ID: ring.NodeID([]byte("joiner")), Name: "joiner", Addr: "127.0.0.1:1", Tokens: 8}
	joint, err := final.Begin(ring.Plan{Join: []ring.Member{joiner}})
	require.NoError(t, err)
	require.Equal(t, []string{"m1"}, partners(final, true))
	require.Equal(t, []string{"m1"}, partners(joint, true))
	require.Len(t, partners(joint.Finish(false), true), 2)
	require.Empty(t, partners(final, false))
	forced := final.Force(nil)
	require.Empty(t, partners(forced, true))
	require.Equal(t, []string{"m1"}, partners(forced.Finish(false), true))
	r.core = &core.Core{ID: joiner.ID}
	require.Empty(t, partners(joint, true))
}

func TestComparingCostsTheSameInAnyRing(t *testing.T) {
	require.Equal(t, time.Minute, comparisonInterval(20_000, 1))
	require.Equal(t, time.Minute, comparisonInterval(20_000, 2))
	require.Equal(t, 4*time.Minute, comparisonInterval(20_000, 8))
	require.Equal(t, 400*time.Second, comparisonInterval(1_000_000, 2))
	require.Equal(t, 20*400*time.Second, comparisonInterval(1_000_000, 40))
}

// The interval grows with the store, so that a million keys do not cost more CPU.
func TestIntervalGrowsWithStore(t *testing.T) {
	t.Parallel()
	r := New(nil, nil, &fencing.Fencer{}, 4<<20)
	next := func(scanned uint64) time.Duration {
		p := &pair{scanned: scanned}
		r.finishComparison(p)
		return time.Until(p.due)
	}
	for range 100 {
		require.Less(t, next(1000), 2*minInterval)
		require.Greater(t, next(1e6), 3*time.Minute)
	}
}
