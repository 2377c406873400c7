package register

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// runLateRead runs a read whose first owner answers after delay. If it asks all owners before that, and helper is
// not 0, that owner answers at once.
func (a *harness) runLateRead(delay time.Duration, helper ring.Node) {
	a.startRead("k", false)
	first := a.sent
	a.sent = nil
	for waited := time.Duration(0); waited < delay && len(a.reads) > 0; waited += time.Millisecond {
		a.after(time.Millisecond)
		a.sent = slices.DeleteFunc(a.sent, func(env Envelope) bool { return env.To != helper })
		a.answer()
	}
	a.sent = first
	a.answer()
}

// asksAgainAfter returns how long a read waits for a silent owner before it asks all.
func (a *harness) asksAgainAfter(timeout time.Duration) (waited time.Duration) {
	a.do(func() { a.Read(a.now, a.nextNumber(), "k", false, timeout) })
	for a.sent = nil; len(a.sent) == 0; waited += time.Millisecond {
		a.after(time.Millisecond)
	}
	return waited
}

func TestReadWaitsLongerOnlyIfAllOwnersAreLate(t *testing.T) {
	const usual, ms = 40 * time.Millisecond, time.Millisecond
	conf := ringOf(3, 3)
	self, nearest, other := conf.Nodes()[0], conf.Nodes()[1], conf.Nodes()[2]
	rising := []time.Duration{30 * ms, 60 * ms, 110 * ms, 150 * ms, 200 * ms, 300 * ms, 400 * ms}
	for name, tc := range map[string]struct {
		helper                     ring.Node
		idle, timeout, least, most time.Duration
	}{
		"one slow owner":      {helper: other, least: usual, most: usual},
		"all owners are late": {least: 400 * ms, most: usual + 500*ms},
		"a short timeout":     {timeout: 400 * ms, least: usual + 100*ms, most: usual + 100*ms},
		"an old backlog":      {idle: 2 * backlogMemory, least: usual, most: usual},
	} {
		a := newHarnessIn(conf, self)
		a.SetDistances(Distances{nearest: 0})
		for _, delay := range rising {
			for range 3 {
				a.runLateRead(delay, tc.helper)
			}
		}
		a.after(tc.idle)
		waited := a.asksAgainAfter(tc.timeout)
		require.GreaterOrEqual(t, waited, tc.least, name)
		require.LessOrEqual(t, waited, tc.most, name)
	}
}

// While the near owner is silent, each read takes a round trip to the far one. That is distance, not a backlog.
func TestFarOwnerIsNoBacklog(t *testing.T) {
	const far = 150 * time.Millisecond
	conf := ringOf(3, 3)
	self, nearest, other := conf.Nodes()[0], conf.Nodes()[1], conf.Nodes()[2]
	a := newHarnessIn(conf, self)
	a.SetDistances(Distances{nearest: 0})
	a.SetRoundTrips(time.Millisecond, far)
	first := a.asksAgainAfter(0)
	for range 20 {
		a.sent = slices.DeleteFunc(a.sent, func(env Envelope) bool { return env.To != other })
		a.after(far)
		a.answer()
		require.Empty(t, a.reads)
		require.Equal(t, first, a.asksAgainAfter(0))
	}
}
