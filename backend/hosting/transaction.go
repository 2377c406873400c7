package hosting

import (
	"bytes"
	"context"
	"iter"
	"maps"
	"slices"
	"sync"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/base/hostkeys"
	"github.com/chord-plugin/chord-plugin/internal/mirror"
)

// Txn applies operations atomically. Writes carry the fence as in Put.
//
// Txn always asks the storage, and can fail with UnknownOutcome. The deletion of a tree reaches the mirror of
// ReadLocally key by key. A host that reads locally should use Begin instead.
func (s *Store) Txn(ctx context.Context, ops []backend.TxnOp, unfenced bool) (*backend.TxnResult, error) {
	fence := s.writeFence(unfenced)
	fenced := slices.Clone(ops)
	var access mirror.Access
	for i, op := range ops {
		switch op.Verb {
		case backend.VerbGetTree:
			access.Prefixes = append(access.Prefixes, op.Key)
		case backend.VerbGet, backend.VerbGetOrEmpty, backend.VerbCheckIndex, backend.VerbCheckNotExists, backend.VerbCheckSession:
			access.Reads = append(access.Reads, op.Key)
		default:
			fenced[i].Fence = fence
			access.Writes = append(access.Writes, op.Key)
		}
	}
	defer s.writes.begin(ctx, access.Writes...)()
	reads := s.BeginReads()
	r, err := s.mirroredTxn(ctx, fenced, access)
	if err != nil {
		return nil, s.hostError("", err)
	}
	for _, result := range r.Results {
		if e := result.Entry; e != nil {
			reads.ServedEntry(ctx, e.Key, e)
		}
	}
	return r, nil
}

// mirroredTxn runs a one-shot transaction, and applies its writes to the mirror if there is one.
func (s *Store) mirroredTxn(ctx context.Context, ops []backend.TxnOp, a mirror.Access) (*backend.TxnResult, error) {
	m := s.mirror.Load()
	if m == nil {
		return s.txn(ctx, ops)
	}
	a.Writes, a.Reads = slices.Sorted(slices.Values(a.Writes)), slices.Sorted(slices.Values(a.Reads))
	w, err := m.Begin(ctx, a)
	if err != nil {
		return nil, backend.Errorf(backend.NoQuorum, "", "the transaction was not sent: %w", err)
	}
	r, err := s.txn(ctx, ops)
	if err != nil {
		w.End()
		return nil, err
	}
	var changes []mirror.Change
	for _, op := range ops {
		switch op.Verb {
		case backend.VerbSet, backend.VerbCAS, backend.VerbLock, backend.VerbUnlock:
			changes = append(changes, mirror.Set(op.Key, &backend.Entry{Value: op.Value, Flags: op.Flags}))
		case backend.VerbDelete, backend.VerbDeleteCAS:
			changes = append(changes, mirror.Set(op.Key, nil))
		}
	}
	if w.End(changes...); len(changes) < len(a.Writes) {
		ctx, cancel := s.withTimeout(context.WithoutCancel(ctx))
		defer cancel()
		m.CatchUp(ctx)
	}
	return r, nil
}

func (s *Store) txn(ctx context.Context, ops []backend.TxnOp) (*backend.TxnResult, error) {
	return withBackend(ctx, s, "", func(ctx context.Context, b backend.Backend) (*backend.TxnResult, error) {
		t, err := transactional(b)
		if err != nil {
			return nil, err
		}
		return t.Txn(ctx, ops)
	})
}

func transactional(b backend.Backend) (backend.Transactional, error) {
	t, ok := b.(backend.Transactional)
	if !ok {
		return nil, backend.Errorf(backend.Invalid, "", "the storage does not support transactions")
	}
	return t, nil
}

// maxLocalReads and maxLocalReadBytes bound the entries that a transaction keeps in the host. It makes further
// reads in the backend's transaction.
const (
	maxLocalReads     = 32
	maxLocalReadBytes = 1 << 20
)

// A Tx is an interactive transaction; see backend.Tx. Calls have a timeout, and writes carry the fence as in
// Put. A Tx is safe for concurrent use, but runs its calls one at a time.
//
// If the store reads locally, a transaction reads the snapshot that is current at its first read. Otherwise,
// each first read of a key is a plain Get, and only a transaction that lists or reads much begins a transaction
// in the backend. Either way, a small one commits as a one-shot transaction that checks what was read.
type Tx struct {
	s        *Store
	readOnly bool
	// served reports what the host gets. Any entry may be as old as the transaction.
	served Reads

	mu   sync.Mutex
	done bool
	// tx is the backend's transaction, or nil until one is needed.
	tx backend.Tx
	// spent is set once a commit has ended a tx that alone knew some of the reads, so that it cannot be repeated.
	spent bool
	// writes holds the latest write of each key, and unsent the keys whose latest write has not been sent
	// to tx. size is their total size; see backend.TxWriteSize.
	writes map[string]backend.TxnOp
	unsent map[string]bool
	size   int
	// reads holds the entries that were read outside tx and that Commit must validate, with nil for a missing
	// key. readBytes is the size of their values.
	reads     map[string]*backend.Entry
	readBytes int
	// expects is set if the caller made some of them.
	expects bool
	// view is the snapshot that the transaction reads, if any, once decided is set. listings are those that were
	// made there, and written is view with the writes before the last of them. unsent then holds the later ones.
	decided       bool
	view, written *mirror.View
	listings      []viewListing
	// remoteKeys and remotePrefixes are what tx has read and listed.
	remoteKeys, remotePrefixes []string
}

// Begin starts an interactive transaction.
func (s *Store) Begin(readOnly bool) *Tx {
	return &Tx{s: s, readOnly: readOnly, served: s.BeginReads(), writes: map[string]backend.TxnOp{}, unsent: map[string]bool{}, reads: map[string]*backend.Entry{}}
}

// backendTx returns the backend's transaction, starting it if necessary.
func (t *Tx) backendTx(ctx context.Context) (backend.Tx, error) {
	if t.tx != nil {
		return t.tx, nil
	}
	tx, err := withBackend(ctx, t.s, "", func(ctx context.Context, b backend.Backend) (backend.Tx, error) {
		can, err := transactional(b)
		if err != nil {
			return nil, err
		}
		return can.Begin(ctx, backend.TxOptions{ReadOnly: t.readOnly})
	})
	if err == nil {
		t.tx = tx
	}
	return t.tx, err
}

// checkActive returns an error if the transaction has ended.
func (t *Tx) checkActive(key string) error {
	if t.done {
		return backend.Errorf(backend.TxnDone, key, "the transaction was committed or rolled back; begin a new one")
	}
	return nil
}

// translateError converts the error of a call to the backend's transaction. That transaction is rolled back
// if its plugin dies or it stays idle for too long. The caller did not end it, and must not conclude that
// it was committed.
func (t *Tx) translateError(ctx context.Context, key string, err error) error {
	err = backend.WithContextError(ctx, err)
	switch code := backend.CodeOf(err); {
	case code == backend.Closed && t.s.restarts && t.s.closeCtx.Err() == nil:
		return backend.Errorf(backend.TxnConflict, key, "the storage plugin has died, and the transaction had no effect; begin a new one: %w", err)
	case code == backend.TxnDone:
		return backend.Errorf(backend.TxnConflict, key, "the storage rolled the transaction back, and it had no effect; begin a new one: %v", err) // Not wrapped, so that it does not match TxnDone.
	}
	return err
}

// Get returns the entry for key as the transaction sees it, or nil.
func (t *Tx) Get(ctx context.Context, key string) (*backend.Entry, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if err := t.checkActive(key); err != nil {
		return nil, err
	}
	if op, wrote := t.writes[key]; wrote {
		return entryOf(op).Clone(), nil
	}
	if t.hasView(ctx) {
		return t.getInView(ctx, key)
	}
	e, err := readRemote(ctx, t.s, key, func(ctx context.Context) (*backend.Entry, error) { return t.getRemote(ctx, key) })
	if err != nil {
		return nil, t.s.hostError(key, err)
	}
	t.served.ServedEntry(ctx, key, e)
	return e, nil
}

func (t *Tx) getRemote(ctx context.Context, key string) (*backend.Entry, error) {
	ctx, cancel := t.s.withTimeout(ctx)
	defer cancel()
	if e, read := t.reads[key]; read {
		return e.Clone(), ctx.Err()
	}
	if t.tx == nil && len(t.reads) < maxLocalReads && t.readBytes < maxLocalReadBytes && t.s.capabilities.Has(backend.CanTransact) {
		e, err := t.s.get(ctx, key)
		if err == nil {
			t.recordRead(key, e.Clone())
		}
		return e, err
	}
	tx, err := t.backendTx(ctx)
	if err != nil {
		return nil, err
	}
	if !t.readOnly {
		t.remoteKeys = append(t.remoteKeys, key)
	}
	e, err := tx.Get(ctx, key)
	return e, t.translateError(ctx, key, err)
}

// Expect makes Commit validate a read that the caller made before the transaction began: e is the entry of
// key, or nil if the key was missing. Call it before any other method, do not modify e afterwards, and do not
// Get the key.
func (t *Tx) Expect(key string, e *backend.Entry) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.decided, t.expects = true, true
	if len(key) <= t.s.limits.MaxKeySize { // A longer key never exists, and the backend refuses to check it.
		t.recordRead(key, e)
	}
}

func (t *Tx) recordRead(key string, e *backend.Entry) {
	t.reads[key] = e
	if e != nil {
		t.readBytes += len(e.Value)
	}
}

// List returns the result of q as the transaction sees it.
func (t *Tx) List(ctx context.Context, q backend.ListQuery) (*backend.ListResult, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if err := t.checkActive(q.Prefix); err != nil {
		return nil, err
	}
	if t.hasView(ctx) {
		return t.listInView(ctx, q)
	}
	r, err := readRemote(ctx, t.s, q.Prefix, func(ctx context.Context) (*backend.ListResult, error) { return t.listRemote(ctx, q) })
	if err != nil {
		return nil, t.s.hostError(q.Prefix, err)
	}
	t.served.servedItems(ctx, r.Items)
	return r, nil
}

func (t *Tx) listRemote(ctx context.Context, q backend.ListQuery) (*backend.ListResult, error) {
	ctx, cancel := t.s.withTimeout(ctx)
	defer cancel()
	tx, err := t.backendTx(ctx)
	if err != nil {
		return nil, err
	}
	if err := t.flushWrites(ctx, tx); err != nil {
		return nil, err
	}
	if !t.readOnly {
		t.remotePrefixes = append(t.remotePrefixes, q.Prefix)
	}
	r, err := tx.List(ctx, q)
	return hostkeys.Hide(r), t.translateError(ctx, q.Prefix, err)
}

// writesOf returns the latest writes of some keys, in the order of the keys.
func (t *Tx) writesOf(keys iter.Seq[string]) (ops []backend.TxnOp) {
	for _, key := range slices.Sorted(keys) {
		ops = append(ops, t.writes[key])
	}
	return ops
}

// flushWrites sends the buffered writes to the backend's transaction.
func (t *Tx) flushWrites(ctx context.Context, tx backend.Tx) error {
	for _, op := range t.writesOf(maps.Keys(t.unsent)) {
		if err := t.repeatRead(ctx, tx, op.Key); err != nil { // After the write, tx would return the new value.
			return err
		}
		if err := t.sendWrite(ctx, tx, op); err != nil {
			return err
		}
		delete(t.unsent, op.Key)
	}
	return nil
}

func (t *Tx) sendWrite(ctx context.Context, tx backend.Tx, op backend.TxnOp) error {
	if op.Verb == backend.VerbDelete {
		return t.translateError(ctx, op.Key, tx.Delete(ctx, op.Key, backend.DeleteOptions{Fence: op.Fence}))
	}
	return t.translateError(ctx, op.Key, tx.Put(ctx, op.Key, op.Value, backend.PutOptions{Fence: op.Fence}))
}

// Put stores value at key. It fails with TooLarge if the written keys and values would exceed
// backend.MaxTxSize bytes in total. The fence is checked at Commit.
func (t *Tx) Put(key string, value []byte, unfenced bool) error {
	opts := backend.PutOptions{Fence: t.s.writeFence(unfenced)}
	if err := t.s.limits.CheckTxPut(key, value, opts); err != nil {
		return t.s.hostError(key, err)
	}
	return t.write(backend.TxnOp{Verb: backend.VerbSet, Key: key, Value: bytes.Clone(value), Fence: opts.Fence})
}

// Delete removes key.
func (t *Tx) Delete(key string, unfenced bool) error {
	opts := backend.DeleteOptions{Fence: t.s.writeFence(unfenced)}
	if err := t.s.limits.CheckTxDelete(key, opts); err != nil {
		return t.s.hostError(key, err)
	}
	return t.write(backend.TxnOp{Verb: backend.VerbDelete, Key: key, Fence: opts.Fence})
}

func (t *Tx) write(op backend.TxnOp) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if err := t.checkActive(op.Key); err != nil {
		return err
	}
	if t.readOnly {
		return backend.Errorf(backend.TxnReadOnly, op.Key, "the transaction is read-only; begin a read-write transaction")
	}
	size := t.size + backend.TxWriteSize(op.Key, op.Value)
	if old, again := t.writes[op.Key]; again {
		size -= backend.TxWriteSize(op.Key, old.Value)
	}
	if err := backend.CheckTxSize(op.Key, size); err != nil {
		return err
	}
	t.writes[op.Key], t.unsent[op.Key], t.size = op, true, size
	return nil
}

// Rollback ends the transaction and discards its writes. It does so even if ctx has ended, because the
// transaction would otherwise stay open in the storage, which limits the number of open transactions.
func (t *Tx) Rollback(ctx context.Context) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if err := t.checkActive(""); err != nil {
		return err
	}
	t.done = true
	return t.rollback(ctx)
}

// rollback ends the backend's transaction, if there is one.
func (t *Tx) rollback(ctx context.Context) error {
	if t.tx == nil {
		return nil
	}
	ctx, cancel := t.s.withTimeout(context.WithoutCancel(ctx))
	defer cancel()
	switch err := t.tx.Rollback(ctx); backend.CodeOf(err) {
	case backend.Closed, backend.TxnDone: // The transaction ended with its plugin, or expired.
		return nil
	default:
		return backend.WithContextError(ctx, err)
	}
}
