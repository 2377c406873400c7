package openbao

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/openbao/openbao/sdk/v2/physical"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/hosting"
)

// maxSnapshot and maxSnapshotBytes bound the number of keys, and the bytes of keys and values, that a
// read-only transaction prefetches with its listings.
const (
	maxSnapshot      = 4096
	maxSnapshotBytes = backend.MaxTxnSize
)

// A readOnly is a transaction with the snapshot reads that OpenBao expects: it can get every key that it
// has listed, even if the key has since been deleted. The backend keeps no old versions, so the first
// listing under a prefix prefetches everything under it as one snapshot. Beyond maxSnapshot keys or
// maxSnapshotBytes, only the names are a snapshot; see window. At the active server, the first listing puts
// off the prefetch until it is needed; see deferredPrefetch.
//
// If the transaction made more than one read, or used a cached entry, Commit validates that all results are
// unchanged and therefore belong to one instant. It can validate at most backend.MaxTxReads reads. A
// transaction may read more without using more memory, but must then end with Rollback, as OpenBao's tree
// walks do.
type readOnly struct {
	s *hosting.Store
	// served reports what OpenBao gets. Any entry or name may be as old as the transaction.
	served hosting.Reads

	mu   sync.Mutex
	done bool
	// subtrees are the prefixes that were prefetched completely.
	subtrees []subtree
	// keysLeft and bytesLeft are the remaining budget for prefetching.
	keysLeft, bytesLeft int
	// seen holds the entries that were read individually, with nil for a missing key.
	seen map[string]*backend.Entry
	// usedCache is set if one of them came from hosting.Store.Cached.
	usedCache bool
	// names holds the listings for which only the names are known.
	names []listing
	// overflowed is set once there were more reads than Commit can validate.
	overflowed bool
	// deferred is the prefetch that the first listing has put off, or nil.
	deferred *deferredPrefetch
	// overtaken is the first listing's query if its result had changed by the time of that prefetch.
	overtaken *backend.ListQuery

	// trees, window and reach are the read-ahead state for walks through large trees.
	trees  []tree
	window window
	reach  int
}

// subtree holds the sorted items under a prefix. The items are shared and must not be modified.
type subtree struct {
	prefix string
	items  []backend.ListItem
}

// search returns the position of the first key that is not less than key.
func (t *subtree) search(key string) (i int, found bool) {
	return slices.BinarySearchFunc(t.items, key, func(it backend.ListItem, key string) int { return strings.Compare(it.Name, key) })
}

// A listing is a query with its result.
type listing struct {
	q     backend.ListQuery
	names []string
}

// checkActive returns an error if the transaction or ctx has ended.
func (t *readOnly) checkActive(ctx context.Context) error {
	if t.done {
		return physical.ErrTransactionAlreadyCommitted
	}
	return ctx.Err()
}

// findSubtree returns the first prefetched subtree that contains prefix, or nil.
func (t *readOnly) findSubtree(prefix string) *subtree {
	for i := range t.subtrees {
		if strings.HasPrefix(prefix, t.subtrees[i].prefix) {
			return &t.subtrees[i]
		}
	}
	return nil
}

// Get may answer from what the transaction read long before, so it tells the store which
// version OpenBao gets now.
func (t *readOnly) Get(ctx context.Context, key string) (*physical.Entry, error) {
	e, err := t.get(ctx, key)
	if err != nil {
		return nil, err
	}
	t.served.ServedEntry(ctx, key, e)
	return physicalEntry(e.Clone()), nil
}

func (t *readOnly) get(ctx context.Context, key string) (*backend.Entry, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if err := t.checkActive(ctx); err != nil {
		return nil, err
	}
	if t.deferred != nil && strings.HasPrefix(key, t.deferred.q.Prefix) {
		if err := t.prefetchDeferred(ctx); err != nil {
			return nil, err
		}
	}
	if t.overtaken != nil && strings.HasPrefix(key, t.overtaken.Prefix) {
		return nil, txError(errChanged(t.overtaken.Prefix))
	}
	if known := t.findSubtree(key); known != nil {
		i, found := known.search(key)
		if !found {
			return nil, nil
		}
		return known.items[i].Entry, nil
	}
	if e, ok := t.seen[key]; ok {
		return e, nil
	}
	e, cached := t.s.Cached(key)
	if !cached {
		var err error
		if e, err = t.s.Get(ctx, key); err != nil {
			return nil, err
		}
	}
	t.usedCache = t.usedCache || cached
	if t.canRecord() {
		t.seen[key] = e
	}
	return e, nil
}

func (t *readOnly) List(ctx context.Context, prefix string) ([]string, error) {
	return t.ListPage(ctx, prefix, "", 0)
}

func (t *readOnly) ListPage(ctx context.Context, prefix, after string, limit int) ([]string, error) {
	names, err := t.listPage(ctx, prefix, after, limit)
	t.served.ServedNames(ctx, prefix, names)
	return names, t.s.IgnoreLongKey(prefix, err)
}

func (t *readOnly) listPage(ctx context.Context, prefix, after string, limit int) ([]string, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if err := t.checkActive(ctx); err != nil {
		return nil, err
	}
	q := hosting.Query(prefix, after, limit)
	if t.deferred != nil {
		if names, ok := t.deferred.page(q); ok {
			return names, nil
		}
		if err := t.prefetchDeferred(ctx); err != nil {
			return nil, err
		}
	}
	if !t.overflowed && len(t.subtrees)+len(t.names) == 0 {
		if names, ok, err := t.listNamesOnly(ctx, q); ok || err != nil {
			return names, err
		}
	}
	if known := t.findSubtree(prefix); known != nil {
		return known.page(q), nil
	}
	seen, err := t.windowFor(ctx, prefix)
	if err != nil {
		return nil, err
	}
	if seen != nil {
		names := seen.page(q)
		if t.canRecord() {
			l := listing{q, make([]string, len(names))}
			for i := range names {
				l.names[i] = prefix + names[i]
			}
			t.names = append(t.names, l)
		}
		return names, nil
	}
	if in := t.tree(prefix); (in == nil || in.prefix != prefix) && t.canRecord() { // A prefix in trees is known to be too large.
		if known, err := t.prefetch(ctx, prefix); known != nil || err != nil {
			return known.page(q), err
		}
	}
	r, err := t.s.Snapshot(ctx, q)
	if err != nil {
		return nil, err
	}
	t.mark(prefix, r.Names())
	if t.canRecord() {
		t.names = append(t.names, listing{q, r.Names()})
	}
	return hosting.Names(r, prefix), nil
}

// prefetch reads everything under prefix, or returns nil if that exceeds the budget. It starts with a small
// page, and uses the size of those entries to choose the next limit.
func (t *readOnly) prefetch(ctx context.Context, prefix string) (*subtree, error) {
	for limit := hosting.FirstPage; ; {
		r, err := t.s.Snapshot(ctx, backend.ListQuery{Prefix: prefix, Values: true, Limit: limit})
		if err != nil {
			return nil, err
		}
		size := r.Size()
		if len(r.Items) > t.keysLeft || size > t.bytesLeft || r.More && limit == maxSnapshot {
			return nil, nil
		}
		if !r.More {
			t.subtrees = append(t.subtrees, subtree{prefix, r.Items})
			t.keysLeft, t.bytesLeft = t.keysLeft-len(r.Items), t.bytesLeft-size
			return &t.subtrees[len(t.subtrees)-1], nil
		}
		// Smaller entries may follow, so grow by at least half rather than in tiny steps.
		limit = min(maxSnapshot, max(limit*3/2, r.EstimateCount(maxSnapshotBytes, maxSnapshot)))
	}
}

// reads returns the number of recorded reads.
func (t *readOnly) reads() int { return len(t.subtrees) + len(t.seen) + len(t.names) }

// canRecord reports whether another read can be recorded for Commit. At the limit, it discards the recorded
// gets and listings.
func (t *readOnly) canRecord() bool {
	if !t.overflowed && t.reads() == backend.MaxTxReads {
		t.overflowed, t.names = true, nil
		clear(t.seen)
	}
	return !t.overflowed
}

// page answers a listing from the subtree.
func (t *subtree) page(q backend.ListQuery) []string {
	names := []string{}
	if t == nil {
		return nil
	}
	from, _ := t.search(q.Prefix)
	for _, it := range t.items[from:] {
		if !strings.HasPrefix(it.Name, q.Prefix) || q.Limit > 0 && len(names) == q.Limit {
			break
		}
		full, _ := q.Fold(it.Name)
		name := full[len(q.Prefix):]
		if q.After != "" && full <= q.After || len(names) > 0 && names[len(names)-1] == name {
			continue
		}
		names = append(names, name)
	}
	return names
}

func (t *readOnly) Put(_ context.Context, e *physical.Entry) error { return t.refuse(e.Key) }

func (t *readOnly) Delete(_ context.Context, key string) error { return t.refuse(key) }

func (t *readOnly) refuse(key string) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.done {
		return physical.ErrTransactionAlreadyCommitted
	}
	return fmt.Errorf("key %q: %w", key, physical.ErrTransactionReadOnly)
}

// end ends the transaction, and returns an error if it or ctx had already ended.
func (t *readOnly) end(ctx context.Context) error {
	err := t.checkActive(ctx)
	t.done = true
	t.dropDeferred()
	return err
}

func (t *readOnly) Rollback(ctx context.Context) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.end(ctx)
}

func (t *readOnly) Commit(ctx context.Context) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	err := t.end(ctx)
	if err == nil && t.overflowed {
		err = backend.Errorf(backend.TooLarge, "", "the transaction has read more than %d times, too many to validate; end it with Rollback, or read less in it", backend.MaxTxReads)
	}
	if err != nil || t.reads() <= 1 && !t.usedCache {
		return err
	}
	tx := t.s.Begin(true)
	if err := t.validate(ctx, tx); err != nil {
		_ = tx.Rollback(ctx) // The earlier error takes precedence.
		return txError(err)
	}
	return txError(tx.Commit(ctx))
}

// validate repeats the recorded listings in tx and fails if any result has changed. It leaves the gets to
// the commit of tx, which checks them concurrently.
func (t *readOnly) validate(ctx context.Context, tx *hosting.Tx) error {
	for key, was := range t.seen {
		tx.Expect(key, was)
	}
	for _, was := range t.subtrees {
		is, err := tx.List(ctx, backend.ListQuery{Prefix: was.prefix, Values: true, Limit: len(was.items) + 1})
		if err != nil {
			return err
		}
		if !slices.EqualFunc(was.items, is.Items, sameVersion) {
			return errChanged(was.prefix)
		}
	}
	for _, l := range t.names {
		r, err := tx.List(ctx, l.q)
		if err != nil {
			return err
		}
		if !slices.Equal(r.Names(), l.names) {
			return errChanged(l.q.Prefix)
		}
	}
	return nil
}

// sameVersion reports whether two items of listings with values are the same version of a key.
func sameVersion(a, b backend.ListItem) bool {
	return a.Name == b.Name && a.Entry.ModifyIndex == b.Entry.ModifyIndex
}

func errChanged(what string) error {
	return backend.Errorf(backend.TxnConflict, what, "another write changed what the transaction read; begin a new transaction")
}
