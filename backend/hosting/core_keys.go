package hosting

import (
	"context"
	"math"
	"strings"
	"sync"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/base/sleep"
	"github.com/chord-plugin/chord-plugin/internal/host/hostkeys"
	"github.com/chord-plugin/chord-plugin/internal/host/mirror"
)

// A host that finds no keyring initializes the storage, and a standby that finds no address of the active server
// cannot forward. A view of a server without the lock can be of any age. So such a server reports a key under core/
// as missing only if the storage has just said so. The one exception is readForReload.

// outageReadTimeout bounds a read that would keep a server without a quorum from stepping down, or from
// reporting its health.
const outageReadTimeout = 500 * time.Millisecond

// distrustsView reports whether a view is no evidence that a key, or a key under a prefix, is missing.
func (s *Store) distrustsView(key string) bool {
	if s.mirror.Load() == nil || !strings.HasPrefix(key, hostkeys.Core) {
		return false
	}
	t := s.term.Load()
	return t == nil || t.over()
}

// getCore is Get for a key of which distrustsView is true.
func (s *Store) getCore(ctx context.Context, key string) (*backend.Entry, error) {
	if e := entryIn(s.view(ctx), key); e != nil {
		return e, nil
	}
	remote := func(ctx context.Context) (*backend.Entry, error) { return s.get(ctx, key) }
	if s.mustBeCurrent(key) {
		return remote(ctx)
	}
	patience := s.patienceForMissing()
	if last, _ := s.mirror.Load().Last(); entryIn(last, key) != nil {
		patience = outageReadTimeout
	}
	e, err := readCore(ctx, s, key, patience, remote)
	if err == nil || backend.CodeOf(err) == backend.Closed {
		return e, err
	}
	if known := entryIn(s.lastResort(), key); known != nil {
		s.standby.reloads.fail()
		return known, nil
	}
	return nil, err
}

// entryIn returns the entry of a key in a view, or nil if there is no view, no entry, or the scratch files fail.
func entryIn(view *mirror.View, key string) *backend.Entry {
	if view == nil {
		return nil
	}
	e, _ := view.Get(key)
	return e
}

// patienceForMissing returns how long a server without a quorum waits for what only the storage can answer. A standby
// cannot seal itself while it looks for an update of its keyring. But a takeover does not survive a failed read.
func (s *Store) patienceForMissing() time.Duration {
	if s.term.Load().reloadsKeyring() {
		return math.MaxInt64
	}
	return mirror.MaxLag
}

// reloadMayUseLastView reports whether a key belongs to the reload of the keyring at a server that has no current view,
// but an earlier one that shows an initialized storage.
func (s *Store) reloadMayUseLastView(ctx context.Context, key string) bool {
	if !s.term.Load().reloadsKeyring() || !strings.HasPrefix(key, hostkeys.Core) || s.view(ctx) != nil {
		return false
	}
	last, _ := s.mirror.Load().Last()
	return entryIn(last, hostkeys.Keyring) != nil
}

// readForReload reads from the storage, or from the last view once the lock is lost and the storage does not answer.
// The takeover then fails at its first write, which hosts survive. If the read waited for a quorum instead, a restart of
// the agent would fail it, and the host would shut down or never ask for the lock again.
func readForReload[T any](ctx context.Context, s *Store, key string, local func(*mirror.View) (T, error), remote func(context.Context) (T, error)) (T, error) {
	v, err := readCore(ctx, s, key, outageReadTimeout, remote)
	if view := s.lastResort(); err != nil && view != nil {
		return local(view)
	}
	return v, err
}

// readCore reads from the storage. After patience, it gives up as soon as the server seems to have no quorum.
func readCore[T any](ctx context.Context, s *Store, key string, patience time.Duration, remote func(context.Context) (T, error)) (T, error) {
	var watching sync.WaitGroup
	defer watching.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	watching.Go(func() {
		_ = sleep.For(ctx, patience)
		for ctx.Err() == nil && s.lastResort() == nil {
			_ = sleep.For(ctx, outageReadTimeout)
		}
		cancel()
	})
	return readRemote(ctx, s, key, remote)
}

// lastResort returns the last view of a server that is not active and seems to have no quorum, and otherwise nil.
func (s *Store) lastResort() *mirror.View {
	if !s.distrustsView(hostkeys.Core) {
		return nil
	}
	view, asOf := s.mirror.Load().Last()
	if s.deposed() || mirror.Lag(asOf) >= mirror.MaxLag {
		return view
	}
	return nil
}

// confirmMissing returns a conflict if the storage has a key that a transaction's view lacks.
func (s *Store) confirmMissing(ctx context.Context, key string) error {
	e, err := readCore(ctx, s, key, s.patienceForMissing(), func(ctx context.Context) (*backend.Entry, error) { return s.get(ctx, key) })
	if err == nil && e != nil {
		return errChanged(key)
	}
	return err
}
