package server

import (
	"context"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/blocking"
)

// This file serves blocking queries on prefixes if the backend has no change feed, as a very large ring
// does not. Each query watches the prefix, and lists all of it whenever the watch returns. The states and
// indexes are the same as with a feed, so a client can move between the two at any time.

// stateAge is how long after a listing a watch may start from the listing's index. It is half of what
// backend.Watcher allows.
const stateAge = 10 * time.Second

// awaitListingWithoutFeed waits until a view differs from what the client has seen, or waiting ends.
func (h *Handler) awaitListingWithoutFeed(ctx, waiting context.Context, v listView, client *blocking.Client, index uint64) (listAnswer, error) {
	answer := func(l *blocking.Listing, changed bool) listAnswer {
		return listAnswer{page: pageOf(l), index: h.nextIndex(v, client, l, changed)}
	}
	// A large listing holds a slot until its context ends. A listing that is not sent must release it.
	discard := func() {}
	relist := func() (*blocking.Listing, error) {
		listing, cancel := context.WithCancel(ctx)
		discard = cancel
		return blocking.Read(listing, h.listWithDataSlot, v.Query)
	}
	seen, latest := h.listIndexes.Latest(v.name)
	if latest != index || time.Since(seen.Read) > stateAge {
		l, err := relist()
		if err != nil {
			return listAnswer{}, err
		}
		if !client.HasSeen(l.State) && !client.HasSeen(l.Shallow) {
			return answer(l, true), nil
		}
		seen = l.State
	}
	watcher, what := h.watcher, backend.WatchQuery{Prefix: v.Query.Prefix, After: seen.Newest}
	if v.Scope != "" {
		// The backend's index counts hidden keys too. It only says when to list again, and the
		// caller never learns it.
		watcher, what = h.unchecked.(backend.Watcher), backend.WatchQuery{Prefix: v.watchedPrefix(h.limits())}
	}
	for {
		discard()
		at, over, err := await(ctx, waiting, watcher, what)
		if err != nil {
			return listAnswer{}, err
		}
		l, err := relist()
		if err != nil {
			return listAnswer{}, err
		}
		if changed := l.State.Hash != seen.Hash; changed || over {
			return answer(l, changed), nil
		}
		what.After = at
	}
}

// listWithDataSlot lists q while it holds a data slot.
func (h *Handler) listWithDataSlot(ctx context.Context, q backend.ListQuery) (page *backend.ListResult, err error) {
	err = h.withDataSlot(ctx, func() (err error) {
		page, err = h.listPage(ctx, h.checked, q)
		return err
	})
	return page, err
}
