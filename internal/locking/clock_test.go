package locking

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
)

// suspendable gives the fixture a keeper with a fake suspend clock. Adding to the returned counter
// simulates a suspension of that length.
func (f *fixture) suspendable() *atomic.Int64 {
	f.keeper.Close()
	var suspended atomic.Int64
	f.keeper = New(f.store, &machineClock{time.Now(), func() time.Duration { return time.Duration(suspended.Load()) }})
	return &suspended
}

// Go's timers do not advance during suspend. A lock whose session expired in that time is reported lost
// soon afterwards, even if the store answers no calls.
func TestLostInSuspend(t *testing.T) {
	for _, own := range []bool{true, false} {
		inBubble(t, func(f *fixture) {
			suspended := f.suspendable()
			opts := backend.LockOptions{Key: "k", Own: backend.SessionOptions{TTL: time.Hour, LockDelay: backend.NoLockDelay}}
			if !own {
				opts = backend.LockOptions{Key: "k", Session: f.session(opts.Own)}
			}
			l := f.lock(opts)
			f.store.on("RenewSession", fails(backend.NoQuorum))
			f.store.on("DestroySession", fails(backend.NoQuorum))

			suspended.Add(int64(30 * time.Minute))
			f.elapse(maxLate)
			require.False(t, isLost(l), "the session lives")
			suspended.Add(int64(30 * time.Minute))
			f.elapse(maxLate)
			require.True(t, isLost(l))
			f.requireLost(l)
		})
	}
}

// A lock stays held if its session is renewed after the suspension, before it can expire.
func TestHeldAfterSuspend(t *testing.T) {
	inBubble(t, func(f *fixture) {
		suspended := f.suspendable()
		l := f.lock(backend.LockOptions{Key: "k", Own: quick})
		for range 5 {
			suspended.Add(int64(ttl / 2))
			f.elapse(ttl / 3)
			require.False(t, isLost(l))
		}
		require.NoError(t, l.Unlock(f.ctx))
		f.requireNoSessions()
	})
}

func TestMachineClockAfterFunc(t *testing.T) {
	inBubble(t, func(f *fixture) {
		c := newMachineClock()
		for _, d := range []time.Duration{0, maxLate / 2, maxLate, maxLate + 1, 10*maxLate + 3} {
			var rung atomic.Int64
			start := time.Now()
			stop := c.AfterFunc(d, func() { rung.Store(int64(time.Since(start)) + 1) })
			f.elapse(d)
			require.Equal(t, int64(d)+1, rung.Load())
			require.False(t, stop(), "it has fired")

			stop = c.AfterFunc(d+1, func() { t.Error("it was stopped") })
			f.elapse(d)
			require.True(t, stop())
			require.False(t, stop(), "again")
			f.elapse(2 * maxLate)
		}
	})
}
