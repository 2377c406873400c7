package hosting

import (
	"context"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
)

// awaitRejoin waits until a restarted plugin knows its ring. If that is not the ring that holds the host's
// data, awaitRejoin records the mismatch and returns an error.
func (s *Store) awaitRejoin(c supervised) error {
	s.mu.Lock()
	ring := s.ring
	s.mu.Unlock()
	for ring != "" {
		ctx, cancel := s.withTimeout(s.closeCtx)
		status, err := c.Status(ctx)
		cancel()
		switch {
		case err != nil:
			return err
		case status.RingID == ring:
			return nil
		case status.RingID != "":
			s.mu.Lock()
			defer s.mu.Unlock()
			s.wrongRing = status.RingID
			close(s.changed)
			s.changed = make(chan struct{})
			err = s.wrongRingError("")
			s.log.Error("the storage is no longer used", "error", err)
			return err
		}
		select {
		case <-time.After(ringPollInterval):
		case <-c.Done():
			return backend.Errorf(backend.Closed, "", "it stopped before it had found its ring")
		case <-s.closeCtx.Done():
			return s.closeCtx.Err()
		}
	}
	return nil
}

// wrongRingError returns the error with which every call fails once the plugin has been found in a
// different ring. The caller holds mu.
func (s *Store) wrongRingError(key string) error {
	return backend.Errorf(backend.Closed, key,
		"%s has died, and its replacement is in ring %s rather than ring %s, which holds this host's data; "+
			"an in-memory ring is lost; otherwise correct data_dir and seeds and restart the host",
		s.stanza.subject(), s.wrongRing, s.ring)
}

// recordRing records which ring b is in, before the host relies on the result of an operation there. Only
// one of several concurrent callers makes the query.
func (s *Store) recordRing(ctx context.Context, key string, b backend.Backend) error {
	if s.ringKnown.Load() {
		return nil
	}
	ctx, cancel := s.withTimeout(ctx)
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
	status, err := b.(backend.Admin).Status(ctx)
	if err != nil {
		return backend.Errorf(backend.UnknownOutcome, key,
			"%s did not report which ring it is in, and may be in another after a restart: %w", s.stanza.subject(), err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case status.RingID == "", status.RingID == s.ring:
	case s.current == b && s.ring == "":
		s.ring = status.RingID
		s.ringKnown.Store(true)
	default:
		return backend.Errorf(backend.UnknownOutcome, key,
			"%s died before its ring %s was recorded", s.stanza.subject(), status.RingID)
	}
	return nil
}
