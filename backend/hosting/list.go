package hosting

import (
	"context"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/base/sleep"
	"github.com/chord-plugin/chord-plugin/internal/host/hostkeys"
)

// minListBackoff and maxListBackoff bound the exponential backoff between attempts at a listing.
const (
	minListBackoff = 10 * time.Millisecond
	maxListBackoff = time.Second
)

// list gets a listing from the storage, and retries until it is consistent.
func (s *Store) list(ctx context.Context, q backend.ListQuery) (*backend.ListResult, error) {
	ctx, cancel := s.withTimeout(ctx)
	defer cancel()
	list := func(ctx context.Context, b backend.Backend) (*backend.ListResult, error) { return b.List(ctx, q) }
	backoff := sleep.Backoff{Min: minListBackoff, Max: maxListBackoff}
	for {
		result, err := withBackend(ctx, s, q.Prefix, list)
		switch backend.CodeOf(err) {
		case backend.Conflict, backend.NoQuorum, backend.UnknownOutcome: // The listing may have tried to repair copies.
		default:
			return hostkeys.Hide(result), err // Other plugins list the journal.
		}
		if backoff.Wait(ctx) != nil {
			return nil, backend.WithContextError(ctx, err)
		}
	}
}
