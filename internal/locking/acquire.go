package locking

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
)

// retryInterval is how long a waiter watches a key before it tries to lock it anyway. The key does not
// change when a lock delay ends or when the waiter's own session is destroyed elsewhere. Jitter shortens
// the interval by up to half.
const retryInterval = 10 * time.Second

// Lock waits until the key is free and acquires it; see backend.Locker.
func (k *Keeper) Lock(ctx context.Context, opts backend.LockOptions) (backend.Lock, error) {
	return k.lock(ctx, opts, waitIfBusy)
}

// TryLock acquires the key if it is free; see backend.TryLocker.
func (k *Keeper) TryLock(ctx context.Context, opts backend.LockOptions) (backend.Lock, error) {
	return k.lock(ctx, opts, failIfBusy)
}

// A busyPolicy says what a call does if the key is not free.
type busyPolicy int

const (
	waitIfBusy busyPolicy = iota
	failIfBusy
)

func (k *Keeper) lock(ctx context.Context, opts backend.LockOptions, policy busyPolicy) (backend.Lock, error) {
	if err := k.store.Limits().CheckLock(opts); err != nil {
		return nil, err
	}
	if err := backend.CheckContext(ctx, opts.Key); err != nil {
		return nil, err
	}
	if err := k.admit(opts.Key); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(k.ctx, cancel)()

	own := opts.Session == ""
	s, err := k.openSession(ctx, opts)
	if err != nil {
		k.mu.Lock()
		k.locks--
		k.mu.Unlock()
		if ctx.Err() != nil || backend.CodeOf(err) == backend.UnknownOutcome {
			return nil, k.notAcquiredError(ctx, opts.Key, false, err)
		}
		return nil, keyError(opts.Key, err)
	}
	w := &waiter{k: k, s: s, key: opts.Key, own: own, policy: policy, backoff: newBackoff(k.clock), freeAt: noIndex}
	defer w.end()
	var l backend.Lock
	if err = k.awaitRelease(ctx, s, opts.Key); err == nil {
		l, err = w.acquire(ctx, backend.TxnOp{Verb: backend.VerbLock, Key: opts.Key, Value: opts.Value, Session: s.id})
	}
	if err != nil {
		k.mu.Lock()
		defer k.mu.Unlock()
		if own && w.indeterminate {
			s.unused = &opts
		}
		k.leave(s, own)
		return nil, err
	}
	return l, nil
}

// notAcquiredError returns the error of a Lock call that ended without the lock, where last is the error of
// its last attempt. indeterminate means that the session may hold the key anyway.
func (k *Keeper) notAcquiredError(ctx context.Context, key string, indeterminate bool, last error) error {
	switch last = retryError(ctx, last); {
	case indeterminate:
		return backend.Errorf(backend.UnknownOutcome, key, "the session may hold the lock or may still acquire it; lock again or destroy the session: %w", last)
	case k.ctx.Err() != nil:
		return errClosed(key)
	}
	return backend.WithContextError(ctx, backend.Errorf(backend.NoQuorum, key, "the lock was not acquired: %w", last))
}

// retryError returns the reason that a retry loop under ctx ended, where last is the error of its last
// attempt.
func retryError(ctx context.Context, last error) error {
	if ctx.Err() != nil {
		return fmt.Errorf("%w; the last attempt: %v", ctx.Err(), last)
	}
	return last
}

// keyError rewrites the error of a transaction's operation as an error about key.
func keyError(key string, err error) error {
	var e *backend.Error
	if !errors.As(err, &e) {
		return err
	}
	return &backend.Error{Code: e.Code, Key: key, Message: e.Message, Answered: e.Answered, Owners: e.Owners, Cause: err}
}

// noIndex is an index that no key can have.
const noIndex = ^uint64(0)

// A waiter is the state of one Lock call.
type waiter struct {
	k       *Keeper
	s       *session
	key     string
	own     bool
	policy  busyPolicy
	backoff *backoff
	// busy is set once an attempt has found that the key is not free.
	busy bool
	// indeterminate is set while an attempt may have succeeded.
	indeterminate bool
	// turn elects the waiter that watches the key, and hasTurn is set if this one does.
	turn    *turn
	hasTurn bool
	// freeAt is the index at which the key was last seen free.
	freeAt uint64
}

// acquire retries until it has acquired the lock.
func (w *waiter) acquire(ctx context.Context, op backend.TxnOp) (*lock, error) {
	for again := false; ; again = true {
		w.backoff.start()
		l, err := w.try(ctx, op, again)
		switch code := backend.CodeOf(err); {
		case err == nil:
			return l, nil
		case code == backend.SessionInvalid:
			return nil, keyError(w.key, err)
		case code == backend.UnknownOutcome:
			w.indeterminate = true
		case code == backend.Conflict:
			w.indeterminate, w.busy = false, true
		}
		switch code := backend.CodeOf(err); {
		case code == backend.Conflict && w.policy == failIfBusy:
			return nil, errBusy(w.key)
		case ctx.Err() != nil, w.k.ctx.Err() != nil:
			return nil, w.gaveUpError(ctx, w.indeterminate && !w.own, err)
		case w.k.ended(w.s):
			return nil, backend.Errorf(backend.SessionInvalid, w.key, "the session %q has ended; create a new one", w.s.id)
		case code == backend.Conflict:
			w.wait(ctx)
		case code == backend.UnknownOutcome, code == backend.NoQuorum, code == backend.NotReady, code == backend.TxnConflict:
			// Locking is idempotent, so the next attempt resolves the outcome.
			w.backoff.wait(ctx)
		case w.indeterminate && !w.own:
			return nil, w.k.notAcquiredError(ctx, w.key, w.indeterminate, err)
		default:
			return nil, keyError(w.key, err)
		}
	}
}

// gaveUpError returns the error of a call whose context has ended; see notAcquiredError. The last attempt was cut short,
// and says nothing about the store. The renewals of the session tell a busy lock from an outage.
func (w *waiter) gaveUpError(ctx context.Context, indeterminate bool, last error) error {
	w.k.mu.Lock()
	storeAnswers := w.s.renewErr == nil && !w.k.closed && !(w.own && w.s.renewalIsLate(w.k.clock.Now()))
	w.k.mu.Unlock()
	if w.busy && storeAnswers && !indeterminate && ctx.Err() != context.Canceled {
		return backend.WithContextError(ctx, errBusy(w.key))
	}
	return w.k.notAcquiredError(ctx, w.key, indeterminate, last)
}

func errBusy(key string) error {
	return backend.Errorf(backend.Conflict, key, "the lock was held by another session, or in its lock delay, at the last attempt; try again later")
}

// try makes one attempt to acquire the lock. If renew is set, it also renews the session. The first attempt
// does not, because the session was just created or renewed.
func (w *waiter) try(ctx context.Context, op backend.TxnOp, renew bool) (*lock, error) {
	res, err := w.k.store.Txn(ctx, []backend.TxnOp{op})
	if backend.CodeOf(err) == backend.SessionInvalid {
		w.k.mu.Lock()
		w.k.markEnded(w.s, lossEnded)
		w.k.mu.Unlock()
	}
	if err != nil {
		return nil, err
	}
	if res == nil || len(res.Results) != 1 || res.Results[0].Entry == nil {
		return nil, backend.Errorf(backend.Internal, w.key, "the store did not return the entry of the key that it locked")
	}
	if renew && w.s.ttl > 0 {
		if _, err = w.k.RenewSession(ctx, w.s.id); backend.CodeOf(err) == backend.SessionInvalid {
			return nil, err
		}
	}
	if l := w.k.hold(w, res.Results[0].Entry); l != nil {
		return l, nil
	}
	return nil, backend.Errorf(backend.UnknownOutcome, w.key, "the key was locked so long ago that the session may have ended since; the renewal returned: %v", err)
}

// wait blocks until the key may be available. Of this keeper's waiters for the same key, only one watches
// it at a time.
func (w *waiter) wait(ctx context.Context) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(w.s.ctx, cancel)()
	stop := w.k.clock.AfterFunc(jittered(retryInterval), cancel)
	defer stop()
	if !w.awaitTurn(ctx) {
		return
	}
	for {
		e, err := w.k.store.Get(ctx, w.key, backend.GetOptions{})
		if err == nil && (e == nil || e.Session == "" || e.Session == w.s.id) {
			index := uint64(0)
			if e != nil {
				index = e.ModifyIndex
			}
			if index == w.freeAt { // The key was already free at the last attempt, so a lock delay is in force.
				w.backoff.wait(ctx)
			}
			w.freeAt = index
			return
		}
		if err == nil {
			_, err = w.k.store.Watch(ctx, backend.WatchQuery{Key: w.key, After: e.ModifyIndex})
		}
		if err != nil {
			w.backoff.wait(ctx)
			return
		}
		w.backoff.reset()
	}
}

// A turn lets the waiters for one key watch it one at a time.
type turn struct {
	taken   chan struct{} // A semaphore, held by the waiter whose turn it is.
	waiters int
}

// awaitTurn waits for w's turn, and reports whether w has it.
func (w *waiter) awaitTurn(ctx context.Context) bool {
	if w.turn == nil {
		w.k.mu.Lock()
		w.turn = w.k.turns[w.key]
		if w.turn == nil {
			w.turn = &turn{taken: make(chan struct{}, 1)}
			w.k.turns[w.key] = w.turn
		}
		w.turn.waiters++
		w.k.mu.Unlock()
	}
	if !w.hasTurn {
		select {
		case w.turn.taken <- struct{}{}:
			w.hasTurn = true
		case <-ctx.Done():
		}
	}
	return w.hasTurn
}

// end passes the turn to the next waiter.
func (w *waiter) end() {
	w.backoff.end()
	if w.turn == nil {
		return
	}
	if w.hasTurn {
		<-w.turn.taken
	}
	w.k.mu.Lock()
	defer w.k.mu.Unlock()
	if w.turn.waiters--; w.turn.waiters == 0 {
		delete(w.k.turns, w.key)
	}
}
