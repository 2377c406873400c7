package locking

import (
	"context"
	"iter"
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

// renewalIsLate reports whether a renewal has gone unanswered for so long that another is due. The caller holds mu.
func (s *session) renewalIsLate(now time.Duration) bool {
	sinceLastSuccess := now - (s.deadline - s.ttl)
	return sinceLastSuccess > s.renewInterval()+s.resendInterval()
}

// renewAt replaces the time of the next renewal of s. The caller holds mu, and the keeper must be open.
func (k *Keeper) renewAt(s *session, at time.Duration) {
	if s.renewal != nil {
		s.renewal()
	}
	s.renewal = k.after(max(at-k.clock.Now(), 0), func() { k.keepAlive(s) })
}

// endRenewals makes the keeper stop renewing s. The caller holds mu.
func (s *session) endRenewals() {
	if s.renewal != nil {
		s.renewal()
		s.renewal = nil
	}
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

// A renewalReporter is a Store that reports renewals apart from their responses, including those that it has
// made by itself. In an overloaded process, a response can wait for seconds until its goroutines get to run.
type renewalReporter interface {
	// Renewals yields the session and the age of each successful renewal that it has not yielded before. The age
	// counts from when the renewal began. It must neither block nor depend on another goroutine.
	Renewals() iter.Seq2[string, time.Duration]
}

// collectRenewals extends the sessions whose renewals the store has reported. The caller holds mu.
func (k *Keeper) collectRenewals() {
	if k.reporter == nil {
		return
	}
	now := k.clock.Now() // Read before the ages, so that a delay makes a renewal seem older.
	for id, age := range k.reporter.Renewals() {
		if s := k.sessions[id]; s != nil {
			k.extend(s, now-age)
		}
	}
}
