package hosting

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/base/ringkeys"
	"github.com/chord-plugin/chord-plugin/internal/host/hostkeys"
)

// Hosts write without their lock when they initialize the storage, in recovery mode, in operator migrate, and
// always with ha_enabled = false. Until a server first acquires a lock, its writes carry an idle fence: a token of the
// active server's lock from a time when that lock was free. Every later holder fences it off, except one on
// Consul's API, so the server also looks at the lock. keyring.go protects a cluster that has no active server.

const (
	// firstIdleToken is valid until the lock first has a holder.
	firstIdleToken = ringkeys.FirstIdleToken
	// lockCheckInterval is how long writes rely on having found the lock free. A migration would otherwise read it
	// once for each key.
	lockCheckInterval = time.Second
	// initializationPause is the time without a write after which an initialization counts as finished, and
	// maxInitializationWait bounds the wait for that. Other programs may write too, and OpenBao can leak its lock.
	initializationPause   = 5 * time.Second
	maxInitializationWait = 30 * time.Second
)

// lockRequested is set once a store from Open has been asked for a lock.
var lockRequested atomic.Bool

// usesIdleFence reports whether writes carry an idle fence until the store has a real one. They do not at a host
// with ha_storage, whose lock is held through its other store.
func (s *Store) usesIdleFence() bool {
	if s.counted && openStores.Load() > 1 && lockRequested.Load() {
		return false
	}
	return s.mirror.Load() != nil && s.capabilities.Has(backend.CanFence)
}

// hasIdleFence reports whether a write carries one of the store's idle fences.
func (s *Store) hasIdleFence(op backend.TxnOp) bool {
	if op.Fence.Key != hostkeys.ActiveLock {
		return false
	}
	return op.Fence.Token == firstIdleToken || op.Fence.Token == s.idleToken.Load()
}

// sendWithIdleFence calls send, which reads the fences in ops. If an idle fence is rejected although no other server
// has become active since this one began to write, it replaces the fence and calls send again.
func (s *Store) sendWithIdleFence(ctx context.Context, ops []backend.TxnOp, send func(context.Context) error) error {
	if i := slices.IndexFunc(ops, s.hasIdleFence); i >= 0 {
		if err := s.checkNoOtherHolder(ctx, ops[i].Key); err != nil {
			return err
		}
	}
	for {
		i := slices.IndexFunc(ops, s.hasIdleFence)
		err := send(ctx)
		if i < 0 {
			return err
		}
		if err == nil {
			s.idleToken.CompareAndSwap(0, ops[i].Fence.Token)
		}
		if !isFenced(err) {
			return err
		}
		next, err := s.replaceIdleFence(ctx, ops[i])
		if err != nil {
			return err
		}
		for i := range ops {
			if s.hasIdleFence(ops[i]) {
				ops[i].Fence = next
			}
		}
	}
}

// checkNoOtherHolder returns the error of a write to key if another server holds the lock, even without a fence.
func (s *Store) checkNoOtherHolder(ctx context.Context, key string) error {
	began := time.Now()
	if last := s.lockFoundFree.Load(); last != nil && began.Sub(*last) < lockCheckInterval {
		return nil
	}
	lock, err := s.get(ctx, hostkeys.ActiveLock)
	if err != nil {
		return err
	}
	if lock != nil && !s.isOwnLock(lock) {
		s.raisingFence.Lock()
		defer s.raisingFence.Unlock()
		if err := s.checkLockEntry(lock, key); err != nil {
			return err
		}
	}
	s.lockFoundFree.Store(&began)
	return nil
}

// isOwnLock reports whether the lock has the value with which this server has asked for it. The server learns its
// session only after the storage shows it. If another Store uses the same value, its fence protects it.
func (s *Store) isOwnLock(lock *backend.Entry) bool {
	own := s.lockValue.Load()
	return own != nil && *own == string(lock.Value)
}

// checkLockEntry returns the error of a write to key if the lock is held, or has had a further holder since such a
// refusal. The caller holds raisingFence.
func (s *Store) checkLockEntry(lock *backend.Entry, key string) error {
	switch {
	case s.refusedInTerm != 0 && lock.LockIndex > s.refusedInTerm:
		return errSuperseded(key)
	case lock.Session != "":
		s.refusedInTerm = lock.LockIndex // The holder may have just died, so its end lifts the refusal.
		return backend.Errorf(backend.Fenced, key,
			"another server is active, and this one does not hold the lock; "+
				"seal or stop all servers before a recovery or a migration, and set ha_enabled = true if they share the storage")
	}
	return nil
}

func errSuperseded(key string) error {
	return backend.Errorf(backend.Fenced, key,
		"another server has become active since this one began to write without the lock; restart this one")
}

// isFenced reports whether a write or a one-shot transaction has failed because of a fence.
func isFenced(err error) bool {
	var e *backend.Error
	if !errors.As(err, &e) {
		return false
	}
	return e.Code == backend.Fenced || slices.ContainsFunc(e.Ops, func(op backend.OpError) bool { return op.Code == backend.Fenced })
}

// replaceIdleFence returns the fence with which a rejected write may be sent again, or the reason why it may not.
func (s *Store) replaceIdleFence(ctx context.Context, rejected backend.TxnOp) (backend.Fence, error) {
	s.raisingFence.Lock()
	defer s.raisingFence.Unlock()
	if current := s.writeFence(false); current != rejected.Fence {
		return current, nil // This server has taken the lock itself, or another write has found the token.
	}
	if s.idleToken.Load() != 0 {
		return backend.Fence{}, errSuperseded(rejected.Key)
	}
	lock, err := s.lockEntry(ctx)
	if err != nil {
		return backend.Fence{}, err
	}
	if err := s.checkLockEntry(lock, rejected.Key); err != nil {
		return backend.Fence{}, err
	}
	s.idleToken.Store(lock.ModifyIndex) // It is above the tokens of all former holders, and below those of all later ones.
	return s.writeFence(false), nil
}

// lockEntry returns the entry of the active server's lock. If that has been deleted while its fence is in force,
// lockEntry creates it.
func (s *Store) lockEntry(ctx context.Context) (*backend.Entry, error) {
	for {
		e, err := s.get(ctx, hostkeys.ActiveLock)
		if e != nil || err != nil {
			return e, err
		}
		_, err = withBackend(ctx, s, hostkeys.ActiveLock, func(ctx context.Context, b backend.Backend) (uint64, error) {
			return b.Put(ctx, hostkeys.ActiveLock, nil, backend.PutOptions{If: backend.IfAbsent()})
		})
		if err != nil && backend.CodeOf(err) != backend.Conflict {
			return nil, err
		}
	}
}

// awaitInitialization waits while another server may be initializing the storage. With auto-unseal, this server can
// ask for the lock as soon as the other has stored its keys. Taking it then would fence off the rest of the
// initialization, and nobody would get the root token. Only the first holder of a storage's lock waits.
func (s *Store) awaitInitialization(ctx context.Context) {
	if !s.keyring.isAnothers() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, maxInitializationWait)
	defer cancel()
	var q backend.ChangesQuery
	for {
		lock, err := s.get(ctx, hostkeys.ActiveLock)
		if err != nil || (lock != nil && lock.LockIndex > 0) { // It has had a holder.
			return
		}
		r, err := s.changes(ctx, q)
		if err != nil {
			return
		}
		quiet := q.Cursor != "" && len(r.Keys) == 0 && !r.More
		if quiet && !s.initLockIsHeld(ctx) {
			return
		}
		q = backend.ChangesQuery{Cursor: r.Cursor, Wait: initializationPause}
	}
}

// initLockIsHeld reports whether a server is known to hold the lock under which OpenBao initializes the storage.
func (s *Store) initLockIsHeld(ctx context.Context) bool {
	e, err := s.get(ctx, hostkeys.InitLock)
	return err == nil && e != nil && e.Session != ""
}
