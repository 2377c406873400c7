package register

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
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
