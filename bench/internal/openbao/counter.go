package openbao

import (
	"context"
	"sync/atomic"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/plugin"
)

// A counter is a plugin's client that counts the calls on keys, and the values that listings return.
type counter struct {
	*plugin.Client
	calls, listedValues atomic.Int64
}

// requestKey marks the context of a request. The calls that the mirror makes in the background are not counted.
type requestKey struct{}

func inRequest(ctx context.Context) bool { return ctx.Value(requestKey{}) != nil }

func (c *counter) count(ctx context.Context) {
	if inRequest(ctx) {
		c.calls.Add(1)
	}
}

// take returns the counts and resets them.
func (c *counter) take() (calls, listedValues int64) { return c.calls.Swap(0), c.listedValues.Swap(0) }

func (c *counter) Get(ctx context.Context, key string, opts backend.GetOptions) (*backend.Entry, error) {
	c.count(ctx)
	return c.Client.Get(ctx, key, opts)
}

func (c *counter) Put(ctx context.Context, key string, value []byte, opts backend.PutOptions) (uint64, error) {
	c.count(ctx)
	return c.Client.Put(ctx, key, value, opts)
}

func (c *counter) Delete(ctx context.Context, key string, opts backend.DeleteOptions) error {
	c.count(ctx)
	return c.Client.Delete(ctx, key, opts)
}

func (c *counter) List(ctx context.Context, q backend.ListQuery) (*backend.ListResult, error) {
	return c.countList(ctx, c.Client.List, q)
}

func (c *counter) countList(ctx context.Context, list func(context.Context, backend.ListQuery) (*backend.ListResult, error), q backend.ListQuery) (*backend.ListResult, error) {
	c.count(ctx)
	r, err := list(ctx, q)
	if err == nil && q.Values && inRequest(ctx) {
		c.listedValues.Add(int64(len(r.Items)))
	}
	return r, err
}

func (c *counter) Txn(ctx context.Context, ops []backend.TxnOp) (*backend.TxnResult, error) {
	c.count(ctx)
	return c.Client.Txn(ctx, ops)
}

func (c *counter) Begin(ctx context.Context, opts backend.TxOptions) (backend.Tx, error) {
	c.count(ctx)
	tx, err := c.Client.Begin(ctx, opts)
	if err != nil {
		return nil, err
	}
	return countedTx{tx, c}, nil
}

// A countedTx adds the calls of an interactive transaction to a counter.
type countedTx struct {
	tx backend.Tx
	c  *counter
}

func (t countedTx) Get(ctx context.Context, key string) (*backend.Entry, error) {
	t.c.count(ctx)
	return t.tx.Get(ctx, key)
}

func (t countedTx) List(ctx context.Context, q backend.ListQuery) (*backend.ListResult, error) {
	return t.c.countList(ctx, t.tx.List, q)
}

func (t countedTx) Put(ctx context.Context, key string, value []byte, opts backend.PutOptions) error {
	t.c.count(ctx)
	return t.tx.Put(ctx, key, value, opts)
}

func (t countedTx) Delete(ctx context.Context, key string, opts backend.DeleteOptions) error {
	t.c.count(ctx)
	return t.tx.Delete(ctx, key, opts)
}

func (t countedTx) Commit(ctx context.Context) error {
	t.c.count(ctx)
	return t.tx.Commit(ctx)
}

func (t countedTx) Rollback(ctx context.Context) error {
	t.c.count(ctx)
	return t.tx.Rollback(ctx)
}
