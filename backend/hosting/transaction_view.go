package hosting

import (
	"bytes"
	"cmp"
	"context"
	"slices"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/host/mirror"
)

// A viewTx is the source of a transaction that reads a snapshot of the mirror. It holds nothing in the backend, so
// it has no states.
type viewTx struct {
	txBase
	// view is the snapshot, and written is view with the writes before the last listing.
	view, written *mirror.View
	// keys and listings are what the commit must validate. A read-only transaction records neither.
	keys     map[string]bool
	listings []viewListing
}

// A viewListing is a listing that a transaction has made in its view.
type viewListing struct {
	// writes are those that the transaction has made since its previous listing.
	writes []backend.TxnOp
	q      backend.ListQuery
	items  []backend.ListItem
}

func newViewTx(base txBase, view *mirror.View) *viewTx {
	return &viewTx{txBase: base, view: view, written: view, keys: map[string]bool{}}
}

// viewForTx returns the snapshot for a transaction that first reads a key or prefix, or nil if it must read from
// the storage.
func (s *Store) viewForTx(ctx context.Context, key string, readOnly bool) *mirror.View {
	view := s.latestView(ctx, readOnly)
	if view == nil || !s.distrustsView(key) {
		return view
	}
	if !s.catchUp(ctx) {
		return nil
	}
	return s.latestView(ctx, readOnly)
}

// latestView returns the view that the host reads. A read-only transaction can have one even if the host has none.
func (s *Store) latestView(ctx context.Context, readOnly bool) *mirror.View {
	if view := s.view(ctx); view != nil {
		return view
	}
	m := s.mirror.Load()
	if m == nil || !readOnly || s.deposed() || s.closeCtx.Err() != nil {
		return nil
	}
	ctx, cancel := s.withTimeout(ctx)
	defer cancel()
	return m.Snapshot(ctx, catchUpTimeout)
}

func (t *viewTx) get(ctx context.Context, key string) (*backend.Entry, error) {
	if err := cmp.Or(t.s.limits.CheckKey(key), canceled(ctx, key)); err != nil {
		return nil, err
	}
	e, err := t.view.Get(key)
	if err == nil && e == nil && t.s.distrustsView(key) {
		err = t.s.confirmMissing(ctx, key)
	}
	if err != nil {
		return nil, err
	}
	if !t.readOnly {
		t.keys[key] = true
	}
	return e, nil
}

func (t *viewTx) list(ctx context.Context, q backend.ListQuery) (*backend.ListResult, error) {
	if err := cmp.Or(t.s.limits.CheckList(q), canceled(ctx, q.Prefix)); err != nil {
		return nil, err
	}
	l := viewListing{writes: t.writes.pending(), q: q}
	written, r, err := l.runIn(t.written)
	if err != nil {
		return nil, err
	}
	if t.readOnly {
		return r, nil
	}
	l.items = slices.Clone(r.Items)
	for i := range l.items {
		l.items[i].Entry = l.items[i].Entry.Clone()
	}
	t.written, t.listings = written, append(t.listings, l)
	clear(t.writes.unsent)
	return r, nil
}

// commit hands the reads and writes over to a storageTx. Reads alone need no validation.
func (t *viewTx) commit(ctx context.Context) error {
	if len(t.writes.latest) == 0 {
		return canceled(ctx, "")
	}
	remote := newStorageTx(t.txBase)
	remote.listings = t.listings
	for key := range t.keys {
		e, err := t.view.Get(key)
		if err != nil {
			return err
		}
		remote.reads[key] = e
	}
	return remote.commitWrites(ctx, func(current *mirror.View) error { return remote.validateIn(current, t.view) })
}

func (t *viewTx) rollback(context.Context) error { return nil }

// runIn applies the writes to a view, and lists the result.
func (l *viewListing) runIn(view *mirror.View) (*mirror.View, *backend.ListResult, error) {
	view = view.With(changesOf(l.writes)...)
	r, err := view.List(l.q)
	return view, r, err
}

// check returns a conflict unless r is what the transaction has seen.
func (l *viewListing) check(r *backend.ListResult) error {
	if !slices.EqualFunc(l.items, r.Items, func(a, b backend.ListItem) bool { return a.Name == b.Name && sameValue(a.Entry, b.Entry) }) {
		return errChanged(l.q.Prefix)
	}
	return nil
}

func sameValue(a, b *backend.Entry) bool {
	return (a == nil) == (b == nil) && (a == nil || bytes.Equal(a.Value, b.Value))
}

// checkListings repeats a transaction's listings in a newer view, and returns a conflict if a result differs.
func checkListings(listings []viewListing, view *mirror.View) error {
	for _, l := range listings {
		next, r, err := l.runIn(view)
		if err != nil {
			return err
		}
		if err := l.check(r); err != nil {
			return err
		}
		view = next
	}
	return nil
}
