package backend

import (
	"context"
	"time"
)

// DefaultLockTTL is the TTL of the session that Lock creates if the caller specifies none.
const DefaultLockTTL = 15 * time.Second

// Locker is a backend whose keys can be held as locks.
//
// A key is held while it names a live session. Plain writes ignore the lock and preserve the session.
// Deleting the key releases the lock. To make a write conditional on the lock, give it the Fence that FenceOf
// returns.
type Locker interface {
	// Lock waits until the key is free, stores the value and makes the session the holder. At most one
	// session holds a key at a time. The order in which waiters acquire it is unspecified.
	//
	// Lock fails with SessionInvalid if the session ends while it waits. At the deadline of ctx, Lock fails with Conflict
	// if the lock was busy at the last attempt, and with NoQuorum if no attempt was answered or the session could not be
	// renewed. If ctx is canceled, it fails with Canceled. In all these cases, the code is UnknownOutcome instead if the
	// caller's session may have acquired the key anyway. The lock outlives ctx.
	Lock(ctx context.Context, opts LockOptions) (Lock, error)
}

// A TryLocker can acquire a lock without waiting for its holder. Rings, plugins, HTTP clients and the in-memory backend
// implement it.
type TryLocker interface {
	// TryLock is like Locker.Lock, but fails with Conflict at once if another session holds the key or a lock
	// delay is in force.
	TryLock(ctx context.Context, opts LockOptions) (Lock, error)
}

// LockOptions are the options of Lock.
type LockOptions struct {
	Key string
	// Value identifies the holder to other readers.
	Value []byte
	// Session is the ID of the session that will hold the lock. The caller must renew it through the same
	// Backend value, because Lost is timed from the renewals that this value has seen. Lock also renews the
	// session when it acquires the lock.
	//
	// If Session is empty, Lock creates a session, renews it while waiting and while the lock is held, and
	// destroys it afterwards.
	Session string
	// Own describes the session that Lock creates. A TTL of 0 means DefaultLockTTL. Own must be zero if
	// Session is set.
	Own SessionOptions
}

// Lock is an acquired lock. It is safe for concurrent use.
type Lock interface {
	// Key returns the locked key, and Session the ID of the session that holds it.
	Key() string
	Session() string

	// Token returns the fencing token, which is the entry's LockToken. It is greater than the token of
	// every earlier holder.
	Token() uint64

	// Lost returns a channel that is closed when the lock is no longer held: the session ended or may have
	// ended as far as this process can tell, the key was released or deleted, the backend was closed, or
	// Unlock succeeded.
	//
	// If the session expires, the channel is closed before another session can acquire the key, unless this
	// process was suspended in the meantime. If someone else destroys the session, the channel is closed as
	// soon as the notification arrives. The lock delay allows time for that.
	Lost() <-chan struct{}

	// Value returns the result of LockValue for the key.
	Value(ctx context.Context) (value []byte, held bool, err error)

	// Unlock releases the key. If the session has BehaviorDelete, it deletes the key in the same step. Otherwise the key
	// keeps its value. Unlock fails with LockLost if the lock is no longer held, including after an earlier Unlock.
	//
	// The context bounds only the wait: if it ends, or has ended already, the release goes on in the background. After any
	// failure, a session that was created for the lock is no longer renewed, so the lock expires in any case.
	Unlock(ctx context.Context) error
}

// A LossReporter is a Lock that can say why it was lost. The locks of rings, plugins and HTTP clients
// implement it.
type LossReporter interface {
	// Err returns nil while the lock is held. Once Lost is closed, it returns an error whose message gives
	// the reason. The code is Closed if the backend was closed or its process has exited, and LockLost
	// otherwise.
	Err() error
}

// LockValue reports whether a session holds key as a lock and, if so, returns its value. The caller need
// not be the holder.
func LockValue(ctx context.Context, b Backend, key string) (value []byte, held bool, err error) {
	e, err := b.Get(ctx, key, GetOptions{})
	if err != nil || e == nil || e.Session == "" {
		return nil, false, err
	}
	return e.Value, true, nil
}

// CheckLock validates the options of Lock.
func (l Limits) CheckLock(opts LockOptions) error {
	if err := l.CheckKey(opts.Key); err != nil {
		return err
	}
	if err := l.CheckValue(opts.Key, opts.Value); err != nil {
		return err
	}
	own := opts.Own
	hasOwn := own.Name != "" || own.TTL != 0 || own.Behavior != "" || own.LockDelay != 0 || own.Data != nil || own.Fenced
	if opts.Session != "" && hasOwn {
		return Errorf(Invalid, opts.Key, "a lock uses either an existing session or one of its own, not both")
	}
	return CheckSession(own)
}
