package openbao

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/openbao/openbao/sdk/v2/physical"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/memory"
)

// callCounter counts the calls that transactions can make.
type callCounter struct {
	*memory.Store
	calls atomic.Int64
}

func (c *callCounter) Get(ctx context.Context, key string, opts backend.GetOptions) (*backend.Entry, error) {
	c.calls.Add(1)
	return c.Store.Get(ctx, key, opts)
}

func (c *callCounter) Txn(ctx context.Context, ops []backend.TxnOp) (*backend.TxnResult, error) {
	c.calls.Add(1)
	return c.Store.Txn(ctx, ops)
}

func (c *callCounter) Begin(ctx context.Context, opts backend.TxOptions) (backend.Tx, error) {
	c.calls.Add(1)
	return c.Store.Begin(ctx, opts)
}

// withCachedReads runs a test at an active server that follows the changes, with a secret in kv version 2.
func withCachedReads(t *testing.T, test func(t *testing.T, c *callCounter, b physical.Backend)) {
	synctest.Test(t, func(t *testing.T) {
		c := &callCounter{Store: newMemory()}
		b := activeOver(t, c)
		b.(physical.CacheInvalidationBackend).HookInvalidate(func(...string) {})
		put(t, b, "metadata", "1")
		put(t, b, "versions/1", "one")
		<-time.After(time.Second) // The feed reports those writes.
		c.calls.Store(0)
		test(t, c, b)
	})
}

func TestCallsAtTheActiveServer(t *testing.T) {
	withCachedReads(t, func(t *testing.T, c *callCounter, b physical.Backend) {
		ctx := t.Context()
		read := func(want string) {
			tx := beginReadOnly(t, b)
			require.Equal(t, want, get(t, tx, "versions/"+get(t, tx, "metadata").(string)))
			require.NoError(t, tx.Rollback(ctx))
		}
		read("one")
		require.EqualValues(t, 2, c.calls.Swap(0), "a first read")
		read("one")
		require.Zero(t, c.calls.Swap(0), "a repeated read")

		require.Equal(t, "1", get(t, b, "metadata"))
		tx, err := b.(physical.TransactionalBackend).BeginTx(ctx)
		require.NoError(t, err)
		require.Equal(t, "1", get(t, tx, "metadata"))
		put(t, tx, "versions/2", "two")
		put(t, tx, "metadata", "2")
		require.NoError(t, tx.Commit(ctx))
		require.EqualValues(t, 2, c.calls.Swap(0), "a write: the get outside the transaction, and the commit")
		read("two")
	})
}

func TestCommitValidatesASingleCachedRead(t *testing.T) {
	withCachedReads(t, func(t *testing.T, c *callCounter, b physical.Backend) {
		get(t, b, "metadata")
		tx := beginReadOnly(t, b)
		require.Equal(t, "1", get(t, tx, "metadata"))
		_, err := c.Put(t.Context(), "metadata", nil, backend.PutOptions{})
		require.NoError(t, err)
		require.ErrorIs(t, tx.Commit(t.Context()), physical.ErrTransactionCommitFailure)
	})
}

// A view is the part of a storage under "view/". The SDK's views have no transactions.
type view struct {
	physical.Backend
	whole physical.TransactionalBackend
}

type viewTx struct {
	physical.Backend
	tx physical.Transaction
}

func txInView(tx physical.Transaction, err error) (physical.Transaction, error) {
	return viewTx{physical.NewView(tx, "view/"), tx}, err
}

func (v view) BeginTx(ctx context.Context) (physical.Transaction, error) {
	return txInView(v.whole.BeginTx(ctx))
}

func (v view) BeginReadOnlyTx(ctx context.Context) (physical.Transaction, error) {
	return txInView(v.whole.BeginReadOnlyTx(ctx))
}

func (v viewTx) Commit(ctx context.Context) error   { return v.tx.Commit(ctx) }
func (v viewTx) Rollback(ctx context.Context) error { return v.tx.Rollback(ctx) }

// The other runs of this suite are at servers without the lock, which neither cache nor defer anything. The
// view hides the lock's key from the suite.
func TestLongSuiteOfTransactionsAtTheActiveServer(t *testing.T) {
	b := activeOver(t, newMemory())
	b.(physical.CacheInvalidationBackend).HookInvalidate(func(...string) {})
	physical.ExerciseTransactionalBackend(t, view{physical.NewView(b, "view/"), b.(physical.TransactionalBackend)})
}
