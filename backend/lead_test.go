package backend_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/memory"
)

var election = backend.LockOptions{Key: "leader", Value: []byte("me")}

// leaderSession returns the session that holds the election's lock, or nil.
func leaderSession(t *testing.T, store *memory.Store) *backend.Session {
	t.Helper()
	e, err := store.Get(context.Background(), election.Key, backend.GetOptions{})
	require.NoError(t, err)
	if e.Session == "" {
		return nil
	}
	session, err := store.Session(context.Background(), e.Session)
	require.NoError(t, err)
	return session
}

func TestLeadFencesEachTerm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := newStore(t)
		began := time.Now()
		var first backend.Fence
		err := backend.Lead(t.Context(), store, election, func(ctx context.Context, fence backend.Fence) error {
			if first == (backend.Fence{}) {
				first = fence
				require.NoError(t, store.DestroySession(ctx, leaderSession(t, store).ID))
				<-ctx.Done()
				require.ErrorIs(t, context.Cause(ctx), backend.ErrLockLost)
				return nil
			}
			_, err := store.Put(ctx, "k", nil, backend.PutOptions{Fence: first})
			require.ErrorIs(t, err, backend.ErrFenced)
			_, err = store.Put(ctx, "k", nil, backend.PutOptions{Fence: fence})
			return err
		})
		require.NoError(t, err)
		e, err := store.Get(t.Context(), "k", backend.GetOptions{})
		require.NoError(t, err)
		require.NotNil(t, e, "there was no second term")
		require.Less(t, time.Since(began), time.Second, "no lock delay applies")
		require.Nil(t, leaderSession(t, store))
	})
}

func TestLeadReturnsOrCampaignsAgain(t *testing.T) {
	for result, wantTerms := range map[error]int{
		nil: 1, errors.New("the caller's own"): 1, backend.ErrConflict: 1, backend.ErrTooLarge: 1,
		backend.ErrFenced: 2, backend.ErrUnknownOutcome: 2, backend.ErrNoQuorum: 2, backend.ErrNotReady: 2,
		backend.ErrTxnConflict: 2, // A transaction can learn of a restart before the lock is lost.
	} {
		synctest.Test(t, func(t *testing.T) {
			store, terms := newStore(t), 0
			err := backend.Lead(t.Context(), store, election, func(context.Context, backend.Fence) error {
				terms++
				if terms == 1 {
					return result
				}
				return nil
			})
			require.Equal(t, wantTerms, terms, result)
			if wantTerms == 1 {
				require.Equal(t, result, err)
			}
			require.Nil(t, leaderSession(t, store))
		})
	}
}

// A leader that is told to stop keeps the lock until it has finished, however long a lock delay it has asked for.
func TestLeadHoldsTheLockUntilItsFunctionReturns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := newStore(t)
		opts := election
		opts.Own = backend.SessionOptions{TTL: time.Hour, LockDelay: time.Minute}
		ctx, stop := context.WithCancel(t.Context())
		err := backend.Lead(ctx, store, opts, func(context.Context, backend.Fence) error {
			stop()
			<-time.After(time.Minute)
			session := leaderSession(t, store)
			require.Equal(t, []time.Duration{time.Hour, time.Minute}, []time.Duration{session.TTL, session.LockDelay})
			return nil
		})
		require.Equal(t, context.Canceled, err)
		_, err = store.TryLock(t.Context(), election)
		require.NoError(t, err)
	})
}

// A lock that cannot be released must not be renewed any longer.
func TestLeadAbandonsALockThatItCannotRelease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := newStore(t)
		b := newLink(t, store, 0)
		opts := election
		opts.Own.TTL = time.Minute
		require.NoError(t, backend.Lead(t.Context(), b, opts, func(context.Context, backend.Fence) error {
			b.setLoss(1)
			return nil
		}))
		b.setLoss(0)
		<-time.After(2 * time.Second)
		require.Nil(t, leaderSession(t, store))
	})
}

// longLocksOnly rejects short TTLs, as the HTTP API does.
type longLocksOnly struct{ *memory.Store }

func (s longLocksOnly) Lock(ctx context.Context, opts backend.LockOptions) (backend.Lock, error) {
	opts.Own.Fenced = false
	return s.Store.Lock(ctx, opts)
}

func TestLeadUsesTheShortestTTL(t *testing.T) {
	store := newStore(t)
	for b, want := range map[backend.Backend]time.Duration{store: 3 * time.Second, longLocksOnly{store}: 10 * time.Second} {
		require.NoError(t, backend.Lead(t.Context(), b, election, func(context.Context, backend.Fence) error {
			require.Equal(t, want, leaderSession(t, store).TTL)
			return nil
		}))
	}
}

func TestLeadRefuses(t *testing.T) {
	store := newStore(t)
	lead := func(b backend.Backend, opts backend.LockOptions) error {
		return backend.Lead(t.Context(), b, opts, func(context.Context, backend.Fence) error { return errors.New("it leads") })
	}
	require.ErrorContains(t, lead(struct{ backend.Backend }{store}, election), "sessions, locks and fences")
	require.ErrorContains(t, lead(store, backend.LockOptions{}), "the key is empty")
	require.ErrorContains(t, lead(store, backend.LockOptions{Key: "k", Session: "s"}), "leave LockOptions.Session empty")
	require.ErrorContains(t, lead(longLocksOnly{store}, backend.LockOptions{Key: "k", Own: backend.SessionOptions{TTL: 3 * time.Second}}), "TTL")
	require.NoError(t, store.Close())
	require.ErrorIs(t, lead(store, election), backend.ErrClosed)
}
