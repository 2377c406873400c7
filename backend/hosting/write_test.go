package hosting

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/memory"
	"github.com/chord-plugin/chord-plugin/internal/host/mirror"
	"github.com/chord-plugin/chord-plugin/internal/locking"
)

// undecided is a store whose first put ends with an unknown outcome.
type undecided struct {
	*memory.Store
	locker backend.Locker
	// applies makes that put take effect, and late sends it again.
	applies bool
	late    func() error
}

func (u *undecided) Lock(ctx context.Context, opts backend.LockOptions) (backend.Lock, error) {
	return u.locker.Lock(ctx, opts)
}

func (u *undecided) Put(ctx context.Context, key string, value []byte, opts backend.PutOptions) (uint64, error) {
	if u.late != nil {
		return u.Store.Put(ctx, key, value, opts)
	}
	u.late = func() error {
		_, err := u.Store.Put(context.Background(), key, value, opts)
		return err
	}
	if u.applies {
		if err := u.late(); err != nil {
			return 0, err
		}
	}
	return 0, backend.Errorf(backend.UnknownOutcome, key, "a member has died")
}

func TestUnknownOutcomeKeepsTheLock(t *testing.T) {
	for _, applies := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			u := &undecided{Store: newMemory(), applies: applies}
			keeper := locking.New(u.Store, nil)
			defer keeper.Close()
			u.locker = keeper
			s := storeOver(t, u)
			lock, _ := lead(t, s)
			open := s.Begin(false)
			require.NoError(t, open.Put("other", nil, false))

			require.NoError(t, s.Put(t.Context(), "k", []byte("v"), false))
			require.Equal(t, "v", valueAt(t, s, "k"))
			require.Equal(t, "v", valueAt(t, storeOver(t, u), "k"))
			require.ErrorIs(t, u.late(), backend.ErrFenced, "the first attempt cannot overwrite a later write")
			require.NoError(t, open.Commit(t.Context()), "a transaction from before gets the new token")
			elapse(mirror.MaxLag)
			require.True(t, lock.believedHeld())
			require.NoError(t, lock.Unlock())
			held, _, err := lock.Value()
			require.NoError(t, err)
			require.False(t, held)
		})
	}
}

// lostCommit is a store whose first commit has no effect, and ends with an unknown outcome.
type lostCommit struct {
	*memory.Store
	locker backend.Locker
	lost   bool
}

func (l *lostCommit) Lock(ctx context.Context, opts backend.LockOptions) (backend.Lock, error) {
	return l.locker.Lock(ctx, opts)
}

func (l *lostCommit) Txn(ctx context.Context, ops []backend.TxnOp) (*backend.TxnResult, error) {
	if len(ops) > 1 && !l.lost {
		l.lost = true
		return nil, backend.Errorf(backend.UnknownOutcome, "", "a member has died")
	}
	return l.Store.Txn(ctx, ops)
}

// A key that a commit leaves as it was does not show whether the commit has taken effect.
func TestUnknownCommitIsDecidedByAllKeys(t *testing.T) {
	keys := []string{"a", "b", "c"}
	for _, changed := range keys {
		synctest.Test(t, func(t *testing.T) {
			l := &lostCommit{Store: newMemory()}
			keeper := locking.New(l.Store, nil)
			defer keeper.Close()
			l.locker = keeper
			write(t, l, keys...)
			s := storeOver(t, l)
			lock, _ := lead(t, s)
			tx := s.Begin(false)
			for _, key := range keys {
				require.NoError(t, tx.Put(key, nil, false))
			}
			require.NoError(t, tx.Put(changed, []byte("v"), false))

			require.NoError(t, tx.Commit(t.Context()))
			require.True(t, l.lost)
			require.Equal(t, "v", valueAt(t, storeOver(t, l), changed), "the storage has the write of %q", changed)
			require.NoError(t, lock.Unlock())
		})
	}
}

// The locks of the memory backend cannot renew their tokens.
func TestUndecidableOutcomeEndsTheLock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		u := &undecided{Store: newMemory()}
		u.locker = u.Store
		s := storeOver(t, u)
		lock, _ := lead(t, s)
		err := s.Put(t.Context(), "k", nil, false)
		require.ErrorIs(t, err, backend.ErrUnknownOutcome)
		require.ErrorIs(t, err, context.Canceled)
		require.False(t, lock.believedHeld())
	})
}

// cutOff is a store that can neither read nor write the key "k" after its first put.
type cutOff struct{ *undecided }

func (c cutOff) Get(ctx context.Context, key string, opts backend.GetOptions) (*backend.Entry, error) {
	if c.late != nil && key == "k" {
		return nil, backend.Errorf(backend.NoQuorum, key, "too few members")
	}
	return c.undecided.Get(ctx, key, opts)
}

func (c cutOff) Put(ctx context.Context, key string, value []byte, opts backend.PutOptions) (uint64, error) {
	if c.late != nil && key == "k" {
		return 0, backend.Errorf(backend.NoQuorum, key, "too few members")
	}
	return c.undecided.Put(ctx, key, value, opts)
}

// A failed read does not show that a write has had no effect, so the holder must not go on with the old value.
func TestUnreadableOutcomeEndsTheLock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		u := &undecided{Store: newMemory(), applies: true}
		keeper := locking.New(u.Store, nil)
		defer keeper.Close()
		u.locker = keeper
		s := storeOver(t, cutOff{u})
		lock, _ := lead(t, s)

		err := s.Put(t.Context(), "k", []byte("v"), false)
		require.Equal(t, "v", valueAt(t, storeOver(t, u), "k"))
		require.ErrorIs(t, err, backend.ErrUnknownOutcome)
		require.ErrorIs(t, err, context.Canceled)
		synctest.Wait() // The keeper learns from the store that the session has ended.
		require.False(t, lock.believedHeld())
	})
}

func TestRingRenewsTokens(t *testing.T) {
	s, err := Open(map[string]string{"plugin_path": ringPlugin, "memory": "true"}, nil)
	require.NoError(t, err)
	defer s.Close()
	lock, _ := lead(t, s)
	old := backend.FenceOf(lock.held)
	require.NoError(t, s.fenceOff(t.Context(), s.term.Load(), old.Token))
	_, err = s.txn(t.Context(), []backend.TxnOp{{Verb: backend.VerbSet, Key: "k", Fence: old}})
	require.ErrorIs(t, err, backend.ErrFenced)
	require.NoError(t, s.Put(t.Context(), "k", nil, false))
	held, err := lock.IsActivelyHeld(t.Context())
	require.NoError(t, err)
	require.True(t, held)
}
