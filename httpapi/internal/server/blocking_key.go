package server

import (
	"context"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/acl"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/blocking"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/wire"
)

// getByState reads a key of a backend whose indexes are not totally ordered, and returns the index for the
// response; see blocking.Key. For a blocking query it first waits until the key differs from what the caller
// has seen, or until the wait expires.
func (h *Handler) getByState(ctx context.Context, q wire.Query, key string) (*backend.Entry, uint64, error) {
	if q.Index == 0 || h.watcher == nil {
		e, state, err := h.readKey(ctx, key, backend.GetOptions{Stale: q.Stale}, 1)
		if err != nil {
			return nil, 0, err
		}
		return e, h.keyIndex(key, state, 0), nil
	}
	waiting, cancel := h.waitContext(ctx, q)
	defer cancel()
	what, watched := backend.WatchQuery{Key: key, After: q.Index}, uint64(1)
	for {
		at, over, err := await(ctx, waiting, h.watcher, what)
		if err != nil {
			return nil, 0, err
		}
		if !over {
			what.After, watched = at, at
		}
		var e *backend.Entry
		var state blocking.Key
		// Even with ?stale, the read must be at least as new as the change that ended the watch.
		err = h.withDataSlot(ctx, func() (err error) {
			e, state, err = h.readKey(ctx, key, backend.GetOptions{}, watched)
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
	}
}

// readKey returns a key and its state. If the backend does not report when a missing key was deleted, that
// index is taken to be watched.
func (h *Handler) readKey(ctx context.Context, key string, opts backend.GetOptions, watched uint64) (e *backend.Entry, state blocking.Key, err error) {
	state.Changed = watched
	if from, ok := h.unchecked.(backend.IndexGetter); !ok {
		e, err = h.checked.Get(ctx, key, opts)
	} else if err = callerOf(ctx).may(ctx, acl.Read, acl.Key, key); err == nil {
		e, state.Changed, err = from.GetWithIndex(ctx, key, opts)
	}
	if e != nil {
		state = blocking.Key{Exists: true, Changed: e.ModifyIndex}
		callerOf(ctx).observeIndex(e.ModifyIndex)
	}
	return e, state, err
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
