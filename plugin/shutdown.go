package plugin

import (
	"context"
	"errors"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/chord-plugin/chord-plugin/backend"
)

const (
	// closeBound is how long a plugin waits for its backend to close after it is told to stop or its host
	// dies. After that, it relies on the backend's crash safety.
	closeBound = 5 * time.Second
	// releaseTimeout is the part of closeBound that may be spent releasing the host's locks.
	releaseTimeout = 2 * time.Second
)

// Stopper is a backend that has work to do before a graceful shutdown, such as handing over its data.
// ServeConfig.Open may return one.
type Stopper interface {
	backend.Backend
	// StopTimeout returns how long Stop may take. If it is 0, Stop is not called. The timeout is reported
	// to the host once the backend is open, so that the host waits long enough.
	StopTimeout() time.Duration
	// Stop is called before Close when the host closes the plugin or SIGTERM ends it, but not when the host
	// dies unexpectedly. Its context ends after StopTimeout, on another SIGTERM, or if the host dies while it waits.
	// Close follows in any case.
	Stop(ctx context.Context) error
}

// closeTimeoutOf returns the time for closing b that is reported to the host, in milliseconds.
func closeTimeoutOf(b backend.Backend) uint64 {
	total := closeBound
	if s, ok := b.(Stopper); ok && s.StopTimeout() > 0 {
		total += s.StopTimeout() + closeBound // Stop may overrun its context by as much as Close may.
	}
	return uint64(total.Milliseconds())
}

func (s *service) isHostGone() bool {
	select {
	case <-s.hostGone:
		return true
	default:
		return false
	}
}

// shutdown implements service.close, and runs only once.
func (s *service) shutdown() error {
	s.mu.Lock()
	s.setClosed()
	opening, b := s.opening, s.backend
	s.mu.Unlock()
	begun := time.Now()
	if s.closeRequested.Load() || s.isHostGone() { // Otherwise the host may still believe that it holds the locks.
		s.hostSessions.releaseAll(b)
	}
	rest := closeBound - time.Since(begun)
	var stopped error
	if st, ok := b.(Stopper); ok && st.StopTimeout() > 0 && s.stopCtx.Err() == nil {
		ctx, cancel := context.WithTimeout(s.stopCtx, st.StopTimeout())
		stopped = runBounded(ctx.Done(), closeBound, "stop", func() error { return st.Stop(ctx) })
		cancel()
	}
	return errors.Join(stopped, runBounded(s.closing.Done(), rest, "close", func() error {
		if opening != nil {
			<-opening
		}
		s.mu.RLock()
		b := s.backend
		s.mu.RUnlock()
		if b == nil {
			return nil
		}
		s.standIns.wait()
		s.transactions.table.Close()
		return b.Close()
	}))
}

// runBounded runs f and returns its error. If f is still running when timeout has passed since end was
// closed, runBounded returns an error of its own. It abandons f, because the process is about to exit.
func runBounded(end <-chan struct{}, timeout time.Duration, what string, f func() error) error {
	result := make(chan error, 1)
	go func() { result <- f() }()
	select {
	case err := <-result:
		return err
	case <-end:
	}
	late := time.NewTimer(timeout)
	defer late.Stop()
	select {
	case err := <-result:
		return err
	case <-late.C:
		return backend.Errorf(backend.Internal, "", "the backend did not %s within %v", what, closeBound)
	}
}

// awaitShutdown closes the service when the host exits or after two SIGTERMs. It returns true once the service
// is closed and the server should stop, or false if served is closed before shutdown begins.
//
// Service managers signal all processes of a service at once, and the host needs its plugin while it drains. So the first
// SIGTERM only marks the host's exit as intended. A SIGTERM after the close has begun aborts Stopper.Stop. So does the
// host's death, unless only a SIGTERM has asked for the stop.
func (s *service) awaitShutdown(served <-chan struct{}, logger hclog.Logger) bool {
	terminated := make(chan os.Signal, 1)
	signal.Notify(terminated, syscall.SIGTERM)
	defer signal.Stop(terminated)
	gone := s.hostGone

	var closed chan struct{} // Created when closing begins, and closed when it ends.
	begin := func() {
		closed = make(chan struct{})
		go func() {
			_ = s.close() // Serve returns the same error.
			close(closed)
		}()
	}
	var late <-chan time.Time // Fires when the host has had time to receive its answer.
	signaled := false
	for {
		done := closed
		if late != nil {
			done = nil
		}
		select {
		case <-done:
			if !s.closeRequested.Load() || gone == nil {
				return true
			}
			// The host is closing the plugin too. Let it receive its answer, after which it stops the
			// server itself.
			late = time.After(closeBound)
		case <-late:
			return true
		case <-served:
			if closed != nil {
				<-closed
			}
			return closed != nil
		case <-terminated:
			switch {
			case closed != nil:
				logger.Warn("received another SIGTERM: closing the backend immediately")
				s.abortStop()
			case !signaled && !s.closeRequested.Load():
				logger.Info("received SIGTERM: waiting for the host to exit first; send SIGTERM again to close the backend now")
			default:
				logger.Info("received SIGTERM: closing the backend")
				begin()
			}
			signaled = true
		case <-gone:
			gone = nil
			// A host that exits after SIGTERM need not close its plugin, and the service manager waits for both. Any other
			// host was killed, and its successor needs the data directory.
			if !signaled || s.closeRequested.Load() {
				s.abortStop()
			}
			late = nil // Nobody is waiting for an answer any longer.
			if closed == nil {
				logger.Warn("the host is gone: closing the backend")
				begin()
			}
		}
	}
}
