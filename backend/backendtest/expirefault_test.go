package backendtest

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"

	"github.com/chord-plugin/chord-plugin/backend"
)

var expireFaults = []fault{
	{name: "lifetimes are not shown", caught: []string{"a key shows its lifetime", "keys written by a transaction can expire"}, breaks: func(h *hooks) {
		h.entry(func(_ string, e *backend.Entry) *backend.Entry {
			if e != nil {
				e.ExpiresAfter = 0
			}
			return e
		})
	}},
	{name: "a lifetime may be anything", caught: []string{"a lifetime has limits"}, breaks: func(h *hooks) {
		h.puts(func(_ string, opts *backend.PutOptions) {
			if opts.ExpiresAfter != 0 {
				opts.ExpiresAfter = min(max(opts.ExpiresAfter, backend.MinLifetime), backend.MaxLifetime)
			}
		})
	}},
	{name: "keys never expire", waits: true, caught: []string{"a key disappears for all readers at once", "every write resets the lifetime", "Watch wakes when a key expires"}, breaks: func(h *hooks) {
		h.puts(func(_ string, opts *backend.PutOptions) { opts.ExpiresAfter = 0 })
	}},
	{name: "a write keeps the lifetime", caught: []string{"a key shows its lifetime", "every write resets the lifetime"}, breaks: func(h *hooks) {
		h.puts(func(key string, opts *backend.PutOptions) {
			if e, err := h.Backend.Get(context.Background(), key, backend.GetOptions{}); err == nil && e != nil && opts.ExpiresAfter == 0 {
				opts.ExpiresAfter = e.ExpiresAfter
			}
		})
	}},
	{name: "one reader in three sees a key that has expired", caught: []string{"a key disappears for all readers at once"}, breaks: func(h *hooks) {
		var kept sync.Map
		var n atomic.Uint64
		h.entry(func(key string, e *backend.Entry) *backend.Entry {
			if e != nil {
				kept.Store(key, e)
			} else if was, ok := kept.Load(key); ok && n.Add(1)%3 == 0 {
				e = was.(*backend.Entry)
			}
			return e
		})
	}},
	{name: "Unlock drops the lifetime of the key", caught: []string{"Unlock leaves the lifetime that the key was given"}, breaks: func(h *hooks) {
		h.handle(func(l *lockHooks) {
			l.unlock = func(ctx context.Context) error {
				e, err := h.Backend.Get(ctx, l.Key(), backend.GetOptions{})
				if err != nil || e == nil || e.Session != l.Session() {
					return errors.Join(err, l.Lock.Unlock(ctx))
				}
				_, err = h.Backend.Put(ctx, l.Key(), e.Value, backend.PutOptions{Flags: e.Flags})
				return errors.Join(err, l.Lock.Unlock(ctx))
			}
		})
	}},
	{name: "keys written by a transaction never expire", caught: []string{"keys written by a transaction can expire"}, breaks: func(h *hooks) {
		h.op(func(op *backend.TxnOp) { op.ExpiresAfter = 0 })
	}},
	{name: "contexts are ignored beyond Backend", caught: []string{"transactions, sessions, locks, fences and watches fail if the context is done"}, breaks: func(h *hooks) {
		h.txn = func(ctx context.Context, ops []backend.TxnOp) (*backend.TxnResult, error) {
			return h.Backend.Txn(context.WithoutCancel(ctx), ops)
		}
	}},
	{name: "an error does not say that the caller gave up", caught: []string{"the error of a canceled blocking call names the cancellation"}, breaks: func(h *hooks) {
		h.watch = func(ctx context.Context, q backend.WatchQuery) (uint64, error) {
			index, err := h.Backend.Watch(ctx, q)
			if errors.Is(err, context.Canceled) {
				err = backend.Errorf(backend.NoQuorum, q.Key, "nothing happened in time")
			}
			return index, err
		}
	}},
	{name: "Close does not end blocked calls", waits: true, caught: []string{"Close ends calls of Watch and Lock", "transactions, sessions, locks, fences and watches fail after Close"}, breaks: func(h *hooks) {
		h.close = func() error { return nil }
	}},
}

// puts modifies the options of every Put.
func (h *hooks) puts(change func(key string, opts *backend.PutOptions)) {
	h.put = func(ctx context.Context, key string, value []byte, opts backend.PutOptions) (uint64, error) {
		change(key, &opts)
		return h.Backend.Put(ctx, key, value, opts)
	}
}
