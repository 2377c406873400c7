package hosting

import (
	"context"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/memory"
)

// txCounter counts the interactive and one-shot transactions that reach a backend.
type txCounter struct {
	*memory.Store
	begun, oneShot int
	// last is the most recent interactive transaction.
	last backend.Tx
}

func (b *txCounter) Begin(ctx context.Context, opts backend.TxOptions) (backend.Tx, error) {
	b.begun++
	var err error
	b.last, err = b.Store.Begin(ctx, opts)
	return b.last, err
}

func (b *txCounter) Txn(ctx context.Context, ops []backend.TxnOp) (*backend.TxnResult, error) {
	b.oneShot++
	return b.Store.Txn(ctx, ops)
}

// A write-only transaction is a single call, and reads its own writes without calling the backend.
func TestBlindTransaction(t *testing.T) {
	b := &txCounter{Store: newMemory()}
	s := storeOver(t, b)
	ctx := t.Context()
	require.NoError(t, s.Put(ctx, "old", nil, false))
	tx := s.Begin(false)
	value := []byte("1")
	require.NoError(t, tx.Put("k", value, false))
	value[0] = '2'
	require.NoError(t, tx.Delete("old", false))
	e, err := tx.Get(ctx, "k")
	require.NoError(t, err)
	require.Equal(t, &backend.Entry{Key: "k", Value: []byte("1")}, e)
	e, err = tx.Get(ctx, "old")
	require.NoError(t, err)
	require.Nil(t, e)
	e, err = s.Get(ctx, "k")
	require.NoError(t, err)
	require.Nil(t, e, "not before the commit")
	require.NoError(t, tx.Commit(ctx))
	require.Equal(t, 1, b.oneShot)
	require.Zero(t, b.begun)
	names, err := s.List(ctx, "", "", 0)
	require.NoError(t, err)
	require.Equal(t, []string{"k"}, names)

	none := s.Begin(false)
	require.NoError(t, none.Commit(ctx))
	none = s.Begin(false)
	require.NoError(t, none.Put("k", nil, false))
	require.NoError(t, none.Rollback(ctx))
	require.Equal(t, 1, b.oneShot)
}

// A listing includes the transaction's earlier writes, and later writes are committed with them.
func TestTransactionThatListsAndWrites(t *testing.T) {
	b := &txCounter{Store: newMemory()}
	s := storeOver(t, b)
	ctx := t.Context()
	require.NoError(t, s.Put(ctx, "a", []byte("0"), false))
	for i := range 2 {
		tx := s.Begin(false)
		require.NoError(t, tx.Put("b", []byte("1"), false))
		require.NoError(t, tx.Delete("a", false))
		r, err := tx.List(ctx, Query("", "", 0))
		require.NoError(t, err)
		require.Equal(t, []string{"b"}, Names(r, ""))
		require.NoError(t, tx.Put("b", []byte("2"), false))
		require.NoError(t, tx.Put("c", nil, false))
		if i == 0 {
			require.NoError(t, s.Put(ctx, "d", nil, false))
			require.ErrorIs(t, tx.Commit(ctx), backend.ErrTxnConflict, "the listing did not contain d")
			require.NoError(t, s.Delete(ctx, "d", false))
			continue
		}
		require.NoError(t, tx.Commit(ctx))
	}
	names, err := s.List(ctx, "", "", 0)
	require.NoError(t, err)
	require.Equal(t, []string{"b", "c"}, names)
	e, err := s.Get(ctx, "b")
	require.NoError(t, err)
	require.Equal(t, "2", string(e.Value))
	require.Equal(t, 2, b.begun)
	require.Zero(t, b.oneShot)
}

// A formerly active server that is a standby again can read, including in transactions, but its writes are
// rejected.
func TestFormerHolderReads(t *testing.T) {
	shared := newMemory()
	former, next := storeOver(t, shared), storeOver(t, shared)
	ctx := t.Context()
	require.NoError(t, former.Put(ctx, "k", []byte("v"), false))
	for i, s := range []*Store{former, next} {
		l := s.NewLock("lock", fmt.Sprint(i))
		_, err := l.Lock(nil)
		require.NoError(t, err)
		require.NoError(t, l.Unlock())
	}
	var reads []backend.TxnOp
	for verb, want := range map[backend.Verb]string{backend.VerbGet: "k", backend.VerbGetOrEmpty: "none", backend.VerbGetTree: "", backend.VerbCheckNotExists: "none"} {
		reads = append(reads, backend.TxnOp{Verb: verb, Key: want})
	}
	r, err := former.Txn(ctx, reads, false)
	require.NoError(t, err)
	require.NotEmpty(t, r.Results)
	for _, verb := range []backend.Verb{backend.VerbSet, backend.VerbDelete, backend.VerbDeleteTree} {
		_, err = former.Txn(ctx, append(reads, backend.TxnOp{Verb: verb, Key: "k"}), false)
		require.ErrorIs(t, err, backend.ErrFenced, "%s", verb)
		require.ErrorContains(t, err, textFenced)
	}
	_, err = former.Txn(ctx, []backend.TxnOp{{Verb: backend.VerbDelete, Key: "k"}}, true)
	require.NoError(t, err)
}

// A transaction that the storage rolled back, as a plugin does after the idle timeout, is reported as a
// conflict and not as already ended by the caller.
func TestTransactionRolledBackByStorage(t *testing.T) {
	b := &txCounter{Store: newMemory()}
	s := storeOver(t, b)
	ctx := t.Context()
	ended := func() *Tx {
		tx := s.Begin(false)
		_, err := tx.List(ctx, Query("", "", 0))
		require.NoError(t, err)
		require.NoError(t, tx.Put("k", nil, false))
		require.NoError(t, b.last.Rollback(ctx))
		return tx
	}
	tx := ended()
	_, read := tx.Get(ctx, "other")
	_, listed := tx.List(ctx, Query("", "", 0))
	for _, err := range []error{read, listed, tx.Commit(ctx), ended().Commit(ctx)} {
		require.Equal(t, backend.TxnConflict, backend.CodeOf(err), "%v", err)
		require.ErrorContains(t, err, "begin a new one")
		require.NotErrorIs(t, err, backend.ErrTxnDone)
	}
	require.ErrorIs(t, tx.Commit(ctx), backend.ErrTxnDone, "now the caller has ended it")
	require.NoError(t, ended().Rollback(ctx))
	e, err := s.Get(ctx, "k")
	require.NoError(t, err)
	require.Nil(t, e)
}

// A host that gave up leaves no transaction open.
func TestRollbackAfterTheContext(t *testing.T) {
	b := &txCounter{Store: newMemory()}
	tx := storeOver(t, b).Begin(true)
	_, err := tx.List(t.Context(), Query("", "", 0))
	require.NoError(t, err)
	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	require.NoError(t, tx.Rollback(canceled))
	_, err = b.last.Get(t.Context(), "k")
	require.ErrorIs(t, err, backend.ErrTxnDone)
}

// An invalid write is rejected immediately and leaves the transaction unchanged.
func TestTransactionLimits(t *testing.T) {
	s := storeOver(t, newMemory())
	ctx := t.Context()
	tx := s.Begin(false)
	large := make([]byte, backend.DefaultMaxValueSize)
	require.ErrorContains(t, tx.Put("k", append(large, 0), false), "value being too large")
	require.ErrorContains(t, tx.Put(string(large[:4000]), nil, false), textKeyTooLarge)
	require.ErrorIs(t, tx.Delete("", false), backend.ErrInvalid)
	for range 2 { // Rewriting a key does not count twice.
		require.NoError(t, tx.Put("0", large, false))
	}
	require.ErrorIs(t, tx.Put("1", large, false), backend.ErrTooLarge)
	for i := 1; i < 2*backend.MaxTxnOps; i++ {
		require.NoError(t, tx.Delete(fmt.Sprint(i), false))
	}
	require.NoError(t, tx.Put("0", nil, false))
	require.NoError(t, tx.Put("1", large, false), "there is capacity again")
	require.NoError(t, tx.Commit(ctx))
	for _, err := range []error{tx.Commit(ctx), tx.Rollback(ctx), tx.Put("k", nil, false), tx.Delete("k", false)} {
		require.ErrorIs(t, err, backend.ErrTxnDone)
	}
	_, err := tx.Get(ctx, "k")
	require.ErrorIs(t, err, backend.ErrTxnDone)
	_, err = tx.List(ctx, Query("", "", 0))
	require.ErrorIs(t, err, backend.ErrTxnDone)
	read := s.Begin(true)
	require.ErrorIs(t, read.Put("k", nil, false), backend.ErrTxnReadOnly)
	require.NoError(t, read.Commit(ctx))
}
