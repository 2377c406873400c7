package backend

import (
	"context"
	"time"

	"github.com/chord-plugin/chord-plugin/internal/base/grace"
)

// Transact calls do with a transaction, and commits that if do returns nil. If another writer comes first, or the store
// is unavailable, Transact backs off and calls do again with a new transaction, until ctx ends. do should therefore have
// no effects outside the transaction. It must leave Commit and Rollback to Transact. Concurrent calls with the same store
// take turns if they change the same keys.
//
// If do returns an error, panics, or ignores a write that has failed, nothing is written. The reads of a transaction can
// contradict each other until it commits, so Transact first checks that they were all true at one instant. Only then
// does it pass the error or the panic on. Otherwise it calls do again.
//
// Transact never applies a transaction twice. If it cannot tell whether the commit has taken effect, it fails with
// UnknownOutcome. After any other error, nothing has changed. A commit that has begun may take up to a second longer than
// ctx, so that a cancellation does not leave its outcome unknown.
func Transact(ctx context.Context, store Transactional, opts TxOptions, do func(tx Tx) error) error {
	c := &contender{store: store}
	defer c.end()
	var setback error
	for {
		c.began = time.Now()
		again, err := transactOnce(ctx, c, opts, do)
		if !again {
			return err
		}
		// An attempt that the deadline has cut short says less than a conflict before it.
		if contextError(ctx) == nil || CodeOf(setback) != TxnConflict {
			setback = err
		}
		if !c.pause(ctx, err) {
			return gaveUpError(ctx, "", setback)
		}
	}
}

// transactOnce makes one attempt, and reports whether another is called for.
func transactOnce(ctx context.Context, c *contender, opts TxOptions, do func(Tx) error) (again bool, err error) {
	store := c.store
	inner, err := store.Begin(ctx, opts)
	if err != nil {
		return isTemporary(err), err
	}
	tx := newRecordedTx(inner, opts)
	defer rollBack(ctx, inner)

	returned := false
	defer func() {
		if returned {
			return
		}
		// A panic that is not recovered keeps its stack.
		err = tx.checkReads(ctx, store)
		if err != nil {
			_ = recover()
			again = isTemporary(err)
		}
	}()
	refusal := tx.refusal(do(tx))
	returned = true

	if refusal != nil {
		err = tx.checkReads(ctx, store)
		if err == nil {
			return false, refusal
		}
		return isTemporary(err), err
	}
	if !c.mayCommit(tx.changedKeys()) {
		return true, Errorf(TxnConflict, "", "other transactions on the same keys came first; try again")
	}
	err = tx.commit(ctx)
	return isTemporary(err), WithContextError(ctx, err)
}

// rollBack ends a transaction, even if ctx has ended. It has no effect after a commit. If the request is lost, the
// store discards the transaction once that has been idle for long.
func rollBack(ctx context.Context, tx Tx) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), grace.Write)
	defer cancel()
	_ = tx.Rollback(ctx)
}
