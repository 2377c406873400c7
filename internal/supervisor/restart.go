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
	pause := time.Duration(0)
	for {
		began := time.Now()
		select {
		case <-p.Done():
		case <-s.ctx.Done():
			return
		}
		if node, ok := p.(interface{ Left() bool }); ok && node.Left() {
			s.stayOut(p)
			return
		}
		reason := p.Err()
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

// stayOut ends the supervision of a node that has left its ring, because a restart would undo the leave. An embedded node
// is done as soon as it has left, and goes on serving as a client. A plugin is done only when it has died.
func (s *Supervisor) stayOut(p Process) {
	if reason := p.Err(); reason != nil {
		s.stop(backend.Errorf(backend.Closed, "", "%s has died, and is not restarted because it had left the ring: %w", s.cfg.Subject, reason))
		s.markDone()
	}
}

// restart starts a replacement after a delay, retrying until it succeeds, and returns the delay for the next restart.
// It returns nil if the supervisor has stopped.
func (s *Supervisor) restart(pause time.Duration) (Process, time.Duration) {
	wait := s.cfg.Pause
	if wait == nil {
		wait = sleep.For
	}
	for wait(s.ctx, pause) == nil {
		pause = min(max(2*pause, minRestartDelay), maxRestartDelay)
		p, err := s.startInRing()
		if err == nil {
			return p, pause
		}
		if !s.markFailed(err) {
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
