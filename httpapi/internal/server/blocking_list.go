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

// A listView is a listing as one caller sees it. Package blocking defines its index.
type listView struct {
	blocking.View
	rights *acl.Rights
	// name is the name of the listing's state in Handler.listIndexes.
	name blocking.Name
}

func (h *Handler) newListView(r *acl.Rights, q backend.ListQuery) listView {
	v := listView{View: blocking.View{Query: q}, rights: acl.Unrestricted}
	v.name = blocking.Name{Of: q.Prefix, Exact: h.ordered, Skips: q.Values && !h.ordered}
	if !r.MayAll(acl.Read, acl.Key, q.Prefix) {
		v.Scope, v.rights = r.KeyScope(q.Prefix), r
		v.name.Of, v.name.Exact = r.Accessor+"\x00"+q.Prefix, false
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
	return listAnswer{page: page, index: h.shallowIndex(v, blocking.StateOf(page, began))}, nil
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
	a.index = h.listIndexes.Issue(v.name, l.State, 0)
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
func (h *Handler) shallowIndex(v listView, s blocking.State) uint64 {
	return h.listIndexes.Issue(v.shallowName(), s, h.deepIndexAhead(v))
}

// nextIndex returns the index for the response to a blocking query.
func (h *Handler) nextIndex(v listView, client *blocking.Client, l *blocking.Listing, changed bool) uint64 {
	if !changed {
		return client.SameIndex()
	}
	var shallow uint64
	if v.Query.Separator != "" {
		_, shallow = h.listIndexes.Latest(v.shallowName())
	}
	return client.NextIndex(l.State, shallow)
}

// awaitListing serves a blocking query.
func (h *Handler) awaitListing(ctx context.Context, q wire.Query, v listView) (listAnswer, error) {
	waiting, cancel := h.waitContext(ctx, q)
	defer cancel()
	client := h.listIndexes.Client(v.name, q.Index)
	client.OnDoubt(cancel)
	if h.followers == nil {
		return h.awaitListingWithoutFeed(ctx, waiting, v, client, q.Index)
	}
	query := blocking.Query{View: v.View, Source: h.sourceOf(v), Seen: client.HasSeen, Expired: waiting.Done()}
	for {
		l, changed, err := h.followers.Wait(ctx, query)
		switch {
		case backend.CodeOf(err) == backend.Unsupported:
			return h.awaitListingWithoutFeed(ctx, waiting, v, client, q.Index)
		case err != nil:
			return listAnswer{}, err
		}
		if a, ok := h.shareBody(ctx, l); ok {
			a.index = h.nextIndex(v, client, l, changed)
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
