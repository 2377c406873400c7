package supervisor

import (
	"context"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/base/grace"
)

// ringPollInterval is how often a replacement is polled until it knows its ring.
const ringPollInterval = 100 * time.Millisecond

// startInRing starts a replacement, and returns it once it is in the ring that holds the host's data. If it is in
// another ring, the supervisor stops.
func (s *Supervisor) startInRing() (Process, error) {
	p, err := s.cfg.Start(s.ctx)
	if err != nil {
		return nil, err
	}
	s.mu.Lock()
	want := s.ring
	s.mu.Unlock()
	if want == "" {
		return p, nil
	}
	have, err := s.awaitRing(p)
	if have == want {
		return p, nil
	}
	_ = p.Close() // The earlier error takes precedence.
	if err != nil {
		return nil, err
	}
	refusal := backend.Errorf(backend.Closed, "",
		"%s has died, and its replacement is in ring %s rather than ring %s, which holds this host's data; "+
			"an in-memory ring is lost; otherwise correct data_dir and seeds and restart the host",
		s.cfg.Subject, have, want)
	s.giveUp(refusal)
	return nil, refusal
}

// awaitRing returns the ID of a replacement's ring, once it has one.
func (s *Supervisor) awaitRing(p Process) (string, error) {
	for {
		ctx, cancel := context.WithTimeout(s.ctx, s.cfg.Timeout)
		status, err := p.Status(ctx)
		cancel()
		switch {
		case err != nil:
			return "", err
		case status.RingID != "":
			return status.RingID, nil
		}
		select {
		case <-time.After(ringPollInterval):
		case <-p.Done():
			return "", backend.Errorf(backend.Closed, "", "it stopped before it had found its ring: %w", p.Err())
		case <-s.ctx.Done():
			return "", s.ctx.Err()
		}
	}
}

// KnowsRing reports whether a call has identified the host's ring, or the backend has none.
func (s *Supervisor) KnowsRing() bool { return s.ringKnown.Load() }

// recordRing records which ring b is in, before the host relies on the result of an operation there. Only
// one of several concurrent callers makes the query.
func (s *Supervisor) recordRing(ctx context.Context, key string, b backend.Backend) error {
	if s.ringKnown.Load() {
		return nil
	}
	// The operation has succeeded, so a caller that gives up just now should still get its result.
	lasting, release := context.WithCancel(context.WithoutCancel(ctx))
	defer release()
	lasting, end := grace.Extend(lasting, grace.Write)
	defer end()
	defer context.AfterFunc(ctx, release)()
	ctx, cancel := context.WithTimeout(lasting, s.cfg.Timeout)
	defer cancel()
	select {
	case s.ringQuery <- struct{}{}:
		defer func() { <-s.ringQuery }()
	case <-ctx.Done():
		return backend.Errorf(backend.UnknownOutcome, key,
			"the operation ran in a ring that is not identified yet, and a restarted node may be in another: %w",
			ctx.Err())
	}
	if s.ringKnown.Load() {
		return nil
	}
	status, err := b.(Process).Status(ctx)
	if err != nil {
		return backend.Errorf(backend.UnknownOutcome, key,
			"%s did not report which ring it is in, and may be in another after a restart: %w", s.cfg.Subject, err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case status.RingID == "", status.RingID == s.ring:
	case s.latest == b && s.failure == nil && s.ring == "":
		s.ring = status.RingID
		s.ringKnown.Store(true)
	default:
		return backend.Errorf(backend.UnknownOutcome, key,
			"%s died before its ring %s was recorded", s.cfg.Subject, status.RingID)
	}
	return nil
}
