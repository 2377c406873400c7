package openbao

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/openbao/openbao/sdk/v2/logical"
	"github.com/openbao/openbao/sdk/v2/physical"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/memory"
)

// callCounter counts the calls that are made for clients' requests.
type callCounter struct {
	*memory.Store
	calls atomic.Int64
}

func (c *callCounter) count(ctx context.Context) {
	if ctx.Value(logical.CtxKeyInFlightRequestID{}) != nil {
		c.calls.Add(1)
	}
}

func (c *callCounter) Get(ctx context.Context, key string, opts backend.GetOptions) (*backend.Entry, error) {
	c.count(ctx)
	return c.Store.Get(ctx, key, opts)
}

// List counts all calls, because callers share them.
func (c *callCounter) List(ctx context.Context, q backend.ListQuery) (*backend.ListResult, error) {
	c.calls.Add(1)
	return c.Store.List(ctx, q)
}

func (c *callCounter) Txn(ctx context.Context, ops []backend.TxnOp) (*backend.TxnResult, error) {
	c.count(ctx)
	return c.Store.Txn(ctx, ops)
}

func (c *callCounter) Begin(ctx context.Context, opts backend.TxOptions) (backend.Tx, error) {
	c.count(ctx)
	return c.Store.Begin(ctx, opts)
}

func TestCallsAtTheActiveServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, c := requestContext(t), &callCounter{Store: newMemory()}
		b := storageOver(t, c).(physical.TransactionalBackend)
		takeLock(t, b)
		put(t, b, "metadata", "0")
		c.calls.Store(0)
		read := func(from physical.Backend, versions int) {
			e, err := from.Get(ctx, "metadata")
			require.NoError(t, err)
			require.Equal(t, fmt.Sprint(versions), string(e.Value))
			names, err := from.List(ctx, "versions/")
			require.NoError(t, err)
			require.Len(t, names, versions)
		}
		for version := range 3 {
			read(b, version)
			tx, err := b.BeginTx(ctx)
			require.NoError(t, err)
			read(tx, version)
			require.NoError(t, tx.Commit(ctx))
			require.Zero(t, c.calls.Load(), "reads, and a commit without writes")

			tx, err = b.BeginTx(ctx)
			require.NoError(t, err)
			read(tx, version)
			put(t, tx, fmt.Sprint("versions/", version+1), "v")
			put(t, tx, "metadata", fmt.Sprint(version+1))
			read(tx, version+1)
			require.NoError(t, tx.Commit(ctx))
			require.EqualValues(t, 1, c.calls.Swap(0), "a commit that has read, listed and written")
		}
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

// The other runs of this suite are at servers without the lock, whose writers read from the storage. The
// view hides the lock's key from the suite.
func TestLongSuiteOfTransactionsAtTheActiveServer(t *testing.T) {
	b := storageOver(t, newMemory())
	takeLock(t, b)
	physical.ExerciseTransactionalBackend(t, view{physical.NewView(b, "view/"), b.(physical.TransactionalBackend)})
}
