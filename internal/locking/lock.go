package locking

import (
	"context"
	"sync/atomic"

	"github.com/chord-plugin/chord-plugin/backend"
)

// A lock is an acquired lock.
type lock struct {
	k   *Keeper
	s   *session
	key string
	// own is set if the session ends with the lock.
	own   bool
	token atomic.Uint64
	// renewed is set once the key may have a newer token of this acquisition.
	renewed atomic.Bool
	// index is the modify index that the key had when it was locked.
	index uint64
	lost  chan struct{}
	// loss is set, under the keeper's mu, before lost is closed.
	loss loss
	// ctx is canceled when the lock is lost.
	ctx    context.Context
	cancel context.CancelFunc
}

// hold returns the lock that w acquired, where e is the key's entry. It returns nil if the session may have
// ended since.
func (k *Keeper) hold(w *waiter, e *backend.Entry) *lock {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.closed || k.overdue(w.s) {
		return nil
	}
	l := &lock{k: k, s: w.s, key: w.key, own: w.own, index: e.ModifyIndex, lost: make(chan struct{})}
	l.token.Store(e.LockToken)
	l.ctx, l.cancel = context.WithCancel(k.ctx)
	w.s.locks[l] = struct{}{}
	k.running.Go(l.watch)
	return l
}

// lose marks l as lost if it is held. The caller holds mu.
func (k *Keeper) lose(l *lock, why loss) {
	if _, held := l.s.locks[l]; held {
		// A process that was paused may notice the consequences of an expiry before its timer fires.
		if l.loss = why; k.expired(l.s) {
			l.loss = lossOfExpiry(l.s)
		}
		delete(l.s.locks, l)
		close(l.lost)
		l.cancel()
		k.leave(l.s, l.own)
	}
}

// watch monitors the key for as long as the lock is held.
func (l *lock) watch() {
	p := newBackoff(l.k.clock)
	defer p.end()
	for after := l.index; l.held(); {
		p.start()
		_, watched := l.k.store.Watch(l.ctx, backend.WatchQuery{Key: l.key, After: after})
		e, err := l.k.store.Get(l.ctx, l.key, backend.GetOptions{})
		switch {
		case backend.CodeOf(err) == backend.Closed:
			l.markLost(lossClosed)
			return
		case err == nil && !l.holds(e):
			l.markLost(lossOfKey(e))
			return
		case err == nil:
			after = e.ModifyIndex
		}
		if err != nil || watched != nil { // Fall back to polling.
			p.wait(l.ctx)
		} else {
			p.reset()
		}
	}
}

// holds reports whether l holds the key whose entry is e.
func (l *lock) holds(e *backend.Entry) bool {
	return e != nil && (e.LockToken == l.Token() || l.renewed.Load() && e.Session == l.s.id)
}

// markLost marks every handle of this acquisition as lost. A session may lock a key twice.
func (l *lock) markLost(why loss) {
	l.k.mu.Lock()
	defer l.k.mu.Unlock()
	for other := range l.s.locks {
		if other.key == l.key && (other == l || other.Token() == l.Token()) {
			l.k.lose(other, why)
		}
	}
}

// held reports whether the lock is held as far as this process can tell.
func (l *lock) held() bool {
	l.k.mu.Lock()
	defer l.k.mu.Unlock()
	if l.k.overdue(l.s) {
		l.k.loseAll(l.s, lossEnded)
	}
	_, held := l.s.locks[l]
	return held
}

// Key, Session and Token implement backend.Lock.
func (l *lock) Key() string     { return l.key }
func (l *lock) Session() string { return l.s.id }
func (l *lock) Token() uint64   { return l.token.Load() }

// Lost returns the channel that is closed when the lock is no longer held.
func (l *lock) Lost() <-chan struct{} {
	l.held()
	return l.lost
}

// Value returns the value of the key if any session holds it.
func (l *lock) Value(ctx context.Context) (value []byte, held bool, err error) {
	return backend.LockValue(ctx, l.k.store, l.key)
}

// Unlock releases the key. If it cannot determine whether it succeeded, it fails with UnknownOutcome. After any
// failure, the lock stays held until it is known to be lost, but its own session is no longer renewed.
func (l *lock) Unlock(ctx context.Context) error {
	err := l.unlock(ctx)
	if err != nil && l.own { // Few callers repeat the call, and the key would stay locked for as long as they run.
		l.k.mu.Lock()
		defer l.k.mu.Unlock()
		l.s.endRenewals()
	}
	return err
}

func (l *lock) unlock(ctx context.Context) error {
	if err := backend.CheckContext(ctx, l.key); err != nil {
		return err
	}
	if l.k.ctx.Err() != nil {
		return errClosed(l.key)
	}
	if !l.held() {
		return l.errLost()
	}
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
			if l.own {
				select {
				case <-l.s.gone:
				case <-ctx.Done(): // The session is destroyed in the background.
				}
			}
			return nil
		case code == backend.LockLost:
			l.markLost(lossReleased)
			return err
		case ctx.Err() != nil: // Reported below.
		case code == backend.Conflict: // Another writer changed the value.
			continue
		case code == backend.UnknownOutcome, code == backend.NoQuorum, code == backend.NotReady, code == backend.TxnConflict:
			p.wait(ctx)
			continue
		}
		switch {
		case pendingAt != 0:
			return backend.Errorf(backend.UnknownOutcome, l.key, "the lock may or may not have been released; try again: %w", retryError(ctx, err))
		case ctx.Err() != nil:
			return backend.Errorf(backend.NoQuorum, l.key, "the lock was not released: %w", retryError(ctx, err))
		}
		return keyError(l.key, err)
	}
}

// release makes one attempt to release the key, preserving its value. pendingAt is the key's index at an
// earlier attempt with an indeterminate outcome, or 0. Once the key is held at a different index, that
// attempt can no longer succeed. release returns the updated pendingAt.
func (l *lock) release(ctx context.Context, pendingAt uint64) (uint64, error) {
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
	if _, err = l.k.store.Txn(ctx, unlockOps(l.key, l.s.id, e)); backend.CodeOf(err) == backend.UnknownOutcome {
		pendingAt = e.ModifyIndex
	}
	return pendingAt, err
}

// unlockOps returns the operations that release a held key if it is still as in e, and change nothing else.
func unlockOps(key, session string, e *backend.Entry) []backend.TxnOp {
	ops := []backend.TxnOp{
		{Verb: backend.VerbCheckIndex, Key: key, Index: e.ModifyIndex},
		{Verb: backend.VerbUnlock, Key: key, Value: e.Value, Flags: e.Flags, Session: session},
	}
	if e.ExpiresAfter != 0 {
		// VerbUnlock drops the lifetime, so set it again. Send the value only once, because every value
		// counts toward the size limit.
		ops[1].Value = nil
		ops = append(ops, backend.TxnOp{Verb: backend.VerbSet, Key: key, Value: e.Value, Flags: e.Flags, ExpiresAfter: e.ExpiresAfter})
	}
	return ops
}

func (l *lock) errLost() error {
	return backend.Errorf(backend.LockLost, l.key, "the lock is no longer held; acquire it again")
}
