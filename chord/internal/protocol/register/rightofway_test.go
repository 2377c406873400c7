package register

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// A node that has made a Prepare may have nothing to write, or may die.
func TestRightOfWayEndsWithoutAnAccept(t *testing.T) {
	const trip = 60 * time.Millisecond
	a := newHarness(t, Config{})
	a.SetRoundTrips(time.Millisecond, trip)
	prepare := Message{Kind: MsgPrepare, Key: "k", Epoch: 1, Round: 5, Time: wall, Ballot: Ballot{Time: wall, Node: 77}}
	a.do(func() { a.Step(a.now, 77, &prepare) })
	a.sent = nil
	a.submit(1, Change{Kind: Put})
	a.after(trip)
	require.Empty(t, a.sent, "the owner preempted a round whose Accept was not due yet")
	a.after(trip / 4)
	a.answer()
	require.Len(t, a.got, 1)
	a.after(time.Second)
	require.Empty(t, a.rightsOfWay)
}

func TestLostRoundsDoNotPushTheClockWithoutBound(t *testing.T) {
	a := newHarness(t, Config{})
	a.SetRoundTrips(time.Millisecond, 60*time.Millisecond)
	a.now.Mono = time.Second
	for range 10_000 {
		r := &round{queue: &queue{}}
		a.noteLoss(r)
		a.takeLead(r.queue)
	}
	require.LessOrEqual(t, a.Clock(), wall+ticks(2*a.cfg.Window))
}

// A round that changes nothing, such as a failed compare-and-set, ends without an Accept.
func TestPreparesAloneDoNotHoldUpWriters(t *testing.T) {
	const trip, pause, prepares = 60 * time.Millisecond, 20 * time.Millisecond, 150
	for _, isOwner := range []bool{false, true} {
		a := newHarness(t, Config{})
		a.SetRoundTrips(time.Millisecond, trip)
		from := ring.Node(77)
		if isOwner {
			from = a.peers[1]
			a.do(func() { a.observeOutbid(from, "k", Ballot{}) })
		}
		var waited, longest, total time.Duration
		for n := range uint64(prepares) {
			prepare := Message{Kind: MsgPrepare, Key: "k", Epoch: 1, Round: n + 1, Time: a.now.Wall, Ballot: Ballot{Time: a.now.Wall, Node: from}}
			a.do(func() { a.Step(a.now, from, &prepare) })
			if a.now.Mono < a.givesWayUntil("k") {
				waited += pause
				total += pause
			} else {
				waited = 0
			}
			longest = max(longest, waited)
			a.after(pause)
		}
		require.GreaterOrEqual(t, longest, trip, "the first Prepare gets its turn")
		require.Less(t, longest, 2*trip)
		require.Less(t, total, prepares*pause/3)
	}
}
