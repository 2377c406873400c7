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

// maxSnapshot is the most keys that a read-only transaction takes along with its
// listings, and maxSnapshotBytes the most bytes that they and their values have.
const (
	maxSnapshot      = 4096
	maxSnapshotBytes = backend.MaxTxnSize
)

// A readOnly is a transaction whose reads are of one instant, as OpenBao expects: what
// it has listed it can get, whoever deletes it meanwhile. The backend keeps no old
// values, so the first listing under a prefix takes along all that is under it, which
// is one instant's. Above maxSnapshot keys, or maxSnapshotBytes, it does not: then only
// the names are; see window.
//
// Commit looks whether everything that was read, if it was more than one thing, is
// still as it was read, and so of one instant. It can not say that of more than
// backend.MaxTxReads reads. A transaction may read more, in the same memory, and ends with
// Rollback then, as those of OpenBao that walk through trees do.
type readOnly struct {
	s *hosting.Store

	mu   sync.Mutex
	done bool
	// taken are the prefixes under which everything is known.
	taken []taken
	// room is how many more keys may be taken, and bytes how many they may have.
	room, bytes int
	// seen are the entries that were read one by one, nil for a missing one.
	seen map[string]*backend.Entry
	// names are the listings of which only the names are known.
	names []listing
	// forgot: there were more reads than Commit can judge.
	forgot bool

	// trees, window and reach are for walks through large trees.
	trees  []tree
	window window
	reach  int
}

// taken is what lies under a prefix, sorted. It is shared and not changed.
type taken struct {
	prefix string
	items  []backend.ListItem
}

// at returns the position of the first key that is not before key.
func (t *taken) at(key string) (i int, found bool) {
	return slices.BinarySearchFunc(t.items, key, func(it backend.ListItem, key string) int { return strings.Compare(it.Name, key) })
}

// A listing is a question with its answer.
type listing struct {
	q     backend.ListQuery
	names []string
}

// start returns an error if the transaction is over.
func (t *readOnly) start(ctx context.Context) error {
	if t.done {
		return physical.ErrTransactionAlreadyCommitted
	}
	return ctx.Err()
}

// known returns what was taken with a prefix of prefix, the first, or nil.
func (t *readOnly) known(prefix string) *taken {
	for i := range t.taken {
		if strings.HasPrefix(prefix, t.taken[i].prefix) {
			return &t.taken[i]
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
	t.s.ServedEntry(ctx, key, e)
	return entry(e.Clone()), nil
}

func (t *readOnly) get(ctx context.Context, key string) (*backend.Entry, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if err := t.start(ctx); err != nil {
		return nil, err
	}
	if known := t.known(key); known != nil {
		i, found := known.at(key)
		if !found {
			return nil, nil
		}
		return known.items[i].Entry, nil
	}
	e, ok := t.seen[key]
	if !ok {
		var err error
		if e, err = t.s.Get(ctx, key); err != nil {
			return nil, err
		}
		if t.remembers() {
			t.seen[key] = e
		}
	}
	return e, nil
}

func (t *readOnly) List(ctx context.Context, prefix string) ([]string, error) {
	return t.ListPage(ctx, prefix, "", 0)
}

func (t *readOnly) ListPage(ctx context.Context, prefix, after string, limit int) ([]string, error) {
	names, err := t.listPage(ctx, prefix, after, limit)
	t.s.ServedNames(ctx, prefix, names)
	return names, err
}

func (t *readOnly) listPage(ctx context.Context, prefix, after string, limit int) ([]string, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if err := t.start(ctx); err != nil {
		return nil, err
	}
	q := hosting.Query(prefix, after, limit)
	if known := t.known(prefix); known != nil {
		return known.page(q), nil
	}
	seen, err := t.look(ctx, prefix)
	if err != nil {
		return nil, err
	}
	if seen != nil {
		names := seen.page(q)
		if t.remembers() {
			l := listing{q, make([]string, len(names))}
			for i := range names {
				l.names[i] = prefix + names[i]
			}
			t.names = append(t.names, l)
		}
		return names, nil
	}
	if in := t.tree(prefix); (in == nil || in.prefix != prefix) && t.remembers() { // else it is known to be too large
		if known, err := t.take(ctx, prefix); known != nil || err != nil {
			return known.page(q), err
		}
	}
	r, err := t.s.Snapshot(ctx, q)
	if err != nil {
		return nil, err
	}
	t.mark(prefix, r.Names())
	if t.remembers() {
		t.names = append(t.names, listing{q, r.Names()})
	}
	return hosting.Names(r, prefix), nil
}

// take takes all that is under prefix, if there is room for it, and else returns nil. It
// asks for a few entries first: how large they are says how many it may ask for.
func (t *readOnly) take(ctx context.Context, prefix string) (*taken, error) {
	for limit := hosting.FirstPage; ; {
		r, err := t.s.Snapshot(ctx, backend.ListQuery{Prefix: prefix, Values: true, Limit: limit})
		if err != nil {
			return nil, err
		}
		size := r.Size()
		if len(r.Items) > t.room || size > t.bytes || r.More && limit == maxSnapshot {
			return nil, nil
		}
		if !r.More {
			t.taken = append(t.taken, taken{prefix, r.Items})
			t.room, t.bytes = t.room-len(r.Items), t.bytes-size
			return &t.taken[len(t.taken)-1], nil
		}
		// Smaller ones may follow; this does not creep up to them.
		limit = min(maxSnapshot, max(limit*3/2, r.Fitting(maxSnapshotBytes, maxSnapshot)))
	}
}

// reads counts what was asked of the backend.
func (t *readOnly) reads() int { return len(t.taken) + len(t.seen) + len(t.names) }

// remembers reports whether one more read is to be remembered for Commit. If there are
// too many, all that were are forgotten.
func (t *readOnly) remembers() bool {
	if !t.forgot && t.reads() == backend.MaxTxReads {
		t.forgot, t.names = true, nil
		clear(t.seen)
	}
	return !t.forgot
}

// page answers a listing of what was taken.
func (t *taken) page(q backend.ListQuery) []string {
	names := []string{}
	if t == nil {
		return nil
	}
	from, _ := t.at(q.Prefix)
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

func (t *readOnly) Rollback(ctx context.Context) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	err := t.start(ctx)
	t.done = true
	return err
}

func (t *readOnly) Commit(ctx context.Context) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	err := t.start(ctx)
	t.done = true
	if err == nil && t.forgot {
		err = backend.Errorf(backend.TooLarge, "", "the transaction has read more than %d times, too often to say that all was so at one instant; end it with Rollback, or read less in it", backend.MaxTxReads)
	}
	if err != nil || t.reads() <= 1 {
		return err
	}
	tx := t.s.Begin(true)
	if err := t.compare(ctx, tx); err != nil {
		_ = tx.Rollback(ctx) // the first error counts
		return txError(err)
	}
	return txError(tx.Commit(ctx))
}

// compare reads again in tx what was read, and fails unless it is the same.
func (t *readOnly) compare(ctx context.Context, tx *hosting.Tx) error {
	for _, was := range t.taken {
		is, err := tx.List(ctx, backend.ListQuery{Prefix: was.prefix, Values: true, Limit: len(was.items) + 1})
		if err != nil {
			return err
		}
		if !slices.EqualFunc(was.items, is.Items, func(a, b backend.ListItem) bool { return same(a.Entry, b.Entry) }) {
			return changed(was.prefix)
		}
	}
	for key, was := range t.seen {
		is, err := tx.Get(ctx, key)
		if err != nil {
			return err
		}
		if !same(was, is) {
			return changed(key)
		}
	}
	for _, l := range t.names {
		r, err := tx.List(ctx, l.q)
		if err != nil {
			return err
		}
		if !slices.Equal(r.Names(), l.names) {
			return changed(l.q.Prefix)
		}
	}
	return nil
}

// same reports whether two entries are one version of a key; nil is a missing one.
func same(a, b *backend.Entry) bool {
	if a == nil || b == nil {
		return a == b
	}
	return a.Key == b.Key && a.ModifyIndex == b.ModifyIndex
}

func changed(what string) error {
	return backend.Errorf(backend.TxnConflict, what, "somebody changed what the transaction read; begin it anew")
}
