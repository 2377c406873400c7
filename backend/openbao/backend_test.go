package openbao

import (
	"strings"
	"testing"

	"github.com/openbao/openbao/sdk/v2/physical"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/memory"
)

// limited is a backend that reports fewer capabilities than it has methods for.
type limited struct {
	*memory.Store
	can backend.Capability
}

func (l limited) Capabilities() backend.Capability { return l.can }

func TestTypeFitsTheBackend(t *testing.T) {
	for ability := range backend.AllCapabilities + 1 {
		b := storageOver(t, limited{newMemory(), ability})
		locks := ability.Has(backend.CanLock)
		_, is := b.(physical.HABackend)
		require.Equal(t, locks, is, ability)
		_, is = b.(physical.RedirectDetect)
		require.Equal(t, locks, is, ability)
		_, is = b.(physical.FencingHABackend)
		require.Equal(t, locks && ability.Has(backend.CanFence), is, ability)
		_, is = b.(physical.TransactionalBackend)
		require.Equal(t, ability.Has(backend.CanTransact), is, ability)
		require.NotImplements(t, (*physical.CacheInvalidationBackend)(nil), b, ability)
	}
}

// OpenBao matches on these texts.
func TestTooLarge(t *testing.T) {
	b := open(t, map[string]string{"plugin_path": memoryPlugin, "memory": "true", "max_value_size": "10"})
	ctx := t.Context()
	tx, err := b.(physical.TransactionalBackend).BeginTx(ctx)
	require.NoError(t, err)
	for _, s := range []physical.Backend{b, tx} {
		require.ErrorContains(t, s.Put(ctx, &physical.Entry{Key: "k", Value: make([]byte, 11)}), physical.ErrValueTooLarge)
		require.ErrorContains(t, s.Put(ctx, &physical.Entry{Key: strings.Repeat("k", 2049)}), physical.ErrKeyTooLarge)
		require.NoError(t, s.Put(ctx, &physical.Entry{Key: "k", Value: make([]byte, 10)}))
	}
	require.NoError(t, tx.Rollback(ctx))
}

// Transaction errors match the SDK's sentinels, even through a plugin process.
func TestTransactionErrors(t *testing.T) {
	each(t, func(t *testing.T, b physical.Backend) {
		ctx, s := t.Context(), b.(physical.TransactionalBackend)
		tx, err := s.BeginTx(ctx)
		require.NoError(t, err)
		_, err = tx.Get(ctx, "k")
		require.NoError(t, err)
		require.NoError(t, tx.Put(ctx, &physical.Entry{Key: "k", Value: []byte("1")}))
		require.NoError(t, b.Put(ctx, &physical.Entry{Key: "k", Value: []byte("2")}))
		err = tx.Commit(ctx)
		require.ErrorIs(t, err, physical.ErrTransactionCommitFailure)
		require.ErrorIs(t, err, backend.ErrTxnConflict)
		require.ErrorIs(t, tx.Put(ctx, &physical.Entry{Key: "k"}), physical.ErrTransactionAlreadyCommitted)
		require.ErrorIs(t, tx.Rollback(ctx), physical.ErrTransactionAlreadyCommitted)

		tx, err = s.BeginReadOnlyTx(ctx)
		require.NoError(t, err)
		require.ErrorIs(t, tx.Put(ctx, &physical.Entry{Key: "k"}), physical.ErrTransactionReadOnly)
		require.ErrorIs(t, tx.Delete(ctx, "k"), physical.ErrTransactionReadOnly)
		require.NoError(t, tx.Commit(ctx))
		for _, err := range []error{tx.Put(ctx, &physical.Entry{Key: "k"}), tx.Commit(ctx), tx.Rollback(ctx)} {
			require.ErrorIs(t, err, physical.ErrTransactionAlreadyCommitted)
		}
		_, err = tx.Get(ctx, "k")
		require.ErrorIs(t, err, physical.ErrTransactionAlreadyCommitted)
		_, err = tx.List(ctx, "")
		require.ErrorIs(t, err, physical.ErrTransactionAlreadyCommitted)

		e, err := b.Get(ctx, "k")
		require.NoError(t, err)
		require.Equal(t, "2", string(e.Value))
	})
}

// A standby that becomes active fences off the formerly active server, including its transactions. Unfenced
// writes still succeed.
func TestFormerActiveIsFencedOff(t *testing.T) {
	ctx := t.Context()
	shared := newMemory()
	old, next := storageOver(t, shared), storageOver(t, shared)
	_, lock := takeLock(t, old)
	held, err := lock.(physical.RemoteLock).IsActivelyHeld(ctx)
	require.NoError(t, err)
	require.True(t, held)
	tx, err := old.(physical.TransactionalBackend).BeginTx(ctx)
	require.NoError(t, err)
	require.NoError(t, tx.Put(ctx, &physical.Entry{Key: "k"}))
	sessions, err := shared.Sessions(ctx)
	require.NoError(t, err)
	require.Len(t, sessions, 1)
	require.NoError(t, shared.DestroySession(ctx, sessions[0].ID))
	takeLock(t, next)

	held, err = lock.(physical.RemoteLock).IsActivelyHeld(ctx)
	require.NoError(t, err)
	require.False(t, held)
	for _, err := range []error{tx.Commit(ctx), old.Put(ctx, &physical.Entry{Key: "k"}), old.Delete(ctx, "k")} {
		require.ErrorContains(t, err, physical.ErrFencedWriteFailed)
		require.ErrorIs(t, err, backend.ErrFenced)
	}
	require.NoError(t, old.Put(physical.UnfencedWriteCtx(ctx), &physical.Entry{Key: "k"}))
	require.NoError(t, next.Delete(ctx, "k"))
	require.ErrorContains(t, next.(physical.FencingHABackend).RegisterActiveNodeLock(nil), "register a lock from this storage")
}

func takeLock(t *testing.T, b physical.Backend) (lost <-chan struct{}, lock physical.Lock) {
	t.Helper()
	lock, err := b.(physical.HABackend).LockWith("core/lock", "x")
	require.NoError(t, err)
	held, err := lock.(physical.RemoteLock).IsActivelyHeld(t.Context())
	require.NoError(t, err)
	require.False(t, held)
	lost, err = lock.Lock(nil)
	require.NoError(t, err)
	require.NoError(t, b.(physical.FencingHABackend).RegisterActiveNodeLock(lock))
	return lost, lock
}

func TestFactoryErrors(t *testing.T) {
	_, err := Factory(map[string]string{"plugin_pth": "x"}, nil)
	require.ErrorContains(t, err, `plugin_pth: unknown key; did you mean "plugin_path"?`)
	require.ErrorIs(t, err, backend.ErrInvalid)
}
