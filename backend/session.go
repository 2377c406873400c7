package backend

import (
	"bytes"
	"context"
	"time"
	"unicode/utf8"
)

// The limits on sessions and key lifetimes.
const (
	// MinLifetime and MaxLifetime bound the lifetime of a key. The latter is a leap year.
	MinLifetime = time.Second
	MaxLifetime = 366 * 24 * time.Hour
	// MinTTL and MaxTTL bound the TTL of a session.
	MinTTL = 10 * time.Second
	MaxTTL = 24 * time.Hour
	// MinFencedTTL replaces MinTTL for a session with SessionOptions.Fenced.
	MinFencedTTL = 3 * time.Second
	// MaxLockDelay bounds a session's lock delay.
	MaxLockDelay = time.Minute
	// DefaultLockDelay is the lock delay of a session that does not specify one.
	DefaultLockDelay = 15 * time.Second
	// NoLockDelay requests a session without a lock delay.
	NoLockDelay time.Duration = -1
	// MaxSessionName and MaxSessionData bound a session's name and data in bytes.
	MaxSessionName = 256
	MaxSessionData = 4096
)

// Sessions is a backend that supports sessions. A session is a liveness lease on behalf of which locks are
// held.
//
// Nodes never compare clocks. A session with a TTL lives for at least that long after it was created or
// last renewed, and ends some time later unless it is renewed. An ended session cannot be revived. When a
// session ends, each key that it holds is released or deleted, according to its Behavior, and cannot be
// locked again until its LockDelay has passed. All readers observe these effects at once.
type Sessions interface {
	// CreateSession creates a session with a new random UUID as its ID.
	CreateSession(ctx context.Context, opts SessionOptions) (*Session, error)

	// RenewSession restarts the session's TTL. It fails with SessionInvalid if the session has ended or
	// never existed.
	RenewSession(ctx context.Context, id string) (*Session, error)

	// DestroySession ends the session. It is not an error if the session has already ended or never
	// existed.
	DestroySession(ctx context.Context, id string) error

	// Session returns the live session with that ID, or nil.
	Session(ctx context.Context, id string) (*Session, error)

	// Sessions returns all live sessions, sorted by ID.
	Sessions(ctx context.Context) ([]*Session, error)
}

// Behavior determines what happens to the keys that a session holds when it ends.
type Behavior string

// The behaviors.
const (
	// BehaviorRelease releases the lock and keeps the key and its value.
	BehaviorRelease Behavior = "release"
	// BehaviorDelete deletes the key. So does Lock.Unlock.
	BehaviorDelete Behavior = "delete"
)

// SessionOptions describe a session to create. The zero value describes a session with no TTL,
// BehaviorRelease and the default lock delay.
type SessionOptions struct {
	// Name is a human-readable label.
	Name string
	// TTL is between MinTTL and MaxTTL, or 0 for a session that ends only when it is destroyed.
	TTL time.Duration
	// Behavior defaults to BehaviorRelease.
	Behavior Behavior
	// LockDelay gives a holder that has not yet noticed the end of its session time to finish its work. It
	// is at most MaxLockDelay. Zero means DefaultLockDelay, and NoLockDelay disables it. Releasing a lock
	// while the session is alive causes no delay.
	LockDelay time.Duration
	// Data is stored with the session for its creator's use.
	Data []byte
	// Fenced declares that every write under the session's locks carries a Fence, so that losing a lock to a brief
	// stall does no harm. It allows a TTL from MinFencedTTL, and is not stored. The HTTP API still rejects a
	// TTL below MinTTL. With such a TTL, acquiring a lock whose last holder has raised its fence raises the new one.
	Fenced bool
}

// Session is a live session.
type Session struct {
	ID   string
	Name string
	// TTL is 0 for a session that ends only when it is destroyed.
	TTL      time.Duration
	Behavior Behavior
	// LockDelay is 0 if the session has no lock delay.
	LockDelay time.Duration
	Data      []byte
	// CreateIndex is the same kind of index as Entry.CreateIndex.
	CreateIndex uint64
}

// Clone returns a deep copy of s, or nil if s is nil.
func (s *Session) Clone() *Session {
	if s == nil {
		return nil
	}
	c := *s
	c.Data = bytes.Clone(s.Data)
	return &c
}

// NewSession returns the session that opts describe, with defaults filled in and without an ID or index.
// The options must have passed CheckSession.
func NewSession(opts SessionOptions) *Session {
	s := &Session{Name: opts.Name, TTL: opts.TTL, Behavior: opts.Behavior, LockDelay: opts.LockDelay, Data: bytes.Clone(opts.Data)}
	if s.Behavior == "" {
		s.Behavior = BehaviorRelease
	}
	switch s.LockDelay {
	case 0:
		s.LockDelay = DefaultLockDelay
	case NoLockDelay:
		s.LockDelay = 0
	}
	return s
}

// CheckSession returns an Invalid or TooLarge error unless opts describe a valid session.
func CheckSession(opts SessionOptions) error {
	minTTL := MinTTL
	if opts.Fenced {
		minTTL = MinFencedTTL
	}
	switch {
	case opts.TTL != 0 && (opts.TTL < minTTL || opts.TTL > MaxTTL):
		return Errorf(Invalid, "", "the session's TTL is %v and must be %v to %v, or 0 for none", opts.TTL, minTTL, MaxTTL)
	case opts.Behavior != "" && opts.Behavior != BehaviorRelease && opts.Behavior != BehaviorDelete:
		return Errorf(Invalid, "", "the session's behavior is %q and must be %q or %q", opts.Behavior, BehaviorRelease, BehaviorDelete)
	case opts.LockDelay != NoLockDelay && (opts.LockDelay < 0 || opts.LockDelay > MaxLockDelay):
		return Errorf(Invalid, "", "the session's lock delay is %v and must be at most %v", opts.LockDelay, MaxLockDelay)
	case len(opts.Name) > MaxSessionName:
		return Errorf(TooLarge, "", "the session's name has %d bytes, but the limit is %d", len(opts.Name), MaxSessionName)
	case !utf8.ValidString(opts.Name):
		return Errorf(Invalid, "", "a session's name must be valid UTF-8")
	case len(opts.Data) > MaxSessionData:
		return Errorf(TooLarge, "", "the session's data has %d bytes, but the limit is %d", len(opts.Data), MaxSessionData)
	}
	return nil
}

// CheckSessionID returns an Invalid error if id is empty.
func CheckSessionID(id string) error {
	if id == "" {
		return Errorf(Invalid, "", "the session ID is empty; pass the ID of a session")
	}
	return nil
}

// checkLifetime returns an Invalid error unless d is a valid key lifetime.
func checkLifetime(key string, d time.Duration) error {
	if d != 0 && (d < MinLifetime || d > MaxLifetime) {
		return Errorf(Invalid, key, "the key's lifetime is %v and must be %v to %v (366 days), or 0 for no expiry", d, MinLifetime, MaxLifetime)
	}
	return nil
}
