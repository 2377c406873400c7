package chord

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
	"github.com/chord-plugin/chord-plugin/internal/testutil/simnet"
)

// openRingWithCut opens three members that are 1 ms apart. While cut is set, the last one is isolated.
func openRingWithCut(t *testing.T) (members []*Node, cut *atomic.Bool) {
	cut = &atomic.Bool{}
	ringtest.SetRoute(t, func(p simnet.Packet) (time.Duration, bool) {
		return time.Millisecond, !cut.Load() || p.From != "m2" && p.To != "m2"
	})
	members = openMembers(t, 3, 3, func(_ int, c *Config) { c.GossipProfile = "lan" })
	for _, n := range members {
		waitReady(t, n)
	}
	<-time.After(5 * time.Second)
	return members, cut
}

func TestSuccessorAtAMemberThatMissedTheFence(t *testing.T) {
	ringtest.Virtual(t, func(t *testing.T) {
		members, cut := openRingWithCut(t)
		former, next := hostAt(t, members[0]), hostAt(t, members[2])
		cut.Store(true)
		<-time.After(10 * time.Second)
		l, old := lockAndFence(t, former, "lock")
		require.NoError(t, l.Unlock(t.Context()))
		<-time.After(5 * time.Second)
		cut.Store(false)

		_, err := next.Lock(within(t, time.Minute), backend.LockOptions{Key: "lock"})
		require.NoError(t, err)
		_, err = former.Put(within(t, testTimeout), "k", nil, backend.PutOptions{Fence: old})
		require.ErrorIs(t, err, backend.ErrFenced)
	})
}

func TestOnlyTheFirstSuccessorWaitsForTheWholeRing(t *testing.T) {
	ringtest.Virtual(t, func(t *testing.T) {
		members, _ := openRingWithCut(t)
		host := hostAt(t, members[0])
		l, _ := lockAndFence(t, host, "led")
		require.NoError(t, l.Unlock(t.Context()))
		timeLock := func(key string) time.Duration {
			began := time.Now()
			l, err := host.Lock(within(t, testTimeout), backend.LockOptions{Key: key})
			require.NoError(t, err)
			took := time.Since(began)
			require.NoError(t, l.Unlock(t.Context()))
			return took
		}
		first, second := timeLock("led"), timeLock("led")
		require.Less(t, second, first/2)
		require.InDelta(t, timeLock("plain"), second, float64(4*time.Millisecond))
	})
}

// A partition can hold a call of Fence up until the next holder has found the lock without a fence.
func TestFenceThatArrivesAfterTheSuccessor(t *testing.T) {
	for delay := time.Millisecond / 2; delay < 14*time.Millisecond; delay += 2 * time.Millisecond {
		t.Run(delay.String(), func(t *testing.T) {
			ringtest.Virtual(t, func(t *testing.T) {
				members, cut := openRingWithCut(t)
				former, next := hostAt(t, members[2]), hostAt(t, members[0])
				opts := backend.LockOptions{Key: "lock", Own: backend.SessionOptions{LockDelay: backend.NoLockDelay}}
				l, err := former.Lock(within(t, testTimeout), opts)
				require.NoError(t, err)
				old, raised := backend.FenceOf(l), make(chan error)
				go func() { raised <- members[2].Fence(within(t, 5*time.Minute), old) }()
				<-time.After(delay)
				cut.Store(true)

				l, err = next.Lock(within(t, time.Minute), opts)
				require.NoError(t, err)
				cut.Store(false)
				require.Error(t, <-raised)
				_, err = next.Put(within(t, testTimeout), "k", nil, backend.PutOptions{Fence: backend.FenceOf(l)})
				require.NoError(t, err)
				for _, n := range members {
					_, err = n.Put(within(t, time.Minute), "k", nil, backend.PutOptions{Fence: old})
					require.ErrorIs(t, err, backend.ErrFenced)
				}
			})
		})
	}
}
