package server

import (
	"context"
	"strings"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/acl"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/blocking"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/wire"
)

// settleTime is how long a response with new entries waits for writes with lower stamps. Those began before the
// newest one, which has been through the change feed since, so only a slow sync can still hold them up.
const settleTime = 20 * time.Millisecond

// A listView is a listing as one caller sees it. Package blocking defines its index.
type listView struct {
	blocking.View
	rights *acl.Rights
	// name is the name of the listing's state in Handler.listIndexes.
	name blocking.Name
	// skips is set if the client may skip entries by their modify indexes, and those can be out of order.
	skips bool
}

func (h *Handler) newListView(r *acl.Rights, q backend.ListQuery) listView {
	v := listView{View: blocking.View{Query: q}, rights: acl.Unrestricted, name: blocking.Name{Of: q.Prefix, Exact: h.ordered}, skips: q.Values && !h.ordered}
	if !r.MayAll(acl.Read, acl.Key, q.Prefix) {
		v.Scope, v.rights, v.name = r.KeyScope(q.Prefix), r, blocking.Name{Of: r.Accessor + "\x00" + q.Prefix}
	}
	return v
}

// shallowName returns the name of the state that covers only the folded names. No prefix contains a control
// character, so it cannot collide with another name.
func (v listView) shallowName() blocking.Name {
	if v.Query.Separator != "" {
		v.name.Of += "\x01" + v.Query.Separator
	}
	return v.name
}

// watchedPrefix returns the longest prefix of all keys that the view can include.
func (v listView) watchedPrefix(limits backend.Limits) string {
	if narrower := commonPrefix(v.rights.ReadableRoots(v.Query.Prefix)); limits.CheckPrefix(narrower) == nil {
		return narrower
	}
	return v.Query.Prefix
}

// A listAnswer is a listing with the index for the response.
type listAnswer struct {
	page  *backend.ListResult
	index uint64
	// shared is set if other requests send the same items.
	shared *blocking.Body
}

// listByState lists a prefix. For a blocking query it first waits until the state differs from the one that
// the caller has seen, or until the wait expires.
func (h *Handler) listByState(ctx context.Context, q wire.Query, list backend.ListQuery) (listAnswer, error) {
	if err := h.limits().CheckList(list); err != nil {
		return listAnswer{}, err
	}
	for {
		r, err := callerOf(ctx).rights(ctx)
		if err != nil {
			return listAnswer{}, err
		}
		if !r.MaySome(list.Prefix) {
			return listAnswer{page: &backend.ListResult{}, index: blindIndex}, h.waitBlind(ctx, q)
		}
		v := h.newListView(r, list)
		if q.Index == 0 || h.watcher == nil {
			return h.listNow(ctx, v)
		}
		a, err := h.awaitListing(ctx, q, v)
		if err != nil {
			return listAnswer{}, redactError(ctx, err)
		}
		// A follower lists with the rights that the caller had when it began to wait.
		if r, err = callerOf(ctx).rights(ctx); err != nil || h.newListView(r, list).View == v.View {
			return a, err
		}
	}
}

// listNow serves a query that does not block.
func (h *Handler) listNow(ctx context.Context, v listView) (listAnswer, error) {
	if a, ok, err := h.listFollowed(ctx, v); ok || err != nil {
		return a, err
	}
	began := time.Now()
	page, err := h.listPage(ctx, h.checked, v.Query)
	if err != nil {
		return listAnswer{}, err
	}
	return listAnswer{page: page, index: h.shallowIndex(ctx, v, blocking.StateOf(page, began))}, nil
}

// listFollowed returns folded names with the index that blocking queries have got for them, if their follower
// is still there. Only that follower knows the state of the keys inside the folders.
func (h *Handler) listFollowed(ctx context.Context, v listView) (a listAnswer, ok bool, err error) {
	if h.followers == nil || h.deepIndexAhead(v) == 0 {
		return a, false, nil
	}
	l, err := h.followers.Current(ctx, v.View)
	if err != nil || l == nil {
		return a, false, redactError(ctx, err)
	}
	a, ok = h.shareBody(ctx, l)
	a.index = h.issueIndex(ctx, v, v.name, l.State, 0)
	return a, ok, nil
}

// deepIndexAhead returns the latest index of all keys of a folded view if that exceeds the latest index of
// its folded names, and 0 otherwise.
func (h *Handler) deepIndexAhead(v listView) uint64 {
	if v.Query.Separator == "" {
		return 0
	}
	_, deep := h.listIndexes.Latest(v.name)
	if _, shallow := h.listIndexes.Latest(v.shallowName()); deep <= shallow {
		return 0
	}
	return deep
}

// shallowIndex returns the index for a query that does not block and has found the state s.
func (h *Handler) shallowIndex(ctx context.Context, v listView, s blocking.State) uint64 {
	return h.issueIndex(ctx, v, v.shallowName(), s, h.deepIndexAhead(v))
}

// issueIndex returns the index of a state. If the client may skip entries, it waits until new writes get stamps
// above that index, which takes less than a millisecond.
func (h *Handler) issueIndex(ctx context.Context, v listView, name blocking.Name, s blocking.State, above uint64) uint64 {
	index, ahead := h.listIndexes.Issue(name, s, above)
	if v.skips && ahead > 0 {
		pause(ctx, min(ahead, settleTime))
	}
	return index
}

func pause(ctx context.Context, d time.Duration) {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
}

// A listWatcher is the client of a blocking query on a prefix.
type listWatcher struct {
	listView
	h *Handler
	// index is the client's last index. has is the state that it got with that index, if known is set.
	index uint64
	has   blocking.State
	known bool
	// settled, if not 0, is the newest change that has had settleTime.
	settled uint64
}

// hasSeen reports whether the client's index belongs to a state.
func (w *listWatcher) hasSeen(s blocking.State) bool {
	seen := w.h.listIndexes.Identifies(w.name, s, w.index)
	if seen && (!w.known || w.has.Hash != s.Hash) {
		w.has, w.known = s, true
	}
	return seen
}

// nextIndex returns the index for a response with l.
func (w *listWatcher) nextIndex(ctx context.Context, l *blocking.Listing, changed bool) uint64 {
	if !changed {
		return w.index
	}
	if w.skips && w.known {
		if skipped := w.has.Skipped(w.index, l.Body.Items); skipped > 1 {
			return skipped - 1 // Clients start over when their index falls.
		}
	}
	if w.settled > w.index {
		if index, ok := w.h.listIndexes.IssueUpTo(w.name, l.State, w.settled); ok {
			return index
		}
	}
	var shallow uint64
	if w.Query.Separator != "" {
		_, shallow = w.h.listIndexes.Latest(w.shallowName())
	}
	index, newest := w.h.issueIndex(ctx, w.listView, w.name, l.State, shallow), l.State.Newest
	if w.skips && !w.known && w.Scope == "" && 1 < newest && newest <= w.index && w.index <= index {
		return newest - 1 // Whatever the client has missed, it would skip it.
	}
	return index
}

// awaitListing serves a blocking query.
func (h *Handler) awaitListing(ctx context.Context, q wire.Query, v listView) (listAnswer, error) {
	waiting, cancel := h.waitContext(ctx, q)
	defer cancel()
	w := &listWatcher{listView: v, h: h, index: q.Index}
	w.has, w.known = h.listIndexes.Sent(v.name, q.Index)
	if h.followers == nil {
		return h.awaitListingWithoutFeed(ctx, waiting, w)
	}
	query := blocking.Query{View: v.View, Source: h.sourceOf(v), Seen: w.hasSeen, Expired: waiting.Done()}
	for {
		l, changed, err := h.followers.Wait(ctx, query)
		if err == nil && changed && v.skips && w.settled == 0 {
			w.settled = l.State.Newest
			pause(ctx, settleTime)
			l, err = h.followers.Latest(ctx, query)
		}
		switch {
		case backend.CodeOf(err) == backend.Unsupported:
			return h.awaitListingWithoutFeed(ctx, waiting, w)
		case err != nil:
			return listAnswer{}, err
		}
		if a, ok := h.shareBody(ctx, l); ok {
			a.index = w.nextIndex(ctx, l, changed)
			return a, nil
		}
		// Keeping l until a slot is free would let slow clients hold any number of listings in memory. Keeping
		// the slot could starve the follower. So wait for a free slot, and then ask again.
		if err := h.acquireListingSlot(ctx, v.Query.Prefix); err != nil {
			return listAnswer{}, err
		}
		h.releaseListingSlot()
	}
}

func pageOf(l *blocking.Listing) *backend.ListResult {
	return &backend.ListResult{Items: l.Body.Items, Index: l.State.Newest}
}

// shareBody returns an answer, still without an index, that sends a follower's listing. All requests that send
// the same large body hold one listing slot until they end. shareBody reports false if none is free.
func (h *Handler) shareBody(ctx context.Context, l *blocking.Listing) (listAnswer, bool) {
	if l.Body.Size > h.maxBytes/smallListing {
		release, ok := l.Body.Hold(h.listings)
		if !ok {
			return listAnswer{}, false
		}
		context.AfterFunc(ctx, release)
	}
	return listAnswer{page: pageOf(l), shared: l.Body}, true
}

// sourceOf returns the functions through which a follower reads a view, with the view's rights. They take no
// data slot, because requests that hold one may be waiting for the follower.
func (h *Handler) sourceOf(v listView) blocking.Source {
	return blocking.Source{
		FeedPrefix: v.watchedPrefix(h.limits()),
		Visible: func(key string) bool {
			return strings.HasPrefix(key, v.Query.Prefix) && v.rights.May(acl.Read, acl.Key, key)
		},
		List: func(ctx context.Context, q backend.ListQuery) (*backend.ListResult, error) {
			// Canceling releases the listing slot. The followers have their own memory limit.
			ctx, cancel := context.WithCancel(h.withRights(ctx, v.rights))
			defer cancel()
			return h.listPage(ctx, h.checked, q)
		},
		Get: func(ctx context.Context, key string) (*backend.Entry, uint64, error) {
			return h.getWithIndex(ctx, key, backend.GetOptions{})
		},
		Fits: func(all *backend.ListResult) bool { return len(all.Items) <= h.maxItems && all.Size() <= h.maxBytes },
	}
}
