package hosting

import (
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/chord-plugin/chord-plugin/backend"
)

// Commit applies all writes atomically. It fails with TxnConflict unless all reads and writes can take effect
// at a single instant. A transaction that has only read a snapshot, or a single key, always commits.
func (t *Tx) Commit(ctx context.Context) (err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if err := t.checkActive(""); err != nil {
		return err
	}
	t.done = true
	switch {
	case len(t.writes) > 0:
		err = t.commitWrites(ctx)
	case t.view != nil, t.tx == nil && len(t.reads) <= 1 && !t.expects:
		return canceled(ctx, "")
	default:
		_, err = readRemote(ctx, t.s, "", func(ctx context.Context) (struct{}, error) { return struct{}{}, t.commitInBackend(ctx, nil) })
	}
	_ = t.rollback(ctx) // There is something left only after an error, which takes precedence.
	return t.s.hostError("", err)
}

func (t *Tx) commitWrites(ctx context.Context) (err error) {
	u := update{ops: t.writesOf(maps.Keys(t.writes)), reads: slices.AppendSeq(t.remoteKeys, maps.Keys(t.reads)), prefixes: t.remotePrefixes}
	if t.view != nil {
		for key := range t.reads {
			if t.reads[key], err = t.view.Get(key); err != nil {
				return err
			}
		}
		for _, l := range t.listings {
			u.prefixes = append(u.prefixes, l.q.Prefix)
		}
		u.validate = t.validateIn
	}
	slices.Sort(u.reads)
	slices.Sort(u.prefixes)
	u.prefixes = slices.Compact(u.prefixes)
	u.send = func(ctx context.Context) error { return t.commitInBackend(ctx, u.ops) }
	return t.s.update(ctx, u)
}

// commitInBackend has the backend validate the reads and apply the writes: in one call if possible, and
// otherwise in an interactive transaction. It is the send function of an update.
func (t *Tx) commitInBackend(ctx context.Context, writes []backend.TxnOp) error {
	if t.spent {
		return backend.Errorf(backend.TxnConflict, "", "the commit was interrupted, and had no effect; begin a new transaction")
	}
	ctx, cancel := t.s.withTimeout(ctx)
	defer cancel()
	if t.tx == nil {
		for _, op := range writes {
			t.writes[op.Key], t.unsent[op.Key] = op, true
		}
		if ops, fits := t.oneShotOps(); fits {
			return t.commitOneShot(ctx, ops, writes)
		}
	}
	t.spent = t.tx != nil || len(t.reads) > 0
	tx, err := t.backendTx(ctx)
	if err != nil {
		return err
	}
	defer func() { t.tx = nil }()
	if err := t.flush(ctx, tx); err != nil {
		_ = t.rollback(ctx) // The earlier error takes precedence.
		return err
	}
	return t.translateError(ctx, "", tx.Commit(ctx))
}

// oneShotOps returns the transaction as one operation per key, and whether they fit a one-shot transaction.
func (t *Tx) oneShotOps() (ops []backend.TxnOp, fits bool) {
	if len(t.writes) > backend.MaxTxnOps || len(t.listings) > 0 {
		return nil, false
	}
	for _, e := range t.reads {
		if e != nil && e.ModifyIndex == 0 { // Only its value is known.
			return nil, false
		}
	}
	size := 0
	for _, key := range slices.Sorted(maps.Keys(t.writes)) {
		op := t.writes[key]
		if e, read := t.reads[key]; read {
			if e != nil {
				op.Index = e.ModifyIndex
			}
			if op.Verb == backend.VerbDelete {
				op.Verb = backend.VerbDeleteCAS
			} else {
				op.Verb = backend.VerbCAS
			}
		}
		ops, size = append(ops, op), size+len(op.Value)
	}
	for key, e := range t.reads {
		switch _, wrote := t.writes[key]; {
		case wrote:
		case e == nil:
			ops = append(ops, backend.TxnOp{Verb: backend.VerbCheckNotExists, Key: key})
		default:
			ops = append(ops, backend.TxnOp{Verb: backend.VerbCheckIndex, Key: key, Index: e.ModifyIndex})
		}
	}
	return ops, len(ops) <= backend.MaxTxnOps && size <= backend.MaxTxnSize
}

// commitOneShot runs the operations of oneShotOps, and reports a failed check as an interactive transaction
// would. It records the new modify indexes in writes, which are in the order of the first operations.
func (t *Tx) commitOneShot(ctx context.Context, ops, writes []backend.TxnOp) error {
	r, err := t.s.txn(ctx, ops)
	if err == nil {
		for _, result := range r.Results {
			if result.Op < len(writes) && result.Entry != nil {
				writes[result.Op].Index = result.Entry.ModifyIndex
				t.served.ServedEntry(ctx, result.Entry.Key, result.Entry)
			}
		}
	}
	var failed *backend.Error
	if !errors.As(err, &failed) || failed.Code != backend.Conflict {
		return err
	}
	// A former active server must learn that it is fenced off, because trying again would not help.
	if i := slices.IndexFunc(failed.Ops, func(op backend.OpError) bool { return op.Code == backend.Fenced }); i >= 0 {
		return backend.OpsError(failed.Ops[i:])
	}
	return errChanged(failed.Key)
}

// flush sends tx everything that only the host knows so far.
func (t *Tx) flush(ctx context.Context, tx backend.Tx) error {
	for key := range t.reads {
		if err := t.repeatRead(ctx, tx, key); err != nil {
			return err
		}
	}
	if err := t.repeatListings(ctx, tx); err != nil {
		return err
	}
	return t.flushWrites(ctx, tx)
}

// repeatRead hands the validation of a key over to tx, if the key is in t.reads.
func (t *Tx) repeatRead(ctx context.Context, tx backend.Tx, key string) error {
	was, read := t.reads[key]
	if !read {
		return nil
	}
	is, err := tx.Get(ctx, key)
	if err != nil {
		return t.translateError(ctx, key, err)
	}
	if err := checkUnchanged(key, was, is); err != nil {
		return err // The key stays in t.reads, so Commit fails too.
	}
	delete(t.reads, key)
	return nil
}

// checkUnchanged returns a conflict unless two reads of a key returned the same version.
func checkUnchanged(key string, was, is *backend.Entry) error {
	byIndex := was != nil && is != nil && was.ModifyIndex != 0
	if !sameValue(was, is) && !byIndex || byIndex && was.ModifyIndex != is.ModifyIndex {
		return errChanged(key)
	}
	return nil
}

func errChanged(key string) error {
	return backend.Errorf(backend.TxnConflict, key, "another write changed what the transaction read; begin a new transaction")
}
