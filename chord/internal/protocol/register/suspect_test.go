package register

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// A restarted owner rejects the first round for a key. If the other owner is cut off, the retry must not wait
// for a latency estimate that an earlier outage has inflated.
func TestRejectedRoundDoesNotWaitForSuspect(t *testing.T) {
	a := newHarness(t, Config{})
	a.latency.round = a.cfg.Attempt << maxDoublings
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

// After one owner has rejected a round, only the slow owner could complete its quorum. A higher ballot needs only
// the fast ones. The key is undecided in the meantime, so its readers wait too.
func TestRejectedRoundDoesNotWaitForSlowOwner(t *testing.T) {
	for name, tc := range map[string]struct {
		start func(t *testing.T) *harness
		first MessageKind
	}{
		"prepare": {func(t *testing.T) *harness { return newPreparingHarness(t) }, MsgPrepare},
		"reserved ballot": {func(t *testing.T) *harness {
			a := newHarness(t, Config{})
			a.submit(1, Change{Kind: Put})
			a.answer()
			a.sent, a.got = nil, nil
			return a
		}, MsgAccept},
	} {
		t.Run(name, func(t *testing.T) {
			a := tc.start(t)
			fast, slow := a.peers[0], a.peers[1]
			a.SetSlow([]ring.Node{slow})
			a.submit(2, Change{Kind: Put})
			first := a.sent[0].Msg
			require.Equal(t, tc.first, first.Kind)
			a.sent = nil
			higher := Ballot{Time: first.Ballot.Time + 1, Node: fast}
			refusal := Message{Kind: MsgRefuse, Key: "k", Epoch: 1, Round: first.Round, Time: higher.Time, Ballot: higher}
			a.do(func() { a.Step(a.now, fast, &refusal) })
			for len(a.got) == 0 && a.now.Mono < time.Minute {
				a.after(time.Millisecond)
				a.dropTo(slow)
				a.answer()
			}
			require.Less(t, a.now.Mono, a.cfg.Attempt/10)
			require.Equal(t, Done, a.got[0].Outcome)
		})
	}
}

// A higher ballot does not persuade an owner whose clock is too far off, so the round needs the slow owner.
func TestRoundWaitsForSlowOwnerThatItNeeds(t *testing.T) {
	a := newPreparingHarness(t)
	drifted, slow := a.peers[0], a.peers[1]
	a.SetSlow([]ring.Node{slow})
	a.submit(1, Change{Kind: Put})
	first := a.sent[0].Msg
	a.dropTo(drifted)
	a.do(func() {
		a.Step(a.now, drifted, &Message{Kind: MsgDrift, Key: "k", Epoch: 1, Round: first.Round, Time: first.Time})
	})
	for range 2 { // the promise and the acceptance
		a.after(a.cfg.Attempt * 3 / 4)
		a.dropTo(drifted)
		a.answer()
	}
	require.Len(t, a.got, 1)
	require.Equal(t, Done, a.got[0].Outcome)
}
