package supervisor

import (
	"errors"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/base/sleep"
)

// The first restart is immediate. minRestartDelay and maxRestartDelay bound the exponential backoff of further ones,
// which ends once a backend has run for maxRestartDelay.
const (
	minRestartDelay = time.Second
	maxRestartDelay = 30 * time.Second
)

// supervise restarts the backend whenever it dies.
func (s *Supervisor) supervise(p Process) {
	if s.cfg.Release != nil {
		defer s.cfg.Release()
	}
	pause := time.Duration(0)
	for {
		began := time.Now()
		select {
		case <-p.Done():
		case <-s.ctx.Done():
			return
		}
		reason := p.Err()
		if objection := s.objectionToRestart(p); objection != "" {
			if reason != nil { // An embedded node that has left is done, but goes on serving as a client.
				s.giveUp(backend.Errorf(backend.Closed, "", "%s has died, and is not restarted because %s: %w", s.cfg.Subject, objection, reason))
			}
			return
		}
		if reason == nil {
			reason = errors.New("it has stopped")
		}
		if !s.markFailed(reason) {
			return // Close ended the backend.
		}
		s.cfg.Log.Error(s.cfg.Subject+" has died and is being restarted; its locks are lost", append(logFields(p), "reason", reason)...)
		_ = p.Close() // This ends the locks of an embedded node, and frees its directory and ports.
		if time.Since(began) > maxRestartDelay {
			pause = 0
		}
		p, pause = s.restart(pause)
		if p == nil {
			return
		}
		if !s.replace(p) {
			_ = p.Close() // The supervisor was closed in the meantime.
			return
		}
		s.cfg.Log.Info(s.cfg.Subject+" was restarted", logFields(p)...)
	}
}

// objectionToRestart returns why a restart of p would do harm, or "".
func (s *Supervisor) objectionToRestart(p Process) string {
	if node, ok := p.(interface{ Left() bool }); ok && node.Left() {
		return "it had left the ring"
	}
	// Such a failure is most likely due to the settings. With another member's name, for example, the plugin would keep
	// trying until that member is down, and then take its place.
	if plugin, ok := p.(interface{ Failed() bool }); ok && plugin.Failed() && !s.ringKnown.Load() {
		return "it failed before it had served a call"
	}
	return ""
}

// giveUp stops the supervisor when no backend is running.
func (s *Supervisor) giveUp(reason *backend.Error) {
	if s.ctx.Err() != nil {
		return // Close has ended the backend.
	}
	s.cfg.Log.Error("the storage is no longer used", "error", reason)
	s.stop(reason)
	s.markDone()
}

// restart starts a replacement after a delay, retrying while that may succeed, and returns the delay for the next restart.
// It returns nil if the supervisor has stopped.
func (s *Supervisor) restart(pause time.Duration) (Process, time.Duration) {
	wait := s.cfg.Pause
	if wait == nil {
		wait = sleep.For
	}
	for attempt := 1; wait(s.ctx, pause) == nil; attempt++ {
		pause = min(max(2*pause, minRestartDelay), maxRestartDelay)
		p, err := s.startInRing()
		if err == nil {
			return p, pause
		}
		if !s.markFailed(err) {
			break
		}
		if errors.Is(err, ErrRestartHost) || attempt == s.cfg.MaxFailedStarts {
			s.giveUp(backend.Errorf(backend.Closed, "", "%s has died, and cannot be started again: %w", s.cfg.Subject, err))
			break
		}
		s.cfg.Log.Error(s.cfg.Subject+" failed to start", "error", err, "next_attempt_in", pause)
	}
	return nil, 0
}

// markFailed makes calls wait for a replacement. It returns false if the supervisor has stopped.
func (s *Supervisor) markFailed(reason error) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ctx.Err() != nil {
		return false
	}
	s.failure = reason
	return true
}

// replace makes calls use p. It returns false if the supervisor has stopped.
func (s *Supervisor) replace(p Process) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ctx.Err() != nil {
		return false
	}
	s.latest, s.failure = p, nil
	close(s.changed)
	s.changed = make(chan struct{})
	return true
}

// logFields identifies p in the log.
func logFields(p Process) []any {
	if plugin, ok := p.(interface{ PID() int }); ok {
		return []any{"pid", plugin.PID()}
	}
	return nil
}
