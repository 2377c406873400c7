package server

import (
	"cmp"
	"context"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/wire"
)

// This file serves reads from a backend whose indexes are totally ordered, such as the one in memory. Its own
// indexes already reflect every change.

// readResult describes the result of a read: its index, or 0 if that is unknown, and whether nothing was
// found.
type readResult struct {
	index uint64
	none  bool
}

// getOrdered reads a key and returns the index for the response.
func (h *Handler) getOrdered(ctx context.Context, q wire.Query, key string) (e *backend.Entry, index uint64, err error) {
	// A blocking query must read data at least as new as the index that it waited for.
	stale := q.Stale && q.Index == 0
	index, err = h.readOrdered(ctx, q, backend.WatchQuery{Key: key}, func() (readResult, error) {
		var err error
		switch e, err = h.checked.Get(ctx, key, backend.GetOptions{Stale: stale}); {
		case err != nil || e == nil && !stale:
			return readResult{none: true}, err
		case e == nil:
			return readResult{index: 1, none: true}, nil // The newest index may be this key's own.
		}
		callerOf(ctx).observeIndex(e.ModifyIndex)
		return readResult{index: e.ModifyIndex}, nil
	})
	return e, index, err
}

// listOrdered lists a prefix that the caller may read in full.
func (h *Handler) listOrdered(ctx context.Context, q wire.Query, list backend.ListQuery) (a listAnswer, err error) {
	a.index, err = h.readOrdered(ctx, q, backend.WatchQuery{Prefix: list.Prefix}, func() (readResult, error) {
		var err error
		if a.page, err = h.listPage(ctx, h.checked, list); err != nil {
			return readResult{}, err
		}
		return readResult{index: a.page.Index, none: len(a.page.Items) == 0}, nil
	})
	return a, err
}

// readOrdered calls read and returns the index for the response. For a blocking query it first waits until
// the index differs from the caller's, or the wait expires.
//
// A read that finds nothing returns the newest index that this server has seen, or 1 if the read was stale.
// The missing key itself may never have had that index. So if the key is still missing and its own index is
// below the caller's, readOrdered waits again, from the key's own index.
func (h *Handler) readOrdered(ctx context.Context, q wire.Query, what backend.WatchQuery, read func() (readResult, error)) (uint64, error) {
	before := callerOf(ctx).observeIndex(0) // Get it before the read, so that a later change has a higher index.
	if q.Index == 0 || h.watcher == nil {
		f, err := read()
		if err == nil && f.index == 0 && what.Key != "" && h.watcher != nil {
			// The key may have been deleted after the newest index that this server has seen.
			var deleted uint64
			if deleted, err = h.watcher.Watch(ctx, what); err == nil {
				before = callerOf(ctx).observeIndex(deleted)
				f, err = read()
			}
		}
		return cmp.Or(f.index, before), err
	}
	waiting, cancel := h.waitContext(ctx, q)
	defer cancel()
	for what.After = q.Index; ; {
		at, over, err := await(ctx, waiting, h.watcher, what)
		if err != nil {
			return 0, err
		}
		var f readResult
		err = h.withDataSlot(ctx, func() (err error) {
			f, err = read()
			return err
		})
		switch {
		case err != nil:
			return 0, err
		case f.none && at < q.Index && !over:
			what.After = at
		case f.none:
			return max(f.index, at, q.Index), nil
		case what.Key == "":
			return max(f.index, at), nil
		default:
			return f.index, nil
		}
	}
}
