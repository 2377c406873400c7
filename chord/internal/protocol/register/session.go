package register

import (
	"encoding/binary"
	"fmt"
	"strings"
	"time"
)

// SessionState is the state of a session.
type SessionState uint8

// The session states. They are stored on disk, so their values never change meaning.
const (
	// SessionGone means that the session does not exist, or no longer exists.
	SessionGone SessionState = iota
	// SessionLive means that the session may hold keys.
	SessionLive
	// SessionEnded means that the session holds no keys and never will again. Its lock delay is running.
	SessionEnded
)

// Session is the content of a session's register.
type Session struct {
	State SessionState
	// TTL is the session's lifetime, measured from its last renewal. 0 means that it never expires.
	TTL time.Duration
	// Delay is the lock delay: how long the session's keys cannot be locked after it has ended.
	Delay time.Duration
	// Delete means that the keys that the session holds are deleted when it ends.
	Delete bool
	// Renewals counts the renewals.
	Renewals uint64
	// Name and Data are supplied by the session's creator.
	Name string
	Data []byte
}

// SessionPrefix is the key prefix of session registers.
const SessionPrefix = "\x00session/"

// SessionKey returns the key of a session's register.
func SessionKey(id string) string { return SessionPrefix + id }

// ParseSessionKey is the inverse of SessionKey. It returns false if key is not the key of a session.
func ParseSessionKey(key string) (id string, ok bool) { return strings.CutPrefix(key, SessionPrefix) }

// Lifetime returns how long the session stays in its current state without a renewal. A member that has seen
// it unchanged for that long ends it, or deletes it if it has already ended. 0 means forever.
func (s *Session) Lifetime() time.Duration {
	if s.State == SessionEnded {
		return max(s.Delay, 1)
	}
	return s.TTL
}

// InLockDelay reports whether the session's lock delay is running.
func (s *Session) InLockDelay() bool { return s.State == SessionEnded && s.Delay > 0 }

// AppendSession appends the encoding of s, which is the data of a session register, to dst. It consists of
// the state, delete (0 or 1), the TTL and the delay in nanoseconds, the renewals, the name (length, bytes)
// and the data. Numbers are encoded as in a cell.
func AppendSession(dst []byte, s *Session) []byte {
	dst = append(dst, byte(s.State))
	dst = appendBool(dst, s.Delete)
	dst = binary.AppendUvarint(dst, uint64(s.TTL))
	dst = binary.AppendUvarint(dst, uint64(s.Delay))
	dst = binary.AppendUvarint(dst, s.Renewals)
	dst = appendString(dst, s.Name)
	return append(dst, s.Data...)
}

// SessionOf returns the session that a register holds.
func SessionOf(v *Value) (Session, error) {
	var s Session
	if !v.Live {
		return s, nil
	}
	d := decoder{b: v.Data}
	s.State = SessionState(d.byte())
	if d.err == nil && (s.State < SessionLive || s.State > SessionEnded) {
		d.fail(fmt.Errorf("unknown state %d; a newer build wrote this", s.State))
	}
	s.Delete = d.bool()
	s.TTL, s.Delay = d.duration(), d.duration()
	s.Renewals = d.uvarint()
	s.Name = d.string()
	if d.err != nil {
		return Session{}, fmt.Errorf("register: session of %d bytes: %w", len(v.Data), d.err)
	}
	if len(d.b) > 0 {
		s.Data = d.b
	}
	return s, nil
}

// IsLiveSession reports whether v is the register of a live session.
func (v *Value) IsLiveSession() bool {
	s, err := SessionOf(v)
	return err == nil && s.State == SessionLive
}

// nextSession applies Renew or End to the session in v. It returns the resulting session and whether it
// changed. Data that is not a valid session is left unchanged.
func (c *Change) nextSession(v *Value) (s Session, changed bool) {
	s, err := SessionOf(v)
	if err != nil || s.State != SessionLive {
		return s, false
	}
	if c.Kind == Renew {
		s.Renewals++
	} else {
		s.State, s.Data = SessionEnded, nil
	}
	return s, true
}
