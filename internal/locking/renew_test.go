package locking

import (
	"context"
	"iter"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
)

var shortest = backend.SessionOptions{TTL: backend.MinFencedTTL, LockDelay: backend.NoLockDelay, Fenced: true}

// takes is a hook for calls that succeed after d, unless they time out first.
func takes(d time.Duration) hook {
	return func(ctx context.Context) (func() error, error) {
		select {
		case <-time.After(d):
			return nil, nil
		case <-ctx.Done():
			return nil, fault(backend.NoQuorum)
		}
	}
}

func TestShortLockSurvivesSlowRenewals(t *testing.T) {
	for latency, perMinute := range map[time.Duration]int{
		0: 60, 400 * time.Millisecond: 60, 1100 * time.Millisecond: 119, 1800 * time.Millisecond: 119,
	} {
		inBubble(t, func(f *fixture) {
			f.store.on("RenewSession", takes(latency))
			l := f.lock(backend.LockOptions{Key: "k", Own: shortest})
			f.elapse(time.Minute)
			require.False(t, isLost(l), latency)
			require.Equal(t, perMinute, f.store.count("RenewSession"), latency)
		})
	}
}

// The outage begins at the worst time, just before a renewal is due.
func TestShortLockSurvivesAnOutage(t *testing.T) {
	for name, test := range map[string]struct {
		fault hook
		lasts time.Duration
	}{
		"refused":    {fails(backend.NotReady), 1650 * time.Millisecond},
		"unanswered": {takes(time.Hour), 1450 * time.Millisecond},
	} {
		inBubble(t, func(f *fixture) {
			l := f.lock(backend.LockOptions{Key: "k", Own: shortest})
			f.elapse(shortest.TTL/3 - 1)
			f.store.on("RenewSession", test.fault)
			f.elapse(test.lasts)
			f.store.on("RenewSession", nil)
			f.elapse(2 * shortest.TTL)
			require.False(t, isLost(l), name)
		})
	}
}

func TestFirstRenewalIsDueAfterTheCreationWasSent(t *testing.T) {
	inBubble(t, func(f *fixture) {
		f.store.on("CreateSession", takes(1500*time.Millisecond))
		f.store.on("RenewSession", takes(time.Second))
		l := f.lock(backend.LockOptions{Key: "k", Own: shortest})
		f.elapse(2 * shortest.TTL)
		require.False(t, isLost(l))
	})
}

func TestLossQuotesAnUnansweredRenewal(t *testing.T) {
	inBubble(t, func(f *fixture) {
		f.store.on("RenewSession", takes(time.Hour))
		l := f.lock(backend.LockOptions{Key: "k", Own: shortest})
		<-l.Lost()
		require.ErrorContains(t, l.Err(), "the last attempt failed with: no quorum")
		require.Equal(t, 4, f.store.count("RenewSession"))
	})
}

// reports is a renewalReporter. It holds the time at which each unread renewal of a session began.
type reports struct {
	session string
	began   chan time.Time
}

func (r reports) Renewals() iter.Seq2[string, time.Duration] {
	return func(yield func(string, time.Duration) bool) {
		for len(r.began) > 0 && yield(r.session, time.Since(<-r.began)) {
		}
	}
}

// A reported renewal counts although no response arrives, and it counts from when it began.
func TestReportedRenewalsKeepALock(t *testing.T) {
	inBubble(t, func(f *fixture) {
		f.store.on("RenewSession", takes(time.Hour))
		l := f.lock(backend.LockOptions{Key: "k", Own: shortest})
		r := reports{l.Session(), make(chan time.Time, 10)}
		f.keeper.mu.Lock()
		f.keeper.reporter = r
		f.keeper.mu.Unlock()

		var began time.Time
		for range 60 {
			began = time.Now()
			_, err := f.mem.RenewSession(f.ctx, l.Session())
			require.NoError(f, err)
			f.elapse(1400 * time.Millisecond)
			r.began <- began
			require.True(f, l.held())
		}
		<-l.lost
		require.Equal(f, shortest.TTL-shortest.TTL/drift, time.Since(began))
	})
}

// A process that resumes from a pause can check its lock before any timer has fired.
func TestReportedRenewalsCountBeforeTheTimerFires(t *testing.T) {
	inBubble(t, func(f *fixture) {
		l := f.lock(backend.LockOptions{Key: "k", Own: shortest})
		r := reports{l.Session(), make(chan time.Time, 1)}
		r.began <- time.Now()
		f.keeper.mu.Lock()
		f.keeper.reporter, l.s.deadline = r, f.keeper.clock.Now()
		f.keeper.mu.Unlock()
		require.True(f, l.held())
	})
}
