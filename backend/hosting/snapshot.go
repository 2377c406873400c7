package hosting

import (
	"context"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/base/hostkeys"
)

// minListBackoff and maxListBackoff bound the exponential backoff between attempts at a listing.
const (
	minListBackoff = 10 * time.Millisecond
	maxListBackoff = time.Second
)

// FirstPage is the number of entries with values to request while their size is unknown. It is larger than
// backend.FirstPage because an incomplete listing has to be repeated from the start to remain a single
// snapshot.
const FirstPage = 64

// Snapshot returns a listing as of one instant after the call began. If concurrent writes prevent a
// consistent listing, it retries until ctx ends. Concurrent callers with the same query share one listing,
// so many callers cost no more than a few. Callers must not modify the result.
func (s *Store) Snapshot(ctx context.Context, q backend.ListQuery) (*backend.ListResult, error) {
	ctx, cancel := s.withTimeout(ctx)
	defer cancel()
	for pause := minListBackoff; ; pause = min(2*pause, maxListBackoff) {
		a, err := s.joinList(q)
		if err != nil {
			return nil, err
		}
		select {
		case <-a.done:
		case <-ctx.Done():
			return nil, backend.Errorf(backend.NoQuorum, q.Prefix, "the listing did not finish in time: %w", ctx.Err())
		}
		switch backend.CodeOf(a.err) {
		case backend.Conflict, backend.NoQuorum, backend.UnknownOutcome: // The listing may have tried to repair copies.
		default:
			return a.result, a.err
		}
		again := time.NewTimer(pause)
		select {
		case <-again.C:
		case <-ctx.Done():
			again.Stop()
			return nil, backend.WithContextError(ctx, a.err)
		}
	}
}

// A sharedList is a listing that several callers wait for. It may be queued, running or done.
type sharedList struct {
	done   chan struct{}
	result *backend.ListResult
	err    error
}

// joinList returns the next listing for q that has not started yet, queuing one if necessary.
func (s *Store) joinList(q backend.ListQuery) (*sharedList, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closeCtx.Err() != nil {
		return nil, backend.Errorf(backend.Closed, q.Prefix, "the storage was closed; open it again")
	}
	a := s.queuedLists[q]
	if a == nil {
		a = &sharedList{done: make(chan struct{})}
		s.queuedLists[q] = a
		before := s.runningLists[q]
		s.running.Go(func() { s.runList(q, a, before) })
	}
	return a, nil
}

// runList runs the listing a once the previous listing for q is done.
func (s *Store) runList(q backend.ListQuery, a, before *sharedList) {
	if before != nil {
		<-before.done
	}
	s.mu.Lock()
	delete(s.queuedLists, q) // Later callers must get a later listing.
	s.runningLists[q] = a
	s.mu.Unlock()

	a.result, a.err = withBackend(s.closeCtx, s, q.Prefix, func(ctx context.Context, b backend.Backend) (*backend.ListResult, error) {
		return b.List(ctx, q)
	})
	a.result = hostkeys.Hide(a.result) // Older nodes and other plugins list the journal.
	s.mu.Lock()
	if s.runningLists[q] == a {
		delete(s.runningLists, q)
	}
	s.mu.Unlock()
	close(a.done)
}
