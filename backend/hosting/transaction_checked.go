package hosting

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/chord-plugin/chord-plugin/backend"
)

// maxRechecked is the number of reads up to which a checkedTx validates all of them after each new one. From then on,
// it does so only if the change feed names one of their keys.
const maxRechecked = 32

// A checkedTx is the source of a transaction that reads from the storage, and fails a read that does not form one
// snapshot with the earlier ones. See Store.BeginSnapshot.
//
// If the store has got a view since the first read, each further read must agree with that, except a listing after the
// transaction's own write. The holder may now revert a write, which the storage shows in the meantime, and the view never does.
type checkedTx struct {
	*storageTx
	// entries and lists are what the transaction has read. An entry is nil for a missing key.
	entries map[string]*backend.Entry
	lists   []viewListing
	// cursor is empty, or has passed no change of those since they were last validated.
	cursor backend.Cursor
}

func newCheckedTx(base txBase) *checkedTx {
	return &checkedTx{storageTx: newStorageTx(base), entries: map[string]*backend.Entry{}}
}

func (t *checkedTx) get(ctx context.Context, key string) (*backend.Entry, error) {
	if e, read := t.entries[key]; read {
		return e.Clone(), nil
	}
	e, err := t.storageTx.get(ctx, key)
	if err != nil {
		return nil, err
	}
	view := t.s.view(ctx)
	if view != nil && !sameValue(e, entryIn(view, key)) {
		return nil, errChanged(key)
	}
	t.entries[key] = e.Clone()
	if err := t.check(ctx); err != nil {
		delete(t.entries, key)
		return nil, err
	}
	return e, nil
}

// list leaves a listing that includes the transaction's own writes to the commit.
func (t *checkedTx) list(ctx context.Context, q backend.ListQuery) (*backend.ListResult, error) {
	r, err := t.storageTx.list(ctx, q)
	if err != nil || len(t.writes.latest) > 0 {
		return r, err
	}
	listing := []viewListing{{q: q, items: slices.Clone(r.Items)}}
	if view := t.s.view(ctx); view != nil {
		if err := checkListings(listing, view); err != nil {
			return nil, err
		}
	}
	t.lists = append(t.lists, listing...)
	if err := t.check(ctx); err != nil {
		return nil, err
	}
	return r, nil
}

// check returns a conflict unless all reads have been true at one instant.
func (t *checkedTx) check(ctx context.Context) error {
	count := len(t.entries) + len(t.lists)
	if count == 1 || (t.cursor != "" && t.feedIsQuiet(ctx)) {
		return nil
	}
	if count >= maxRechecked && t.cursor == "" {
		if first, err := t.s.changes(ctx, backend.ChangesQuery{}); err == nil {
			t.cursor = first.Cursor
		}
	}
	_, err := readRemote(ctx, t.s, "", func(ctx context.Context) (struct{}, error) { return struct{}{}, t.validate(ctx) })
	if err != nil {
		t.cursor = ""
	}
	return err
}

// feedIsQuiet advances the cursor, and reports whether the feed has named nothing that the transaction has read.
func (t *checkedTx) feedIsQuiet(ctx context.Context) bool {
	quiet := true
	for {
		r, err := t.s.changes(ctx, backend.ChangesQuery{Cursor: t.cursor})
		if err != nil {
			t.cursor = ""
			return false
		}
		t.cursor = r.Cursor
		quiet = quiet && !slices.ContainsFunc(r.Keys, t.dependsOn)
		if !r.More {
			return quiet
		}
	}
}

// dependsOn reports whether a change of a key may affect what the transaction has read.
func (t *checkedTx) dependsOn(key string) bool {
	_, read := t.entries[key]
	return read || slices.ContainsFunc(t.lists, func(l viewListing) bool { return strings.HasPrefix(key, l.q.Prefix) })
}

// validate commits a read-only transaction with the same reads.
func (t *checkedTx) validate(ctx context.Context) error {
	probe := newStorageTx(t.s.Begin(true).txBase)
	probe.reads, probe.listings = maps.Clone(t.entries), t.lists
	err := probe.tryCommit(ctx, nil)
	_ = probe.rollback(ctx) // There is something left only after an error, which takes precedence.
	return err
}
