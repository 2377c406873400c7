package locking

import (
	"context"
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
