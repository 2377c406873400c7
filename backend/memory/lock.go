package memory

import (
	"bytes"
	"context"

	"github.com/chord-plugin/chord-plugin/backend"
)

// A lock is the handle of an acquired lock. It stays in Store.handles until it is lost.
type lock struct {
	s       *Store
	key     string
	session string
	// own is set if the session ends with the lock.
	own   bool
	token uint64
	lost  chan struct{}
}

// Lock waits until the key is free and acquires it.
func (s *Store) Lock(ctx context.Context, opts backend.LockOptions) (backend.Lock, error) {
	l, err := s.newLock(ctx, opts)
	if err != nil {
		return nil, err
	}
	value := bytes.Clone(opts.Value)
	for {
		w, err := s.acquireOrEnqueue(l, value, opts.Own)
		if err == nil {
			return l, nil
		}
		if w != nil {
			s.wait(ctx, w)
		}
		if w == nil || ctx.Err() != nil {
			s.abandon(l)
			if w != nil && ctx.Err() == context.Canceled {
				err = backend.Errorf(backend.Canceled, opts.Key, "the caller gave up, and the lock was not acquired")
			}
			return nil, backend.WithContextError(ctx, err)
		}
	}
}

// TryLock acquires the key if it is free.
func (s *Store) TryLock(ctx context.Context, opts backend.LockOptions) (backend.Lock, error) {
	l, err := s.newLock(ctx, opts)
	if err != nil {
		return nil, err
	}
	s.mu.Lock()
	err = s.acquire(l, bytes.Clone(opts.Value), opts.Own)
	s.mu.Unlock()
	if err != nil {
		s.abandon(l)
		return nil, err
	}
	return l, nil
}

// newLock validates a call, and returns a handle that is not held yet.
func (s *Store) newLock(ctx context.Context, opts backend.LockOptions) (*lock, error) {
	if err := s.limits.CheckLock(opts); err != nil {
		return nil, err
	}
	if err := backend.CheckContext(ctx, opts.Key); err != nil {
		return nil, err
	}
	return &lock{s: s, key: opts.Key, session: opts.Session, own: opts.Session == "", lost: make(chan struct{})}, nil
}

// acquireOrEnqueue is like acquire. With a Conflict, it also returns a waiter that is woken when the key may have become
// free.
func (s *Store) acquireOrEnqueue(l *lock, value []byte, own backend.SessionOptions) (*waiter, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	busy := s.acquire(l, value, own)
	if backend.CodeOf(busy) != backend.Conflict {
		return nil, busy
	}
	w, err := s.waiters.forKeys(l.key, sessionKey(l.session))
	if err != nil {
		return nil, err
	}
	return w, busy
}

// acquire acquires the lock, or fails with Conflict if the key is not free. The caller holds mu.
func (s *Store) acquire(l *lock, value []byte, own backend.SessionOptions) error {
	if err := s.checkOpen(l.key); err != nil {
		return err
	}
	if l.session == "" {
		if own.TTL == 0 {
			own.TTL = backend.DefaultLockTTL
		}
		made, err := s.newSession(own, true)
		if err != nil {
			return err
		}
		l.session = made.ID
	}
	holder, err := s.liveSession(l.key, l.session)
	if err != nil {
		return err
	}
	old := s.entries[l.key]
	e, err := s.locked(old, backend.TxnOp{Key: l.key, Value: value, Session: l.session})
	if err == nil {
		err = s.checkIndexes(l.key, 1)
	}
	if err != nil {
		return err
	}
	s.renew(holder)
	s.install(l.key, e)
	l.token = e.LockToken
	if s.handles[l.key] == nil {
		s.handles[l.key] = map[*lock]struct{}{}
	}
	s.handles[l.key][l] = struct{}{}
	return nil
}

// abandon ends the session that was created for a lock that was never acquired.
func (s *Store) abandon(l *lock) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if l.own && !s.closed {
		s.endSession(l.session)
	}
}

// locked returns the entry that results from a lock operation on old, which may be nil. The caller holds
// mu.
func (s *Store) locked(old *backend.Entry, op backend.TxnOp) (*backend.Entry, error) {
	e := written(old, op.Key, op.Value, op.Flags, 0)
	if e.Session == "" && s.delays[op.Key] != nil { // Reported first, even if the session has ended.
		return nil, backend.Errorf(backend.Conflict, op.Key, "the session of the last holder ended and its lock delay is in force; wait until that is over")
	}
	if _, err := s.liveSession(op.Key, op.Session); err != nil {
		return nil, err
	}
	switch e.Session {
	case op.Session:
		return e, nil
	case "":
	default:
		return nil, backend.Errorf(backend.Conflict, op.Key, "the session %q holds the lock; wait until it is free", e.Session)
	}
	e.Session, e.LockToken = op.Session, 0
	e.LockIndex++
	return e, nil
}

// Key, Session, Token and Lost implement backend.Lock.
func (l *lock) Key() string           { return l.key }
func (l *lock) Session() string       { return l.session }
func (l *lock) Token() uint64         { return l.token }
func (l *lock) Lost() <-chan struct{} { return l.lost }

// Value returns the value of the key if any session holds it.
func (l *lock) Value(ctx context.Context) (value []byte, held bool, err error) {
	return backend.LockValue(ctx, l.s, l.key)
}

// Unlock releases the key, even if the context has ended.
func (l *lock) Unlock(context.Context) error {
	s := l.s
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.checkOpen(l.key); err != nil {
		return err
	}
	if _, held := s.handles[l.key][l]; !held {
		return backend.Errorf(backend.LockLost, l.key, "the lock is no longer held; acquire it again")
	}
	if err := s.checkIndexes(l.key, 1); err != nil {
		return err
	}
	if s.sessions[l.session].Behavior == backend.BehaviorDelete {
		s.install(l.key, nil)
		return nil
	}
	free := new(*s.entries[l.key])
	free.Session, free.LockToken = "", 0
	s.install(l.key, free)
	return nil
}
