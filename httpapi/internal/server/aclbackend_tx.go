package server

import (
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/acl"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/wire"
)

func (g aclBackend) Begin(ctx context.Context, opts backend.TxOptions) (backend.Tx, error) {
	tx, err := g.inner.(backend.Transactional).Begin(ctx, opts)
	if err != nil {
		return nil, err
	}
	return &aclTx{tx: tx, h: g.h, writes: map[string]txWrite{}}, nil
}

// aclTx is an interactive transaction that checks each call against the rights of that call's caller.
type aclTx struct {
	tx backend.Tx
	h  *Handler

	// mu is held during a write and the commit, so that the commit checks every write it applies.
	mu     sync.Mutex
	writes map[string]txWrite
}

// A txWrite is the last write of a key in an interactive transaction.
type txWrite struct {
	what         string
	fence        backend.Fence
	expiresAfter time.Duration
}

func (t *aclTx) Get(ctx context.Context, key string) (*backend.Entry, error) {
	if err := callerOf(ctx).may(ctx, acl.Read, acl.Key, key); err != nil {
		return nil, err
	}
	e, err := t.tx.Get(ctx, key)
	return e, redactError(ctx, err)
}

func (t *aclTx) List(ctx context.Context, q backend.ListQuery) (*backend.ListResult, error) {
	return t.h.listReadable(ctx, t.tx, q)
}

func (t *aclTx) Put(ctx context.Context, key string, value []byte, opts backend.PutOptions) error {
	return t.write(ctx, key, txWrite{"tx put", opts.Fence, opts.ExpiresAfter}, func() error { return t.tx.Put(ctx, key, value, opts) })
}

func (t *aclTx) Delete(ctx context.Context, key string, opts backend.DeleteOptions) error {
	return t.write(ctx, key, txWrite{"tx delete", opts.Fence, 0}, func() error { return t.tx.Delete(ctx, key, opts) })
}

func (t *aclTx) write(ctx context.Context, key string, w txWrite, do func() error) error {
	if err := mayWrite(ctx, key, w.fence); err != nil {
		return err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if err := do(); err != nil {
		return redactError(ctx, err)
	}
	// The strings are slices of the request's URL, and would keep all of it in memory.
	w.fence.Key = strings.Clone(w.fence.Key)
	t.writes[strings.Clone(key)] = w
	return nil
}

// Commit rolls the transaction back unless the caller may still make all of its writes.
func (t *aclTx) Commit(ctx context.Context) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	c := callerOf(ctx)
	var refusal error
	for _, key := range slices.Sorted(maps.Keys(t.writes)) {
		op := auditedOperation{what: t.writes[key].what, key: key}
		if refusal == nil {
			if refusal = mayWrite(ctx, key, t.writes[key].fence); refusal != nil {
				op.err = wire.BackendError(refusal)
			}
		}
		if t.h.cfg.Audit != nil {
			op.options = writeOptions(t.writes[key].expiresAfter, t.writes[key].fence)
			c.audit.operations = append(c.audit.operations, op)
		}
	}
	if refusal != nil {
		_ = t.tx.Rollback(ctx) // Even if this fails, the transaction can no longer be committed.
		return refusal
	}
	return redactError(ctx, t.tx.Commit(ctx))
}

func (t *aclTx) Rollback(ctx context.Context) error { return t.tx.Rollback(ctx) }
