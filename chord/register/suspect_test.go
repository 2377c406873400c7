package register

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// A restarted owner rejects the first round for a key. If the other owner is cut off, the retry must not wait
// for a latency estimate that an earlier outage has inflated.
func TestRejectedRoundDoesNotWaitForSuspect(t *testing.T) {
	a := newHarness(t, Config{})
	a.roundLatency = a.cfg.Attempt << maxDoublings
	restarted, cut := a.peers[0], a.peers[1]
	a.submit(1, Change{Kind: Put})
	first := a.sent[0].Msg
	a.sent = nil
	higher := Ballot{Time: first.Ballot.Time + 1, Node: restarted}
	a.do(func() {
		a.Step(a.now, restarted, &Message{Kind: MsgRefuse, Key: first.Key, Epoch: 1, Round: first.Round, Time: higher.Time, Ballot: higher})
	})
	a.do(func() { a.Reachable(a.now, cut, false) })
	for len(a.got) == 0 && a.now.Mono < time.Minute {
		a.after(time.Millisecond)
		a.dropTo(cut)
		a.answer()
	}
	require.Less(t, a.now.Mono, 2*a.cfg.Attempt)
	require.Equal(t, Done, a.got[0].Outcome)
}
