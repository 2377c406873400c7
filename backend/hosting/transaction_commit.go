package hosting

import (
	"context"
	"errors"
	"maps"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/chord-plugin/chord-plugin/backend"
)

// maxConcurrentRereads is the number of keys that one commit reads again at the same time.
const maxConcurrentRereads = 64

// Commit applies all writes atomically. It fails with TxnConflict unless all reads and writes can take effect
// at a single instant. For a transaction that wrote nothing, that may be the instant of its last read.
func (t *Tx) Commit(ctx context.Context) error {
	ctx, cancel := t.s.withTimeout(ctx)
	defer cancel()
	t.mu.Lock()
	defer t.mu.Unlock()
	if err := t.checkActive(""); err != nil {
		return err
	}
	t.done = true
	if len(t.writes) == 0 {
		return t.commitReads(ctx)
	}
	defer t.s.writes.begin(ctx, slices.Collect(maps.Keys(t.writes))...)()
	return t.commitInBackend(ctx)
}

// commitReads commits a transaction that wrote nothing. A modify index never repeats, so a key that has the
// same one at two reads also had it in between. It is therefore enough to establish one instant, and then to
// read the existing keys again, in any order. That does not work for a missing key, which may have come and
// gone, so the backend has to check those.
func (t *Tx) commitReads(ctx context.Context) error {
	var existing []*backend.Entry
	for key, e := range t.reads {
		if e != nil {
			existing = append(existing, e)
			delete(t.reads, key)
		}
	}
	if _, missing := t.reads[t.lastRead]; t.tx == nil && (len(t.reads) == 0 || len(t.reads) == 1 && missing) {
		// The last read is the instant.
		existing = slices.DeleteFunc(existing, func(e *backend.Entry) bool { return e.Key == t.lastRead })
	} else if err := t.commitInBackend(ctx); err != nil {
		return err
	}
	if len(existing) == 0 {
		return ctx.Err()
	}
	rereads, ctx := errgroup.WithContext(ctx)
	rereads.SetLimit(maxConcurrentRereads)
	for _, was := range existing {
		rereads.Go(func() error {
			is, err := t.s.get(ctx, was.Key)
			if err != nil {
				return err
			}
			return checkUnchanged(was.Key, was, is)
		})
	}
	return rereads.Wait()
}

// commitInBackend has the backend validate the reads and apply the writes: in one call if possible, and
// otherwise in an interactive transaction.
func (t *Tx) commitInBackend(ctx context.Context) error {
	if t.tx == nil {
		if ops, fits := t.oneShotOps(); fits {
			return t.commitOneShot(ctx, ops)
		}
	}
	tx, err := t.backendTx(ctx)
	if err != nil {
		return err
	}
	if err := t.flush(ctx, tx); err != nil {
		_ = tx.Rollback(ctx) // The earlier error takes precedence.
		return err
	}
	return t.translateError(ctx, "", tx.Commit(ctx))
}

// oneShotOps returns the transaction as one operation per key, and whether they fit a one-shot transaction.
func (t *Tx) oneShotOps() (ops []backend.TxnOp, fits bool) {
	if len(t.writes) > backend.MaxTxnOps {
		return nil, false
	}
	size := 0
	for _, key := range slices.Sorted(maps.Keys(t.writes)) {
		op := t.writes[key]
		if e, read := t.reads[key]; read {
			op.Index = versionOf(e)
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
// would.
func (t *Tx) commitOneShot(ctx context.Context, ops []backend.TxnOp) error {
	_, err := t.s.txn(ctx, ops)
	var failed *backend.Error
	if !errors.As(err, &failed) || failed.Code != backend.Conflict {
		return t.s.hostError("", err)
	}
	// A former active server must learn that it is fenced off, because trying again would not help.
	if i := slices.IndexFunc(failed.Ops, func(op backend.OpError) bool { return op.Code == backend.Fenced }); i >= 0 {
		return t.s.hostError("", backend.OpsError(failed.Ops[i:]))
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
	if versionOf(was) != versionOf(is) {
		return errChanged(key)
	}
	return nil
}

func errChanged(key string) error {
	return backend.Errorf(backend.TxnConflict, key, "another write changed what the transaction read; begin a new transaction")
}
