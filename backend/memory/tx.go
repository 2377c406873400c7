package memory

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"maps"
	"slices"
	"sync"

	"github.com/chord-plugin/chord-plugin/backend"
)

// Begin starts an interactive transaction. Reads see the current state, and Commit validates that they
// still hold.
func (s *Store) Begin(ctx context.Context, opts backend.TxOptions) (backend.Tx, error) {
	if err := backend.CheckContext(ctx, ""); err != nil {
		return nil, err
	}
	s.mu.RLock()
	defer s.mu.RUnlock()
	if err := s.checkOpen(""); err != nil {
		return nil, err
	}
	return &tx{s: s, readOnly: opts.ReadOnly, reads: map[string]uint64{}, ops: map[string]backend.TxnOp{}, fences: map[string]backend.Fence{}}, nil
}

// A tx is an interactive transaction.
type tx struct {
	s        *Store
	readOnly bool

	mu   sync.Mutex
	done bool
	// reads holds the modify index of each key that was read, or 0 for a missing key.
	reads map[string]uint64
	lists []listRead
	// ops holds the latest operation on each key. size is their total size; see backend.TxWriteSize.
	ops  map[string]backend.TxnOp
	size int
	// fences holds, for each lock, the oldest fence of any operation that was overwritten.
	fences map[string]backend.Fence
	// pending holds the results of ops as this transaction sees them. It is copied on write once a listing
	// has used it.
	pending map[string]*backend.Entry
	listed  bool
}

// A listRead records a listing: its query, the transaction's writes at that point, and a digest of the
// result.
type listRead struct {
	query   backend.ListQuery
	pending map[string]*backend.Entry
	digest  [sha256.Size]byte
}

// digest hashes a listing, ignoring its Index.
func digest(res *backend.ListResult) (sum [sha256.Size]byte) {
	h := sha256.New()
	add := func(n uint64) { _, _ = h.Write(binary.BigEndian.AppendUint64(nil, n)) }
	for _, it := range res.Items {
		add(uint64(len(it.Name)))
		_, _ = h.Write([]byte(it.Name))
		add(indexOf(it.Entry))
	}
	if res.More {
		add(1)
	}
	h.Sum(sum[:0])
	return sum
}

// checkActive returns an error if the transaction or ctx has ended. The caller holds t.mu.
func (t *tx) checkActive(ctx context.Context, key string) error {
	if t.done {
		return backend.Errorf(backend.TxnDone, key, "the transaction was committed or rolled back; begin a new one")
	}
	return backend.CheckContext(ctx, key)
}

// Get returns the entry for key as the transaction sees it.
func (t *tx) Get(ctx context.Context, key string) (*backend.Entry, error) {
	if err := t.s.limits.CheckKey(key); err != nil {
		return nil, err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if err := t.checkActive(ctx, key); err != nil {
		return nil, err
	}
	t.s.mu.RLock()
	defer t.s.mu.RUnlock()
	if err := t.s.checkOpen(key); err != nil {
		return nil, err
	}
	if e, ok := t.pending[key]; ok {
		return e.Clone(), nil
	}
	e := t.s.entries[key]
	if was, ok := t.reads[key]; ok && was != indexOf(e) {
		return nil, errChanged(key)
	}
	t.reads[key] = indexOf(e)
	return e.Clone(), nil
}

// List returns the keys under a prefix as the transaction sees them.
func (t *tx) List(ctx context.Context, q backend.ListQuery) (*backend.ListResult, error) {
	if err := t.s.limits.CheckList(q); err != nil {
		return nil, err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if err := t.checkActive(ctx, ""); err != nil {
		return nil, err
	}
	t.s.mu.RLock()
	defer t.s.mu.RUnlock()
	if err := t.s.checkOpen(""); err != nil {
		return nil, err
	}
	t.listed = true
	res := t.s.list(q, t.pending)
	t.lists = append(t.lists, listRead{query: q, pending: t.pending, digest: digest(res)})
	return res, nil
}

// Put stores value at key when the transaction is committed.
func (t *tx) Put(ctx context.Context, key string, value []byte, opts backend.PutOptions) error {
	if err := t.s.limits.CheckTxPut(key, value, opts); err != nil {
		return err
	}
	value = bytes.Clone(value)
	op := backend.TxnOp{Verb: backend.VerbSet, Key: key, Value: value, Flags: opts.Flags, ExpiresAfter: opts.ExpiresAfter, Fence: opts.Fence}
	return t.write(ctx, op, &backend.Entry{Key: key, Value: value, Flags: opts.Flags, ExpiresAfter: opts.ExpiresAfter})
}

// Delete removes key when the transaction is committed.
func (t *tx) Delete(ctx context.Context, key string, opts backend.DeleteOptions) error {
	if err := t.s.limits.CheckTxDelete(key, opts); err != nil {
		return err
	}
	return t.write(ctx, backend.TxnOp{Verb: backend.VerbDelete, Key: key, Fence: opts.Fence}, nil)
}

// write buffers an operation, where e is the entry that it produces.
func (t *tx) write(ctx context.Context, op backend.TxnOp, e *backend.Entry) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if err := t.checkActive(ctx, op.Key); err != nil {
		return err
	}
	if t.readOnly {
		return backend.Errorf(backend.TxnReadOnly, op.Key, "the transaction was begun as read-only")
	}
	t.s.mu.RLock()
	err := t.s.checkOpen(op.Key)
	t.s.mu.RUnlock()
	if err != nil {
		return err
	}
	size := t.size + backend.TxWriteSize(op.Key, op.Value)
	if old, again := t.ops[op.Key]; again {
		size -= backend.TxWriteSize(op.Key, old.Value)
	}
	if err := backend.CheckTxSize(op.Key, size); err != nil {
		return err
	}
	if err := t.keepFence(t.ops[op.Key].Fence); err != nil {
		return err
	}
	t.size, t.ops[op.Key] = size, op
	if t.pending == nil || t.listed {
		pending := make(map[string]*backend.Entry, len(t.ops))
		maps.Copy(pending, t.pending)
		t.pending, t.listed = pending, false
	}
	t.pending[op.Key] = e
	return nil
}

// keepFence records the fence of an operation that is being overwritten, because the transaction still
// depends on it.
func (t *tx) keepFence(f backend.Fence) error {
	have, known := t.fences[f.Key]
	switch {
	case f == (backend.Fence{}) || known && have.Token <= f.Token:
		return nil
	case !known && len(t.fences) == backend.MaxFences:
		return backend.Errorf(backend.TooLarge, f.Key, "the transaction has fences of %d locks, which is the limit; use fewer locks for fencing", backend.MaxFences)
	}
	t.fences[f.Key] = f
	return nil
}

// Commit applies all writes atomically, unless something that was read has changed.
func (t *tx) Commit(ctx context.Context) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	err := t.checkActive(ctx, "")
	t.done = true
	if err != nil {
		return err
	}
	s := t.s
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.checkOpen(""); err != nil {
		return err
	}
	for key, index := range t.reads {
		if indexOf(s.entries[key]) != index {
			return errChanged(key)
		}
	}
	for _, l := range t.lists {
		if digest(s.list(l.query, l.pending)) != l.digest {
			return errChanged(l.query.Prefix)
		}
	}
	for _, f := range t.fences {
		if err := s.checkFence("", f); err != nil {
			return err
		}
	}
	ops := make([]backend.TxnOp, 0, len(t.ops))
	for _, key := range slices.Sorted(maps.Keys(t.ops)) {
		ops = append(ops, t.ops[key])
	}
	_, err = s.run(ops)
	if e, ok := err.(*backend.Error); ok {
		return &backend.Error{Code: e.Code, Key: e.Key, Message: e.Message}
	}
	return err
}

// errChanged returns the error for a key or prefix that changed after it was read.
func errChanged(key string) error {
	return backend.Errorf(backend.TxnConflict, key, "another transaction or write changed what this one read; begin a new transaction")
}

// Rollback ends the transaction and discards its writes.
func (t *tx) Rollback(ctx context.Context) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	err := t.checkActive(ctx, "")
	t.done = true
	return err
}
