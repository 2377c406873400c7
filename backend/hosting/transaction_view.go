package hosting

import (
	"bytes"
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/base/hostkeys"
	"github.com/chord-plugin/chord-plugin/internal/mirror"
)

// A viewListing is a listing that a transaction has made in its view.
type viewListing struct {
	// writes are those that the transaction has made since its previous listing.
	writes []backend.TxnOp
	q      backend.ListQuery
	items  []backend.ListItem
}

// hasView reports whether the transaction reads a snapshot of the mirror. Its first read decides that.
func (t *Tx) hasView(ctx context.Context) bool {
	if !t.decided {
		t.decided, t.view = true, t.s.view(ctx)
		if m := t.s.mirror.Load(); t.view == nil && t.readOnly && m != nil && !t.s.deposed() && t.s.closeCtx.Err() == nil {
			ctx, cancel := t.s.withTimeout(ctx)
			defer cancel()
			t.view = m.Snapshot(ctx, catchUpTimeout)
		}
		t.written = t.view
	}
	return t.view != nil
}

func (t *Tx) getInView(ctx context.Context, key string) (*backend.Entry, error) {
	if err := cmp.Or(t.s.limits.CheckKey(key), canceled(ctx, key)); err != nil {
		return nil, t.s.hostError(key, err)
	}
	e, err := t.view.Get(key)
	if err != nil {
		return nil, err
	}
	if !t.readOnly {
		t.reads[key] = nil // Commit looks the entry up again, if it is needed.
	}
	t.served.ServedEntry(ctx, key, e)
	return e, nil
}

func (t *Tx) listInView(ctx context.Context, q backend.ListQuery) (*backend.ListResult, error) {
	if err := cmp.Or(t.s.limits.CheckList(q), canceled(ctx, q.Prefix)); err != nil {
		return nil, t.s.hostError(q.Prefix, err)
	}
	l := viewListing{writes: t.writesOf(maps.Keys(t.unsent)), q: q}
	written, r, err := l.runIn(t.written)
	if err != nil {
		return nil, err
	}
	if !t.readOnly {
		l.items = slices.Clone(r.Items)
		for i := range l.items {
			l.items[i].Entry = l.items[i].Entry.Clone()
		}
		t.written, t.listings, t.unsent = written, append(t.listings, l), map[string]bool{}
	}
	t.served.servedItems(ctx, r.Items)
	return r, nil
}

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

// validateIn checks the reads and listings against the holder's current view, which rules out a conflict with
// its own writes. The storage then checks the reads for foreign writes, as far as that takes no further call.
func (t *Tx) validateIn(view *mirror.View) error {
	for key, was := range t.reads {
		is, err := view.Get(key)
		switch {
		case err != nil:
			return err
		case !sameValue(was, is):
			return errChanged(key)
		case is != nil && is.ModifyIndex == 0:
			delete(t.reads, key)
		default:
			t.reads[key] = is
		}
	}
	for i := 0; i < len(t.listings) && view != t.view; i++ {
		next, r, err := t.listings[i].runIn(view)
		if err == nil {
			err = t.listings[i].check(r)
		}
		if view = next; err != nil {
			return err
		}
	}
	t.listings = nil
	if _, fits := t.oneShotOps(); !fits {
		clear(t.reads)
	}
	return nil
}

// repeatListings hands the validation of the listings over to tx.
func (t *Tx) repeatListings(ctx context.Context, tx backend.Tx) error {
	for _, l := range t.listings {
		for _, op := range l.writes {
			op.Fence = t.writes[op.Key].Fence
			if err := t.sendWrite(ctx, tx, op); err != nil {
				return err
			}
		}
		r, err := tx.List(ctx, l.q)
		if err != nil {
			return t.translateError(ctx, l.q.Prefix, err)
		}
		if err := l.check(hostkeys.Hide(r)); err != nil {
			return err
		}
	}
	return nil
}
