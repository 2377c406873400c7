package locking

import (
	"context"
	"errors"

	"github.com/chord-plugin/chord-plugin/backend"
)

// An unlocking is the release of a lock. It runs in the background, because a holder often unlocks for the very reason that
// its context has ended.
type unlocking struct {
	done chan struct{}
	err  error // valid once done is closed
}

// Unlock releases the key. The context bounds only the wait. If Unlock fails, the lock stays held until it is known to be
// lost, but its own session is no longer renewed.
func (l *lock) Unlock(ctx context.Context) error {
	err := l.awaitUnlock(ctx, l.beginUnlock())
	if err != nil && l.own { // Few callers repeat the call, and the key would stay locked for as long as they run.
		l.k.mu.Lock()
		defer l.k.mu.Unlock()
		l.s.endRenewals()
	}
	return err
}

// beginUnlock starts the release, or returns the one whose result no caller has received yet.
func (l *lock) beginUnlock() *unlocking {
	u := &unlocking{done: make(chan struct{})}
	for !l.unlocking.CompareAndSwap(nil, u) {
		if earlier := l.unlocking.Load(); earlier != nil {
			return earlier
		}
	}
	l.k.mu.Lock()
	l.s.releasing[l.key] = u
	l.k.mu.Unlock()
	if err := l.k.background(l.key, func() { l.endUnlock(u, l.unlock()) }); err != nil {
		l.endUnlock(u, err)
	}
	return u
}

func (l *lock) endUnlock(u *unlocking, err error) {
	l.k.mu.Lock()
	defer l.k.mu.Unlock()
	if l.s.releasing[l.key] == u {
		delete(l.s.releasing, l.key)
	}
	u.err = err
	close(u.done)
}

// awaitRelease waits until a session is not releasing key. It would otherwise acquire the key while it still holds it,
// and then lose it to that release.
func (k *Keeper) awaitRelease(ctx context.Context, s *session, key string) error {
	k.mu.Lock()
	u := s.releasing[key]
	k.mu.Unlock()
	if u == nil {
		return nil
	}
	select {
	case <-u.done:
		return nil
	case <-ctx.Done():
		return k.notAcquiredError(ctx, key, false, errors.New("an earlier Unlock is still releasing the key"))
	}
}

func (l *lock) awaitUnlock(ctx context.Context, u *unlocking) error {
	select {
	case <-u.done:
	case <-ctx.Done():
		return backend.Errorf(backend.UnknownOutcome, l.key, "the lock is still being released, which goes on in the background: %w", ctx.Err())
	}
	if !l.unlocking.CompareAndSwap(u, nil) && u.err == nil { // Only one of several callers has released it.
		return l.errLost()
	}
	if u.err == nil && l.own {
		select {
		case <-l.s.gone:
		case <-ctx.Done(): // The session is destroyed in the background.
		}
	}
	return u.err
}

// unlock tries to release the key for as long as the session may live.
func (l *lock) unlock() error {
	if !l.held() {
		return l.errLost()
	}
	ctx := l.k.ctx
	p := newBackoff(l.k.clock)
	defer p.end()
	var pendingAt uint64 // See release.
	var err error
	for {
		p.start()
		pendingAt, err = l.release(ctx, pendingAt)
		switch code := backend.CodeOf(err); {
		case err == nil:
			l.markLost(lossUnlocked)
			return nil
		case code == backend.LockLost:
			l.markLost(lossReleased)
			return err
		case ctx.Err() != nil:
			err = errClosed(l.key)
		case code == backend.Conflict: // Another writer changed the value.
			continue
		case code == backend.UnknownOutcome, code == backend.NoQuorum, code == backend.NotReady, code == backend.TxnConflict, code == backend.Canceled:
			if !l.k.isOverdue(l.s) {
				p.wait(ctx)
				continue
			}
			err = l.errLost()
		}
		if pendingAt != 0 {
			return backend.Errorf(backend.UnknownOutcome, l.key, "the lock may or may not have been released: %w", err)
		}
		return keyError(l.key, err)
	}
}

// release makes one attempt to release the key. pendingAt is the key's index at an
// earlier attempt with an indeterminate outcome, or 0. Once the key is held at a different index, that
// attempt can no longer succeed. release returns the updated pendingAt.
func (l *lock) release(ctx context.Context, pendingAt uint64) (uint64, error) {
	ctx, cancel := context.WithTimeout(ctx, destroyTimeout)
	defer cancel()
	e, err := l.k.store.Get(ctx, l.key, backend.GetOptions{})
	switch {
	case err != nil:
		return pendingAt, err
	case !l.holds(e) && pendingAt != 0:
		return 0, nil
	case !l.holds(e):
		return 0, l.errLost()
	case e.ModifyIndex != pendingAt:
		pendingAt = 0
	}
	_, err = l.k.store.Txn(ctx, l.s.unlockOps(e))
	if backend.CodeOf(err) == backend.UnknownOutcome {
		pendingAt = e.ModifyIndex
	}
	return pendingAt, err
}

// unlockOps returns the operations that release a key of the session if it is still as in e. They delete it if the end of
// the session would, and otherwise change nothing else.
func (s *session) unlockOps(e *backend.Entry) []backend.TxnOp {
	key := e.Key
	if s.deletes {
		return []backend.TxnOp{{Verb: backend.VerbDeleteCAS, Key: key, Index: e.ModifyIndex}}
	}
	ops := []backend.TxnOp{
		{Verb: backend.VerbCheckIndex, Key: key, Index: e.ModifyIndex},
		{Verb: backend.VerbUnlock, Key: key, Value: e.Value, Flags: e.Flags, Session: s.id},
	}
	if e.ExpiresAfter != 0 {
		// VerbUnlock drops the lifetime, so set it again. Send the value only once, because every value
		// counts toward the size limit.
		ops[1].Value = nil
		ops = append(ops, backend.TxnOp{Verb: backend.VerbSet, Key: key, Value: e.Value, Flags: e.Flags, ExpiresAfter: e.ExpiresAfter})
	}
	return ops
}
