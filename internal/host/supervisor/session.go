package supervisor

import (
	"context"

	"github.com/chord-plugin/chord-plugin/backend"
)

// DestroyAfterRestart destroys the session of a lock if the lock is lost because its backend dies. A plugin that was
// killed cannot do that itself, and the next holder should not have to wait for the session to expire.
func (s *Supervisor) DestroyAfterRestart(held backend.Lock) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ctx.Err() != nil || !s.Restarts() {
		return
	}
	s.running.Go(func() {
		select {
		case <-held.Lost():
		case <-s.ctx.Done():
			return
		}
		if r, ok := held.(backend.LossReporter); !ok || backend.CodeOf(r.Err()) == backend.Closed {
			s.DestroySession(held)
		}
	})
}

// DestroySession destroys the session of a lock, which marks the lock as lost immediately.
func (s *Supervisor) DestroySession(held backend.Lock) {
	ctx, cancel := context.WithTimeout(s.ctx, s.cfg.Timeout)
	defer cancel()
	_, err := Call(ctx, s, held.Key(), func(ctx context.Context, b backend.Backend) (struct{}, error) {
		sessions, ok := b.(backend.Sessions)
		if !ok {
			return struct{}{}, backend.Errorf(backend.Invalid, held.Key(), "the storage does not support sessions")
		}
		return struct{}{}, sessions.DestroySession(ctx, held.Session())
	})
	if err != nil && s.ctx.Err() == nil && backend.CodeOf(err) != backend.SessionInvalid {
		s.cfg.Log.Warn("could not destroy the session of a lost lock; it may live until its TTL expires", "session", held.Session(), "error", err)
	}
}
