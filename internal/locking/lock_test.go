package locking

import (
	"bytes"
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
)

func TestUnknownOutcomeOfUnlock(t *testing.T) {
	for name, h := range outcomes {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(f *fixture) {
				l := f.lock(backend.LockOptions{Key: "k", Value: []byte("v"), Own: quick})
				f.store.on("Txn", times(1, h))
				require.NoError(t, l.Unlock(f.ctx))
				require.True(t, isLost(l))
				e := f.get("k")
				require.Empty(t, e.Session)
				require.Equal(t, "v", string(e.Value))
				f.requireNoSessions()
				f.requireLost(l)
			})
		})
	}
}

// The release goes on, so its outcome is unknown whatever the attempts so far have met.
func TestUnlockEndsWithItsContext(t *testing.T) {
	for _, h := range []hook{fails(backend.UnknownOutcome), fails(backend.NoQuorum)} {
		inBubble(t, func(f *fixture) {
			l := f.lock(backend.LockOptions{Key: "k", Own: quick})
			f.store.on("Txn", h)
			ctx, cancel := context.WithTimeout(f.ctx, time.Second)
			defer cancel()
			err := l.Unlock(ctx)
			require.Equal(t, backend.UnknownOutcome, backend.CodeOf(err), "%v", err)
			require.ErrorIs(t, err, context.DeadlineExceeded)
			require.False(t, isLost(l))
			f.store.on("Txn", nil)
			require.NoError(t, l.Unlock(f.ctx))
			f.requireNoSessions()
		})
	}
}

func TestLockWaitsForAnUnlockOfItsSession(t *testing.T) {
	inBubble(t, func(f *fixture) {
		s, err := f.mem.CreateSession(f.ctx, backend.SessionOptions{TTL: time.Hour})
		require.NoError(t, err)
		opts := backend.LockOptions{Key: "k", Session: s.ID}
		first := f.lock(opts)
		f.store.on("Get", times(1, fails(backend.NoQuorum)))
		ended, cancel := context.WithCancel(f.ctx)
		cancel()
		require.ErrorIs(t, first.Unlock(ended), backend.ErrUnknownOutcome)
		synctest.Wait()
		second := f.lock(opts)
		f.elapse(time.Minute)
		require.False(t, isLost(second))
		require.Greater(t, second.Token(), first.Token())
	})
}

func TestUnlockFails(t *testing.T) {
	inBubble(t, func(f *fixture) {
		l := f.lock(backend.LockOptions{Key: "k", Own: quick})
		f.store.on("Txn", fails(backend.Unauthorized))
		require.ErrorIs(t, l.Unlock(f.ctx), backend.ErrUnauthorized)
		require.False(t, isLost(l))
	})
}

// Unlock checks the key itself, and without watches a lost lock is detected by polling.
func TestLossWithoutWatches(t *testing.T) {
	inBubble(t, func(f *fixture) {
		f.store.on("Watch", fails(backend.NotReady))
		a, b := f.lock(backend.LockOptions{Key: "a", Own: quick}), f.lock(backend.LockOptions{Key: "b", Own: quick})
		f.elapse(time.Minute)
		require.NoError(t, f.mem.Delete(f.ctx, "a", backend.DeleteOptions{}))
		require.NoError(t, f.mem.Delete(f.ctx, "b", backend.DeleteOptions{}))
		require.ErrorIs(t, a.Unlock(f.ctx), backend.ErrLockLost)
		require.True(t, isLost(a))
		require.False(t, isLost(b))
		f.elapse(maxBackoff)
		f.requireLost(b)
		f.requireNoSessions()
	})
}

// Unlock preserves the value written under the lock, even one that is written during the release.
func TestUnlockLeavesTheValue(t *testing.T) {
	inBubble(t, func(f *fixture) {
		l := f.lock(backend.LockOptions{Key: "k", Value: []byte("v"), Own: quick})
		_, err := f.mem.Put(f.ctx, "k", []byte("1"), backend.PutOptions{Flags: 7})
		require.NoError(t, err)
		n := 0
		f.store.on("Txn", times(3, func(context.Context) (func() error, error) {
			n++
			_, err := f.mem.Put(f.ctx, "k", []byte("late"), backend.PutOptions{Flags: uint64(n)})
			return nil, err
		}))
		require.NoError(t, l.Unlock(f.ctx))
		e := f.get("k")
		require.Equal(t, 3, n)
		require.Equal(t, "late", string(e.Value))
		require.Equal(t, uint64(3), e.Flags)
		require.Empty(t, e.Session)
	})
}

func TestValue(t *testing.T) {
	inBubble(t, func(f *fixture) {
		l := f.lock(backend.LockOptions{Key: "k", Value: []byte("v"), Own: quick})
		value, held, err := l.Value(f.ctx)
		require.NoError(t, err)
		require.True(t, held)
		require.Equal(t, "v", string(value))
		f.store.on("Get", fails(backend.NoQuorum))
		_, _, err = l.Value(f.ctx)
		require.ErrorIs(t, err, backend.ErrNoQuorum)
		f.store.on("Get", nil)
	})
}

// An indeterminate Unlock attempt takes effect just before the next attempt, which therefore fails.
func TestIndeterminateUnlockTakesEffectLate(t *testing.T) {
	inBubble(t, func(f *fixture) {
		l := f.lock(backend.LockOptions{Key: "k", Value: []byte("v"), Session: f.session(backend.SessionOptions{})})
		attempts := 0
		f.store.on("Txn", func(ctx context.Context) (func() error, error) {
			if attempts++; attempts == 1 {
				return nil, fault(backend.UnknownOutcome)
			}
			_, err := f.mem.Txn(ctx, []backend.TxnOp{{Verb: backend.VerbUnlock, Key: "k", Value: []byte("v"), Session: l.Session()}})
			return nil, err
		})
		require.NoError(t, l.Unlock(f.ctx), "it released the lock")
		f.requireLost(l)
	})
}

// An indeterminate attempt can no longer take effect once the key has changed.
func TestIndeterminateUnlockIsResolved(t *testing.T) {
	inBubble(t, func(f *fixture) {
		l := f.lock(backend.LockOptions{Key: "k", Session: f.session(backend.SessionOptions{})})
		attempts := 0
		f.store.on("Txn", func(context.Context) (func() error, error) {
			if attempts++; attempts > 1 {
				return nil, fault(backend.Unauthorized)
			}
			f.put("k", "changed")
			return nil, fault(backend.UnknownOutcome)
		})
		ctx, cancel := context.WithTimeout(f.ctx, time.Second)
		defer cancel()
		require.Equal(t, backend.Unauthorized, backend.CodeOf(l.Unlock(ctx)))
		require.Greater(t, attempts, 1)
	})
}

// An error after an indeterminate attempt does not hide that the attempt may have succeeded.
func TestIndeterminateUnlockThenOtherError(t *testing.T) {
	for _, code := range []backend.Code{backend.Closed, backend.Unauthorized, backend.Internal} {
		inBubble(t, func(f *fixture) {
			l := f.lock(backend.LockOptions{Key: "k", Session: f.session(backend.SessionOptions{})})
			f.store.on("Txn", func(context.Context) (func() error, error) {
				f.store.on("Get", fails(code))
				return nil, fault(backend.UnknownOutcome)
			})
			require.ErrorIs(t, l.Unlock(f.ctx), backend.ErrUnknownOutcome)
		})
	}
}

// After Unlock, the key keeps the lifetime that it was last given.
func TestUnlockKeepsTheLifetime(t *testing.T) {
	inBubble(t, func(f *fixture) {
		l := f.lock(backend.LockOptions{Key: "k", Own: quick})
		value := make([]byte, backend.MaxTxnSize) // The most that one transaction may hold.
		_, err := f.mem.Put(f.ctx, "k", value, backend.PutOptions{Flags: 7, ExpiresAfter: time.Minute})
		require.NoError(t, err)
		require.NoError(t, l.Unlock(f.ctx))
		e := f.get("k")
		require.Equal(t, time.Minute, e.ExpiresAfter)
		require.True(t, bytes.Equal(value, e.Value))
		require.Equal(t, uint64(7), e.Flags)
		require.Empty(t, e.Session)
	})
}

// A caller that defers Unlock does not repeat it. The lock must not be renewed for as long as that process lives.
func TestFailedUnlockEndsTheRenewals(t *testing.T) {
	for _, code := range []backend.Code{backend.NoQuorum, backend.Unauthorized} {
		inBubble(t, func(f *fixture) {
			l := f.lock(backend.LockOptions{Key: "k", Own: quick})
			f.store.on("Txn", fails(code))
			soon, cancel := context.WithTimeout(f.ctx, time.Second)
			defer cancel()
			require.Error(t, l.Unlock(soon))
			ctx, cancel := context.WithTimeout(f.ctx, 3*quick.TTL)
			defer cancel()
			next, err := f.mem.Lock(ctx, backend.LockOptions{Key: "k"})
			require.NoError(t, err)
			require.True(t, isLost(l))
			require.NoError(t, next.Unlock(f.ctx))
		})
	}
}

func TestUnlockGoesOnAfterItsContext(t *testing.T) {
	inBubble(t, func(f *fixture) {
		l := f.lock(backend.LockOptions{Key: "k"})
		f.store.on("Txn", times(3, fails(backend.NoQuorum)))
		ended, cancel := context.WithCancel(f.ctx)
		cancel()
		require.ErrorIs(t, l.Unlock(ended), context.Canceled)
		f.elapse(3 * maxBackoff)
		next, err := f.mem.TryLock(f.ctx, backend.LockOptions{Key: "k"})
		require.NoError(t, err, "neither the TTL nor a lock delay applies")
		require.NoError(t, next.Unlock(f.ctx))
		f.requireNoSessions()
	})
}
