package server

import (
	"context"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/acl"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/blocking"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/wire"
	"github.com/chord-plugin/chord-plugin/internal/extension"
)

// getByState reads a key, and returns the index for the response; see blocking.Key. For a blocking query it
// first waits until the key differs from what the caller has seen, or until the wait expires.
func (h *Handler) getByState(ctx context.Context, q wire.Query, key string) (*backend.Entry, uint64, error) {
	if q.Index == 0 || h.watcher == nil {
		e, state, err := h.readKey(ctx, key, backend.GetOptions{Stale: q.Stale})
		if err != nil {
			return nil, 0, err
		}
		return e, h.keyIndex(key, state, 0), nil
	}
	waiting, cancel := h.waitContext(ctx, q)
	defer cancel()
	what := backend.WatchQuery{Key: key, After: q.Index}
	for {
		at, over, err := await(ctx, waiting, h.watcher, what)
		if err != nil {
			return nil, 0, err
		}
		if !over {
			what.After = at
		}
		var e *backend.Entry
		var state blocking.Key
		// Even with ?stale, the read must be at least as new as the change that ended the watch.
		err = h.withDataSlot(ctx, func() (err error) {
			e, state, err = h.readKey(ctx, key, backend.GetOptions{})
			return err
		})
		switch {
		case err != nil:
			return nil, 0, err
		case !state.Matches(q.Index):
			return e, h.keyIndex(key, state, q.Index), nil
		case over:
			return e, q.Index, nil
		}
		callerOf(ctx).response.release() // It holds no value while it waits.
	}
}

// readKey returns a key and its state.
func (h *Handler) readKey(ctx context.Context, key string, opts backend.GetOptions) (e *backend.Entry, state blocking.Key, err error) {
	if h.cfg.MaxValueSize > DefaultMaxValueSize {
		// Metering costs a local lookup. For smaller values, the node's limit on running calls is low enough.
		ctx = metered(ctx)
	}
	if err = callerOf(ctx).may(ctx, acl.Read, acl.Key, key); err == nil {
		e, state.Changed, err = h.getWithIndex(ctx, key, opts)
	}
	if state.Exact = h.ordered; e != nil {
		state.Exists, state.Changed = true, e.ModifyIndex
		callerOf(ctx).observeIndex(e.ModifyIndex)
	}
	return e, state, err
}

// getWithIndex reads a key without checking any permission. For a missing key it returns the index of the
// deletion, or 1 if that is unknown.
func (h *Handler) getWithIndex(ctx context.Context, key string, opts backend.GetOptions) (*backend.Entry, uint64, error) {
	if from, ok := h.unchecked.(extension.IndexGetter); ok {
		return from.GetWithIndex(ctx, key, opts)
	}
	e, err := h.unchecked.Get(ctx, key, opts)
	watcher, ok := h.unchecked.(backend.Watcher)
	if e != nil || err != nil || opts.Stale || !ok || h.watcher == nil {
		return e, 1, err
	}
	index, err := watcher.Watch(ctx, backend.WatchQuery{Key: key})
	if err == nil {
		e, err = h.unchecked.Get(ctx, key, opts) // The index may be that of a new value.
	}
	return e, index, err
}

// keyIndex returns an index for the state of a key that exceeds seen. The agent remembers what it has reported,
// so that the index of a deleted key does not fall when its tombstone is collected.
func (h *Handler) keyIndex(key string, state blocking.Key, seen uint64) uint64 {
	if state.Exists {
		h.deletions.Raise(key, state.Changed+1)
	} else {
		state.Changed = h.deletions.Raise(key, state.Changed)
	}
	return state.IndexAbove(seen)
}
