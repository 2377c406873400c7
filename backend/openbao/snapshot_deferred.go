package openbao

import (
	"context"
	"slices"
	"sync/atomic"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/hosting"
)

// This file lets a read-only transaction list names without fetching values. Most transactions that list
// read nothing else, but nothing tells them apart from those that go on to get the listed keys.
//
// The active server is the only writer, so there the transaction can wait. It prefetches when it reads
// something else under the prefix, or just before the server writes there. If the prefetch has the names
// that were listed, the transaction has seen nothing but that snapshot. Other names mean that a write has
// bypassed the active server, and gets under the prefix then fail.

// A deferredPrefetch is a listing of names whose values have not been fetched.
type deferredPrefetch struct {
	listing
	// more is set if the limit truncated the listing.
	more bool
	// stop ends the interception of writes.
	stop func()
}

// page answers q if the listing holds all of its result.
func (d *deferredPrefetch) page(q backend.ListQuery) (names []string, ok bool) {
	if q.Prefix != d.q.Prefix || q.After < d.q.After {
		return nil, false
	}
	from, found := slices.BinarySearch(d.names, q.After)
	if found && q.After != "" {
		from++
	}
	rest := d.names[from:]
	if q.Limit > 0 && len(rest) >= q.Limit {
		rest = rest[:q.Limit]
	} else if d.more {
		return nil, false
	}
	names = make([]string, len(rest))
	for i, name := range rest {
		names[i] = name[len(q.Prefix):]
	}
	return names, true
}

// listNamesOnly answers the transaction's first listing and defers its prefetch. It returns false if the
// prefetch cannot wait.
func (t *readOnly) listNamesOnly(ctx context.Context, q backend.ListQuery) (names []string, ok bool, err error) {
	if !t.canRecord() {
		return nil, false, nil
	}
	// A write does not wait for the listing itself, which may be long. It makes the listing start over.
	var listed, disturbed atomic.Bool
	stop, ok := t.s.InterceptWrites(q.Prefix, func(ctx context.Context) {
		if disturbed.Store(true); !listed.Load() {
			return
		}
		t.mu.Lock()
		defer t.mu.Unlock()
		if t.deferred != nil {
			_ = t.prefetchDeferred(ctx) // The write goes ahead. The transaction's next read tries again.
		}
	})
	if !ok {
		return nil, false, nil
	}
	r, err := t.s.Snapshot(ctx, q)
	listed.Store(true)
	if err != nil || disturbed.Load() {
		stop()
		return nil, false, err
	}
	l := listing{q, r.Names()}
	t.names = append(t.names, l)
	if len(l.names) > t.keysLeft {
		stop()
		t.mark(q.Prefix, l.names)
	} else {
		t.deferred = &deferredPrefetch{l, r.More, stop}
	}
	return hosting.Names(r, q.Prefix), true, nil
}

// prefetchDeferred runs the prefetch that was put off.
func (t *readOnly) prefetchDeferred(ctx context.Context) error {
	d := t.deferred
	known, err := t.prefetch(ctx, d.q.Prefix)
	if err != nil {
		return err
	}
	t.dropDeferred()
	if known == nil {
		t.mark(d.q.Prefix, d.names)
		return nil
	}
	if listed, _ := d.page(d.q); slices.Equal(known.page(d.q), listed) {
		t.names = nil // The prefetch replaces the listing, which was the only one.
	} else {
		t.overtaken = &d.q
	}
	return nil
}

// dropDeferred forgets the deferred prefetch, if there is one.
func (t *readOnly) dropDeferred() {
	if t.deferred != nil {
		t.deferred.stop()
		t.deferred = nil
	}
}
