// Package supervisor restarts a plugin or an embedded node that has died, and makes calls wait for the replacement.
// Packages plugin and hosting use it.
//
// A replacement that is in another ring does not have the host's data. The supervisor refuses it, and stops for good.
package supervisor

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
)

// ErrRestartHost marks an error of Config.Start that no further attempt can overcome. The supervisor stops.
var ErrRestartHost = errors.New("restart the host")

// A Process is a backend that can die.
type Process interface {
	backend.Backend
	Status(context.Context) (*ringadmin.Status, error)
	// Done is closed when the backend has stopped, and Err then says why.
	Done() <-chan struct{}
	Err() error
}

// Config says how to supervise a backend.
type Config struct {
	// Subject names the backend in messages, such as "the storage plugin".
	Subject string
	// Start starts a replacement. If it is nil, the backend is never restarted, and need not be a Process.
	Start func(context.Context) (Process, error)
	// Release, if set, frees what Start needs. It is called once Start will not be called again.
	Release func()
	// MaxFailedStarts is after how many failed starts in a row the supervisor stops. Default: it keeps trying.
	MaxFailedStarts int
	// HasRing is set if the backend's Status reports a ring, in which every replacement must be too.
	HasRing bool
	// Timeout bounds each call that the supervisor makes itself.
	Timeout time.Duration
	// Pause waits before an attempt to restart. Default: it waits for the given time.
	Pause func(context.Context, time.Duration) error
	Log   hclog.Logger
}

// A Supervisor holds the current backend of a host. It is safe for concurrent use.
type Supervisor struct {
	cfg Config
	// ctx is canceled when the supervisor stops. Its cause is the reason, as a *backend.Error.
	ctx  context.Context
	stop context.CancelCauseFunc
	// done is closed when it has stopped, and no backend is left running.
	done      chan struct{}
	markDone  func()
	closeOnce sync.Once
	running   sync.WaitGroup

	// ringKnown is set once ring is known, or if the backend has none.
	ringKnown atomic.Bool
	// ringQuery is a semaphore that is held while a caller queries the ring ID.
	ringQuery chan struct{}

	mu sync.Mutex
	// latest is the backend that calls use, unless failure is set. failure says why it died, or why the last attempt
	// to replace it has failed. changed is closed when a replacement is ready.
	latest  backend.Backend
	failure error
	changed chan struct{}
	// ring is the ID of the ring that holds the host's data.
	ring string
}

// New supervises a backend that is already open. Closing the supervisor closes the backend.
func New(b backend.Backend, cfg Config) *Supervisor {
	s := &Supervisor{cfg: cfg, latest: b, done: make(chan struct{}), changed: make(chan struct{}), ringQuery: make(chan struct{}, 1)}
	s.ctx, s.stop = context.WithCancelCause(context.Background())
	s.markDone = sync.OnceFunc(func() { close(s.done) })
	s.ringKnown.Store(!cfg.HasRing)
	if s.Restarts() {
		s.running.Go(func() { s.supervise(b.(Process)) })
	}
	return s
}

// Restarts reports whether a backend that dies is restarted.
func (s *Supervisor) Restarts() bool { return s.cfg.Start != nil }

// Call calls f with the current backend, and waits for one if it is being restarted. A backend that dies before it
// answers a read or receives a write fails the call with Closed, and Call then repeats f on the replacement.
//
// If f succeeds, but its ring cannot be identified, Call returns the result of f together with UnknownOutcome.
func Call[T any](ctx context.Context, s *Supervisor, key string, f func(context.Context, backend.Backend) (T, error)) (T, error) {
	var dead backend.Backend
	for {
		b, err := s.Await(ctx, key, dead)
		if err != nil {
			var none T
			return none, err
		}
		v, err := f(ctx, b)
		if err == nil {
			err = s.recordRing(ctx, key, b)
		}
		if !s.Restarts() || backend.CodeOf(err) != backend.Closed {
			return v, backend.WithContextError(ctx, err)
		}
		dead = b
	}
}

// Await returns the current backend, waiting while it restarts. It never returns dead, which may be nil.
func (s *Supervisor) Await(ctx context.Context, key string, dead backend.Backend) (backend.Backend, error) {
	for {
		s.mu.Lock()
		b, failure, changed := s.latest, s.failure, s.changed
		s.mu.Unlock()
		switch {
		case s.ctx.Err() != nil:
			return nil, s.stoppedError(key)
		case failure == nil && b != dead:
			return b, nil
		case ctx.Err() != nil:
			return nil, s.notRestartedError(ctx, key, failure)
		}
		select {
		case <-changed:
		case <-s.ctx.Done():
		case <-ctx.Done():
		}
	}
}

func (s *Supervisor) stoppedError(key string) error {
	err := *context.Cause(s.ctx).(*backend.Error)
	err.Key = key
	return &err
}

func (s *Supervisor) notRestartedError(ctx context.Context, key string, failure error) error {
	why := ""
	if failure != nil {
		why = " (" + failure.Error() + ")"
	}
	return backend.Errorf(backend.NotReady, key,
		"%s has died, and its replacement has not started or has not found its ring yet%s: %w", s.cfg.Subject, why, ctx.Err())
}

// Latest returns the current backend or, during a restart, the one that has died.
func (s *Supervisor) Latest() backend.Backend {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.latest
}

// Done returns a channel that is closed after Close, or once a backend has died that cannot be replaced.
func (s *Supervisor) Done() <-chan struct{} { return s.done }

// Err returns why the supervisor has stopped, or nil if it has not. The code is Closed.
func (s *Supervisor) Err() error {
	if s.ctx.Err() == nil {
		return nil
	}
	return s.stoppedError("")
}

// Close stops restarting the backend, and closes it. It is not an error to close twice, or to close after the backend
// has died.
func (s *Supervisor) Close() (err error) {
	s.closeOnce.Do(func() {
		s.mu.Lock()
		s.stop(backend.Errorf(backend.Closed, "", "the storage was closed; open it again"))
		b, isAlive := s.latest, s.failure == nil
		s.mu.Unlock()
		if isAlive {
			err = b.Close()
		}
		if s.Restarts() && backend.CodeOf(err) == backend.Closed {
			err = nil
		}
		s.running.Wait()
		s.markDone()
	})
	return err
}
