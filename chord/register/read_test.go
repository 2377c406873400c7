package register

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// asksAgainAfter starts a read that nobody answers in time, and returns how long it waits before it asks all owners.
// Only the owners that it had not asked at first then answer.
func (a *harness) asksAgainAfter(t *testing.T) (waited time.Duration) {
	t.Helper()
	first, _ := a.startRead("k", false)
	for a.sent = nil; len(a.sent) == 0; waited += time.Millisecond {
		a.after(time.Millisecond)
	}
	var others []Envelope
	for _, env := range a.sent {
		if env.To != first[0] {
			others = append(others, env)
		}
	}
	a.sent = others
	a.answer()
	require.Empty(t, a.reads)
	return waited
}

// answerReadsAfter runs many reads, whose replies all have the given delay.
func (a *harness) answerReadsAfter(delay time.Duration) {
	for range 100 {
		a.startRead("k", false)
		a.after(delay)
		a.answer()
	}
}

func TestReadWaitsLongerWhileAllRepliesAreLate(t *testing.T) {
	conf := ringOf(3, 3)
	a := newHarnessIn(conf, conf.Nodes()[0])
	usual := a.cfg.Hedge
	for range 20 {
		require.Equal(t, usual, a.asksAgainAfter(t), "with one silent owner")
	}

	a.answerReadsAfter(2 * usual)
	require.Greater(t, a.asksAgainAfter(t), 2*usual, "with a backlog")

	a.answerReadsAfter(10 * usual)
	require.Equal(t, usual+a.cfg.Attempt, a.asksAgainAfter(t), "with a long backlog")

	a.answerReadsAfter(0)
	require.InDelta(t, usual, a.asksAgainAfter(t), float64(time.Millisecond), "after quick replies")

	a.answerReadsAfter(10 * usual)
	a.after(2 * backlogMemory)
	require.Equal(t, usual, a.asksAgainAfter(t), "after a time without reads")
}
