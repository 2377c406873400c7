package locking

import (
	"fmt"

	"github.com/chord-plugin/chord-plugin/backend"
)

// A loss says why a lock is no longer held.
type loss struct {
	code backend.Code
	why  string
}

var (
	lossUnlocked  = loss{backend.LockLost, "it was unlocked by this process"}
	lossDestroyed = loss{backend.LockLost, "its session was destroyed by this process"}
	lossEnded     = loss{backend.LockLost, "its session has ended before its TTL, so someone else destroyed it"}
	lossReleased  = loss{backend.LockLost, "its key was released or deleted before this process unlocked it"}
	lossClosed    = loss{backend.Closed, "the backend was closed, or its process has exited"}
)

// lossOfKey returns the loss of a lock whose key now has the entry e, which is nil if it was deleted.
func lossOfKey(e *backend.Entry) loss {
	switch {
	case e == nil:
		return loss{backend.LockLost, "its key was deleted"}
	case e.Session == "":
		return loss{backend.LockLost, "its key was released, because someone destroyed its session or unlocked the key"}
	}
	return loss{backend.LockLost, fmt.Sprintf("its key was released or deleted, and session %s has acquired it", e.Session)}
}

// lossOfExpiry returns the loss of a lock whose session s has reached its deadline. The caller holds mu.
func lossOfExpiry(s *session) loss {
	why := fmt.Sprintf("its session has expired, because no renewal was acknowledged for %v", s.ttl)
	if s.renewErr == nil {
		return loss{backend.LockLost, why + "; no renewal failed either, so this process or its node was paused or overloaded, or did not renew the session"}
	}
	return loss{backend.LockLost, fmt.Sprintf("%s; the last attempt failed with: %v", why, s.renewErr)}
}

var _ backend.LossReporter = (*lock)(nil)

// Err returns why the lock is no longer held, or nil if it is held.
func (l *lock) Err() error {
	if l.held() {
		return nil
	}
	return backend.Errorf(l.loss.code, l.key, "%s", l.loss.why)
}
