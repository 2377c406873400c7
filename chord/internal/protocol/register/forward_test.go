package register

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// TestLateAnswer lets a proposer answer after its change was taken back. The answer ends the change, unless
// the origin may have applied the change itself in the meantime.
func TestLateAnswer(t *testing.T) {
	nothing := func(*harness) {}
	for name, tc := range map[string]struct {
		ahead     time.Duration // clock lead, which makes the node wait for the window to pass
		meanwhile func(a *harness)
		answer    Outcome
		counts    bool
	}{
		"while the window passes":      {2 * time.Second, nothing, Done, true},
		"while promises are awaited":   {0, nothing, Done, true},
		"a refusal":                    {0, nothing, Refused, true},
		"an inconclusive outcome":      {0, nothing, NoQuorum, false},
		"while an Accept is in flight": {0, (*harness).answer, Refused, false},
		"after an Accept that failed":  {0, func(a *harness) { a.answer(); a.after(time.Second) }, Refused, false},
	} {
		t.Run(name, func(t *testing.T) {
			a := newHarness(t, Config{Self: 77})
			a.clock.last = wall + ticks(tc.ahead)
			a.submit(1, Change{Kind: Put, If: true})
			asked := a.sent[0]
			require.Equal(t, MsgForward, asked.Msg.Kind)
			a.after(a.cfg.ForwardMin + time.Millisecond)
			require.Empty(t, a.forwards, "the change must have been taken back")
			tc.meanwhile(a)
			a.do(func() {
				a.Step(a.now, asked.To, &Message{Kind: MsgResult, Key: "k", Epoch: 1, Round: asked.Msg.Round, Time: a.now.Wall, Result: &Result{Outcome: tc.answer}})
			})
			if !tc.counts {
				require.Empty(t, a.got)
				return
			}
			require.Equal(t, []Result{{Token: 1, Outcome: tc.answer}}, a.got)
			a.answer()
			a.after(time.Minute)
			for _, env := range a.sent {
				require.False(t, env.Msg.Cell.Value.Live, "the change was applied again")
			}
			require.Empty(t, a.lateForwards)
		})
	}
}

// TestWindowLeavesTimeForRetry forwards a change to a proposer that never answers, from a node whose wall
// clock is behind and which therefore waits for the window to pass. However slow its rounds have been, the
// node must propose the change itself before the deadline, and its clock must not gain on the wall clock.
func TestWindowLeavesTimeForRetry(t *testing.T) {
	const step, lead = 10 * time.Millisecond, time.Minute
	for _, timeout := range []time.Duration{time.Second, 2 * time.Second, 3 * time.Second, 10 * time.Second} {
		t.Run(timeout.String(), func(t *testing.T) {
			a := newHarness(t, Config{Self: 77})
			a.latency.phase, a.clock.last = a.cfg.Attempt, wall+ticks(lead)
			a.do(func() { a.Submit(a.now, 1, "k", Change{Kind: Put}, timeout) })
			forward := a.sent[0].Msg
			require.Equal(t, MsgForward, forward.Kind)
			for a.sent = nil; len(a.sent) == 0 && len(a.got) == 0; {
				a.after(step)
			}
			require.Empty(t, a.got, "the change ended without a round of its origin")
			require.Equal(t, MsgPrepare, a.sent[0].Msg.Kind)
			require.Greater(t, a.sent[0].Msg.Ballot.Time, forward.Until)
			require.LessOrEqual(t, a.Clock(), a.now.Wall+ticks(lead))
		})
	}
}
