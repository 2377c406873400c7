package backendtest

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/chord-plugin/chord-plugin/backend"
)

var changesFaults = []fault{
	{name: "the first call of Changes lists the keys", caught: []string{"the first call of Changes returns a cursor and no keys"}, breaks: func(h *hooks) {
		h.changed(func(ctx context.Context, q backend.ChangesQuery, res *backend.ChangesResult) {
			if all, err := h.Backend.List(ctx, backend.ListQuery{Prefix: q.Prefix}); err == nil && q.Cursor == "" {
				res.Keys = all.Names()
			}
		})
	}},
	{name: "a cursor needs quoting", caught: []string{"the first call of Changes returns a cursor and no keys"}, breaks: func(h *hooks) {
		h.changed(func(_ context.Context, _ backend.ChangesQuery, res *backend.ChangesResult) { res.Cursor += "==" })
	}},
	{name: "Changes reports live keys only", waits: true, caught: []string{
		"Changes reports each kind of change", "Changes reports a key that came and went", "Changes waits for a change under its prefix",
		"Changes reports each key of a transaction", "Changes reports a key that is locked and released", "Changes reports a key that expires",
	}, breaks: func(h *hooks) {
		h.changed(func(ctx context.Context, _ backend.ChangesQuery, res *backend.ChangesResult) {
			res.Keys = slices.DeleteFunc(res.Keys, func(key string) bool {
				e, _ := h.Backend.Get(ctx, key, backend.GetOptions{})
				return e == nil
			})
		})
	}},
	{name: "Changes ignores its prefix", caught: []string{"Changes reports only the keys under its prefix, in order", "Changes rejects an invalid query"}, breaks: func(h *hooks) {
		h.changesQuery(func(q *backend.ChangesQuery) { q.Prefix = "" })
	}},
	{name: "Changes does not sort", caught: []string{"Changes reports only the keys under its prefix, in order"}, breaks: func(h *hooks) {
		h.changed(func(_ context.Context, _ backend.ChangesQuery, res *backend.ChangesResult) { slices.Reverse(res.Keys) })
	}},
	{name: "Changes calls every key deleted", caught: []string{"the entries that come with changed keys are current"}, breaks: func(h *hooks) {
		h.changed(func(_ context.Context, _ backend.ChangesQuery, res *backend.ChangesResult) {
			for key := range res.Entries {
				res.Entries[key] = nil
			}
		})
	}},
	{name: "a cursor works only once", caught: []string{"a cursor can be used again"}, breaks: func(h *hooks) {
		var used sync.Map
		h.changed(func(_ context.Context, q backend.ChangesQuery, res *backend.ChangesResult) {
			if _, again := used.LoadOrStore(q.Cursor, true); again {
				res.Keys = nil
			}
		})
	}},
	{name: "Changes never waits", caught: []string{"Changes blocks until its context ends"}, breaks: func(h *hooks) {
		h.changesQuery(func(q *backend.ChangesQuery) { q.Wait = 0 })
	}},
	{name: "Changes fails when its wait has passed", caught: []string{"Changes succeeds with no keys when its wait has passed", "an idle call of Changes succeeds at its deadline"}, breaks: func(h *hooks) {
		h.changes = func(ctx context.Context, q backend.ChangesQuery) (*backend.ChangesResult, error) {
			res, err := h.Backend.Changes(ctx, q)
			if err == nil && q.Wait > 0 && len(res.Keys) == 0 {
				return nil, backend.Errorf(backend.NoQuorum, "", "nothing changed")
			}
			return res, err
		}
	}},
	{name: "Changes starts over at a bad cursor", caught: []string{"Changes rejects an invalid query", "Changes rejects the cursor of another store, and fails after Close"}, breaks: func(h *hooks) {
		h.changes = func(ctx context.Context, q backend.ChangesQuery) (*backend.ChangesResult, error) {
			res, err := h.Backend.Changes(ctx, q)
			if backend.CodeOf(err) == backend.Invalid {
				q.Cursor = ""
				return h.Backend.Changes(ctx, q)
			}
			return res, err
		}
	}},
	{name: "Changes never says that there is more", caught: []string{"Changes reports more keys than fit in one result"}, breaks: func(h *hooks) {
		h.changed(func(_ context.Context, _ backend.ChangesQuery, res *backend.ChangesResult) { res.More = false })
	}},
	{name: "Changes loses every other result with keys", caught: []string{"a cache that follows Changes is never out of date"}, breaks: func(h *hooks) {
		var n atomic.Uint64
		h.changed(func(_ context.Context, _ backend.ChangesQuery, res *backend.ChangesResult) {
			if len(res.Keys) > 0 && n.Add(1)%2 == 1 {
				res.Keys = nil
			}
		})
	}},
}

// changesQuery modifies the query of Changes.
func (h *hooks) changesQuery(change func(q *backend.ChangesQuery)) {
	h.changes = func(ctx context.Context, q backend.ChangesQuery) (*backend.ChangesResult, error) {
		change(&q)
		return h.Backend.Changes(ctx, q)
	}
}

// changed modifies the result of Changes.
func (h *hooks) changed(change func(ctx context.Context, q backend.ChangesQuery, res *backend.ChangesResult)) {
	h.changes = func(ctx context.Context, q backend.ChangesQuery) (*backend.ChangesResult, error) {
		res, err := h.Backend.Changes(ctx, q)
		if err == nil {
			change(ctx, q, res)
		}
		return res, err
	}
}
