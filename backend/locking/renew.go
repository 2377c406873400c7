package locking

import (
	"context"
	"time"
)

// A holder has two thirds of the TTL to get a renewal through, which is two seconds at the shortest TTL. It cannot
// tell a slow renewal from a lost one, so it keeps waiting for that one and also sends the next. At most four are in
// flight.

// renewInterval is the time from one renewal to the next, if the first succeeds promptly.
func (s *session) renewInterval() time.Duration { return s.ttl / 3 }

// resendInterval is the time after which an unanswered renewal is followed by another.
func (s *session) resendInterval() time.Duration { return s.ttl / 6 }

// retryPause is the time from a failed renewal to the next.
func (s *session) retryPause() time.Duration { return jittered(min(s.ttl/10, maxBackoff)) }

// renewTimeout bounds a renewal. It ends just before the lock would be lost, so that the loss can quote its error.
func (s *session) renewTimeout() time.Duration { return s.ttl * 5 / 8 }

// renewAt replaces the time of the next renewal of s. The caller holds mu, and the keeper must be open.
func (k *Keeper) renewAt(s *session, at time.Duration) {
	if s.renewal != nil {
		s.renewal()
	}
	s.renewal = k.after(max(at-k.clock.Now(), 0), func() { k.keepAlive(s) })
}

// keepsAlive reports whether the keeper still renews s. The caller holds mu.
func (k *Keeper) keepsAlive(s *session) bool { return s.renewal != nil && !k.closed }

// keepAlive renews a session that Lock created, and schedules the next renewal.
func (k *Keeper) keepAlive(s *session) {
	k.mu.Lock()
	if !k.keepsAlive(s) {
		k.mu.Unlock()
		return
	}
	s.attempts++
	attempt, sent := s.attempts, k.clock.Now()
	k.renewAt(s, sent+s.resendInterval())
	k.mu.Unlock()

	ctx, cancel := context.WithTimeout(s.ctx, s.renewTimeout())
	defer cancel()
	_, err := k.RenewSession(ctx, s.id)

	k.mu.Lock()
	defer k.mu.Unlock()
	switch {
	case !k.keepsAlive(s), attempt != s.attempts: // Only the latest attempt schedules the next.
	case err == nil:
		k.renewAt(s, sent+s.renewInterval())
	default:
		k.renewAt(s, k.clock.Now()+s.retryPause())
	}
}
