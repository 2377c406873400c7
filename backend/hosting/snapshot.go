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

// FirstPage is the number of entries with values to request while their size is unknown. It is larger than
// backend.FirstPage because an incomplete listing has to be repeated from the start to remain a single
// snapshot.
//
// Deprecated: Read pages of any size in a transaction from [Store.BeginSnapshot].
const FirstPage = 64

// Snapshot returns a listing as of one instant after the call began. If concurrent writes prevent a
// consistent listing, it retries until ctx ends. Callers must not modify the result.
//
// Deprecated: Use [Store.List] or [Tx.List], which read from the mirror when they can.
func (s *Store) Snapshot(ctx context.Context, q backend.ListQuery) (*backend.ListResult, error) {
	return s.list(ctx, q)
}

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
			return hostkeys.Hide(result), err // Older nodes and other plugins list the journal.
		}
		if backoff.Wait(ctx) != nil {
			return nil, backend.WithContextError(ctx, err)
		}
	}
}
