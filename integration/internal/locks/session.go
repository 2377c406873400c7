package locks

import (
	"sync"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/integration/internal/crew"
)

// renewals is the number of renewals per TTL.
const renewals = 3

// session is a session that its client renews.
type session struct {
	l  *Locks
	at crew.Target
	id string

	quit chan struct{}
	done chan struct{}
	once sync.Once

	mu sync.Mutex
	// sent is when the last acknowledged renewal, or the creation, was sent. ended is set once a request
	// has reported that the session has ended.
	sent  time.Duration
	ended bool
}

// createSession creates a session at a target, and renews it until stopRenewing is called.
func (l *Locks) createSession(at crew.Target, delay time.Duration) (*session, error) {
	ctx, cancel := crew.Call(l.cfg.Timeout)
	defer cancel()
	s := &session{l: l, at: at, sent: l.Now(), quit: make(chan struct{}), done: make(chan struct{})}
	made, err := at.Backend.(backend.Sessions).CreateSession(ctx, backend.SessionOptions{TTL: l.cfg.TTL, LockDelay: delay})
	if err != nil {
		return nil, err
	}
	s.id = made.ID
	go s.renew()
	return s, nil
}

// stopRenewing stops the renewals and waits for one in progress to finish.
func (s *session) stopRenewing() {
	s.once.Do(func() { close(s.quit) })
	<-s.done
}

func (s *session) renew() {
	defer close(s.done)
	tick := time.NewTicker(s.l.cfg.TTL / renewals)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-s.quit:
			return
		}
		sent := s.l.Now()
		ctx, cancel := crew.Call(s.l.cfg.Timeout)
		_, err := s.at.Backend.(backend.Sessions).RenewSession(ctx, s.id)
		cancel()
		switch code := backend.CodeOf(err); {
		case err == nil:
			s.mu.Lock()
			s.sent = sent
			s.mu.Unlock()
		case code == backend.SessionInvalid:
			s.markEnded()
			return
		case code != backend.UnknownOutcome && !crew.Nothing(code):
			s.l.WentWrong("renew a session at %s: %v", s.at.Name, err)
		}
	}
}

// markEnded records that the session has ended, and checks that it went unrenewed for long enough.
func (s *session) markEnded() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if now := s.l.Now(); now < s.earliestExpiry() && !s.ended {
		s.l.WentWrong("EARLY EXPIRY: a session at %s ended at %v, but was renewed at %v", s.at.Name, now, s.sent)
	}
	s.ended = true
}

// earliestExpiry returns the earliest time at which the session may expire. The caller must hold mu.
func (s *session) earliestExpiry() time.Duration {
	return s.sent + s.l.cfg.TTL - s.l.cfg.TTL/earlyDivisor
}

// watchLock checks that a lock of the session is not lost while the session is live, and is lost soon after
// it expires. It returns when the lock is lost or the workload stops.
func (s *session) watchLock(h *hold) {
	for {
		late := time.NewTimer(s.lastRenewed(h) + s.l.cfg.TTL + lateSlack - s.l.Now())
		select {
		case <-h.Lost():
			late.Stop()
			s.checkLoss(h)
			return
		case <-s.l.Stopped():
			late.Stop()
			return
		case <-late.C:
			if at := s.lastRenewed(h); at+s.l.cfg.TTL+lateSlack <= s.l.Now() && h.active() {
				s.l.WentWrong("LOSS NOT SIGNALED: lock %d: Lost of %v is still open, but its session was last renewed at %v", h.lock, h, at)
				return
			}
		}
	}
}

// lastRenewed returns when the session was last renewed, as far as the holder of h can know. Acquiring a
// lock counts as a renewal.
func (s *session) lastRenewed(h *hold) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	return max(s.sent, h.at)
}

// checkLoss checks that h may be lost at this time.
func (s *session) checkLoss(h *hold) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if now := s.l.Now(); !s.l.isReleased(h) && !s.ended && now < s.earliestExpiry() {
		s.l.WentWrong("EARLY EXPIRY: lock %d: %v lost it at %v, but its session was renewed at %v", h.lock, h, now, s.sent)
	}
}

// destroy destroys the session. If the request fails, the session expires on its own.
func (s *session) destroy() {
	s.stopRenewing()
	ctx, cancel := crew.Call(s.l.cfg.Timeout)
	defer cancel()
	err := s.at.Backend.(backend.Sessions).DestroySession(ctx, s.id)
	if code := backend.CodeOf(err); err != nil && code != backend.UnknownOutcome && !crew.Nothing(code) {
		s.l.WentWrong("destroy a session at %s: %v", s.at.Name, err)
	}
}
