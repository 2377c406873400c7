package backend

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"sync"

	"github.com/chord-plugin/chord-plugin/internal/base/grace"
)

// A recordedTx is the transaction that Transact gives to its function. It records the reads, so that they can be checked
// without committing the writes.
type recordedTx struct {
	inner    Tx
	readOnly bool

	// mu is held throughout each call, so that a read is recorded with exactly the writes that it has seen.
	mu      sync.Mutex
	written map[string]bool
	// got lists the keys of Get in a transaction that can write.
	got []string
	// readCount counts all reads. reads stays empty in a read-only transaction, which may read without limit.
	readCount int
	reads     []readCheck
	// failure is the first error that another attempt may not meet. The function may have ignored or replaced it.
	failure error
	// objection is the first error after which a commit would not do what the function has asked for.
	objection error
}

// A readCheck repeats a read in another transaction. It fails with TxnConflict if the result differs.
type readCheck func(ctx context.Context, tx Tx) error

func newRecordedTx(inner Tx, opts TxOptions) *recordedTx {
	return &recordedTx{inner: inner, readOnly: opts.ReadOnly, written: map[string]bool{}}
}

func (t *recordedTx) Get(ctx context.Context, key string) (*Entry, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	e, err := t.inner.Get(ctx, key)
	if err != nil {
		return nil, t.noteFailure(ctx, err)
	}
	if !t.written[key] {
		t.noteRead(checkOfGet(key, e))
		if !t.readOnly {
			t.got = append(t.got, key)
		}
	}
	return e, nil
}

func (t *recordedTx) List(ctx context.Context, q ListQuery) (*ListResult, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	page, err := t.inner.List(ctx, q)
	if err != nil {
		return nil, t.noteFailure(ctx, err)
	}
	own := map[string]bool{}
	for key := range t.written {
		if strings.HasPrefix(key, q.Prefix) {
			name, _ := q.Fold(key)
			own[name] = true
		}
	}
	t.noteRead(checkOfList(q, page, own))
	return page, nil
}

func (t *recordedTx) Put(ctx context.Context, key string, value []byte, opts PutOptions) error {
	return t.write(ctx, key, func() error { return t.inner.Put(ctx, key, value, opts) })
}

func (t *recordedTx) Delete(ctx context.Context, key string, opts DeleteOptions) error {
	return t.write(ctx, key, func() error { return t.inner.Delete(ctx, key, opts) })
}

func (t *recordedTx) Commit(context.Context) error {
	return Errorf(Invalid, "", "Transact commits the transaction itself; return nil from the function instead")
}

// Rollback makes Transact fail, because a function that calls it may not expect its writes to take effect.
func (t *recordedTx) Rollback(context.Context) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	err := Errorf(Invalid, "", "Transact rolls the transaction back itself; return an error from the function instead")
	t.objection = cmp.Or[error](t.objection, err)
	return err
}

func (t *recordedTx) write(ctx context.Context, key string, call func() error) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if err := call(); err != nil {
		t.objection = cmp.Or(t.objection, err)
		return t.noteFailure(ctx, err)
	}
	t.written[key] = true
	return nil
}

func (t *recordedTx) noteRead(check readCheck) {
	t.readCount++
	if !t.readOnly {
		t.reads = append(t.reads, check)
	}
}

// noteFailure returns the error of a call that was made with ctx, and records it if the store is to blame.
func (t *recordedTx) noteFailure(ctx context.Context, err error) error {
	switch {
	case t.failure != nil:
	case CodeOf(err) == UnknownOutcome: // It is only unknown whether the write was buffered.
		t.failure = Errorf(TxnConflict, "", "a write of the transaction was not answered, so nothing was committed: %v", err)
	case isTemporary(err) && ctx.Err() == nil:
		t.failure = err
	}
	return err
}

// refusal returns why the transaction must not commit, or nil. result is what the function has returned.
func (t *recordedTx) refusal(result error) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if result != nil {
		return result
	}
	return t.objection
}

// changedKeys returns the keys that the transaction has read and then written.
func (t *recordedTx) changedKeys() []string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(t.got), func(key string) bool { return !t.written[key] })
}

// commit commits the transaction, unless one of its calls has failed.
func (t *recordedTx) commit(ctx context.Context) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.failure != nil {
		return t.failure
	}
	if len(t.written) == 0 {
		return commitReads(ctx, t.inner)
	}
	ctx, cancel := grace.Extend(ctx, grace.Write)
	defer cancel()
	return t.inner.Commit(ctx)
}

// checkReads returns nil if no call has failed, and if all reads were true at one instant or are too many to check. It
// writes nothing.
func (t *recordedTx) checkReads(ctx context.Context, store Transactional) (err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	switch {
	case t.failure != nil || t.readCount <= 1:
		return t.failure
	case len(t.written) == 0:
		err = commitReads(ctx, t.inner)
	default:
		rollBack(ctx, t.inner) // A store limits its open transactions.
		err = repeatReads(ctx, store, t.reads)
	}
	if CodeOf(err) == TooLarge {
		return nil
	}
	return err
}

// repeatReads runs the checks in one read-only transaction.
func repeatReads(ctx context.Context, store Transactional, checks []readCheck) error {
	tx, err := store.Begin(ctx, TxOptions{ReadOnly: true})
	if err != nil {
		return err
	}
	defer rollBack(ctx, tx)
	for _, check := range checks {
		if err := check(ctx, tx); err != nil {
			return err
		}
	}
	return commitReads(ctx, tx)
}

// commitReads commits a transaction without writes, which can be repeated whatever its outcome.
func commitReads(ctx context.Context, tx Tx) error {
	err := tx.Commit(ctx)
	if CodeOf(err) == UnknownOutcome {
		return Errorf(TxnConflict, "", "the transaction wrote nothing, and its reads were not confirmed: %v", err)
	}
	return err
}

// A sighting is what a read has shown of one name. The end of a session changes an entry, but not its index.
type sighting struct {
	name, session string
	index         uint64
}

func sightingOf(name string, e *Entry) sighting {
	if e == nil {
		return sighting{name: name}
	}
	return sighting{name, e.Session, e.ModifyIndex}
}

func checkOfGet(key string, e *Entry) readCheck {
	seen := sightingOf(key, e)
	return func(ctx context.Context, tx Tx) error {
		now, err := tx.Get(ctx, key)
		if err == nil && sightingOf(key, now) != seen {
			return errReadChanged(key)
		}
		return err
	}
}

// checkOfList ignores the names in own, which the transaction's writes may have added to the page or removed from it.
func checkOfList(q ListQuery, page *ListResult, own map[string]bool) readCheck {
	seen, hadMore := sightingsOf(page, own), page.More
	q.Limit, q.Bytes = len(seen)+len(own)+1, 0 // This page reaches beyond the first, however that one was bounded.
	return func(ctx context.Context, tx Tx) error {
		again, err := tx.List(ctx, q)
		if err != nil {
			return err
		}
		now := sightingsOf(again, own)
		hasMore := len(now) > len(seen)
		sameEnd := hasMore == hadMore || hadMore && (again.More || len(own) > 0)
		if !sameEnd || len(now) < len(seen) || !slices.Equal(now[:len(seen)], seen) {
			return errReadChanged(q.Prefix)
		}
		return nil
	}
}

func sightingsOf(page *ListResult, except map[string]bool) []sighting {
	var all []sighting
	for _, item := range page.Items {
		if !except[item.Name] {
			all = append(all, sightingOf(item.Name, item.Entry))
		}
	}
	return all
}

func errReadChanged(key string) error {
	return Errorf(TxnConflict, key, "another writer has changed what the transaction read; try again")
}
