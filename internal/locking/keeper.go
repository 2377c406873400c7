// Package locking implements lease-based locks on top of transactions, sessions and watches. It is the only
// implementation of backend.Locker for stores that have those three, which includes ring members and all
// their clients.
//
// This package is part of the implementation, and not for users. Package backend lists those that are.
//
// No two clocks are ever compared. The holder measures its session's TTL from when it sent the last
// acknowledged renewal, which is before the backend started to measure it. The holder therefore knows that
// the lock is lost before anyone else can acquire it.
package locking

import (
	"context"
	"sync"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
)

const (
	// maxLocks limits the locks of a Keeper. It counts locks that are held, locks being waited for, and
	// locks whose own session is still being created or destroyed.
	maxLocks = 100_000
	// destroyTimeout bounds one attempt to destroy a session.
	destroyTimeout = 5 * time.Second
	// drift makes a lock expire early by 1/drift of its TTL, because a clock that is being adjusted runs up
	// to 500 ppm fast or slow (adjtimex(2)).
	drift = 1000
)

// Store is the set of operations that locks are built on.
type Store interface {
	backend.Backend
	backend.Transactional
	backend.Sessions
	backend.Watcher
}

// A Keeper implements locks on a Store. It also wraps the store's Sessions: a session passed to Lock must
// be renewed through the Keeper, which times the lock from those renewals. A Keeper is safe for concurrent
// use. Create one with New.
type Keeper struct {
	store Store
	clock Clock
	// reporter is the store, if it reports renewals.
	reporter renewalReporter
	// ctx is the context of background work. Close cancels it.
	ctx context.Context
	end context.CancelFunc

	mu     sync.Mutex
	closed bool
	// locks is the count that maxLocks limits.
	locks int
	// sessions holds the sessions of the locks, by ID.
	sessions map[string]*session
	// destroying counts the DestroySession calls in progress, by session ID.
	destroying map[string]int
	turns      map[string]*turn
	// running tracks the keeper's goroutines and pending timers.
	running sync.WaitGroup
}

var (
	_ backend.Locker    = (*Keeper)(nil)
	_ backend.TryLocker = (*Keeper)(nil)
	_ backend.Sessions  = (*Keeper)(nil)
)

// New returns a Keeper for store. If clock is nil, it uses the machine's clock. Close the Keeper before the
// store.
func New(store Store, clock Clock) *Keeper {
	if clock == nil {
		clock = newMachineClock()
	}
	k := &Keeper{store: store, clock: clock, sessions: map[string]*session{}, destroying: map[string]int{}, turns: map[string]*turn{}}
	k.reporter, _ = store.(renewalReporter)
	k.ctx, k.end = context.WithCancel(context.Background())
	return k
}

// CreateSession creates a session.
func (k *Keeper) CreateSession(ctx context.Context, opts backend.SessionOptions) (*backend.Session, error) {
	return k.store.CreateSession(ctx, opts)
}

// RenewSession restarts the session's TTL.
func (k *Keeper) RenewSession(ctx context.Context, id string) (*backend.Session, error) {
	sent := k.clock.Now()
	renewed, err := k.store.RenewSession(ctx, id)
	k.mu.Lock()
	defer k.mu.Unlock()
	if s := k.sessions[id]; s != nil {
		switch {
		case err == nil:
			s.renewErr = nil
			k.extend(s, sent)
		case backend.CodeOf(err) == backend.SessionInvalid:
			k.markEnded(s, lossEnded)
		default:
			s.renewErr = err
		}
	}
	return renewed, err
}

// DestroySession ends the session. It first marks the session's locks as lost, because others may acquire
// them as soon as the request is sent. They stay lost even if the call fails.
func (k *Keeper) DestroySession(ctx context.Context, id string) error {
	k.mu.Lock()
	k.destroying[id]++
	if s := k.sessions[id]; s != nil {
		k.loseAll(s, lossDestroyed)
	}
	k.mu.Unlock()
	err := k.store.DestroySession(ctx, id)
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.destroying[id]--; k.destroying[id] == 0 {
		delete(k.destroying, id)
	}
	if s := k.sessions[id]; s != nil && (err == nil || backend.CodeOf(err) == backend.UnknownOutcome) {
		k.markEnded(s, lossDestroyed) // Nobody may rely on the session any longer.
	}
	return err
}

// Session returns the live session with that ID, or nil.
func (k *Keeper) Session(ctx context.Context, id string) (*backend.Session, error) {
	return k.store.Session(ctx, id)
}

// Sessions returns all live sessions, sorted by ID.
func (k *Keeper) Sessions(ctx context.Context) ([]*backend.Session, error) {
	return k.store.Sessions(ctx)
}

// Close closes the Lost channel of every lock, aborts pending Lock calls, and waits for all background work
// to finish. Keys stay locked in the store until their sessions expire. Closing again does nothing.
func (k *Keeper) Close() {
	k.mu.Lock()
	k.closed = true
	for _, s := range k.sessions {
		k.loseAll(s, lossClosed)
		s.stop()
	}
	k.mu.Unlock()
	k.end()
	k.running.Wait()
}

// admit counts a new Lock call against maxLocks. leave undoes that.
func (k *Keeper) admit(key string) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	switch {
	case k.closed:
		return errClosed(key)
	case k.locks >= maxLocks:
		return backend.Errorf(backend.NotReady, key, "the limit of %d held or awaited locks is reached; release some", maxLocks)
	}
	k.locks++
	return nil
}

// background runs f in a goroutine, which counts against maxLocks.
func (k *Keeper) background(key string, f func()) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.closed {
		return errClosed(key)
	}
	k.locks++
	k.running.Go(func() {
		f()
		k.mu.Lock()
		defer k.mu.Unlock()
		k.locks--
	})
	return nil
}

// after calls f once d has passed, unless stop is called first. Close waits for f. The caller holds mu, and
// the keeper must be open.
func (k *Keeper) after(d time.Duration, f func()) (stop func()) {
	k.running.Add(1)
	cancel := k.clock.AfterFunc(d, func() {
		defer k.running.Done()
		f()
	})
	return func() {
		if cancel() {
			k.running.Done()
		}
	}
}

func errClosed(key string) error {
	return backend.Errorf(backend.Closed, key, "the backend was closed; open a new one")
}
