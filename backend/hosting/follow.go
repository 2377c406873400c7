package hosting

import (
	"context"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
)

const (
	// maxLag is how long a host may rely on its caches after the start of the last complete call of the
	// change feed.
	maxLag = 5 * time.Second
	// changesWait is how long a call waits for a change. On an idle storage, the lag reaches twice that.
	changesWait = time.Second
	// changesTimeout bounds a call with a cursor, so that one stuck call does not prolong an outage.
	changesTimeout = 10 * time.Second
	// batchPause is the pause between two complete calls. It limits what a follower costs under write load.
	// The active server ignores invalidations, so it can pause for longer.
	batchPause       = 40 * time.Millisecond
	activeBatchPause = 250 * time.Millisecond
	// minRetryPause and maxRetryPause bound the exponential backoff after a failed call.
	minRetryPause = 50 * time.Millisecond
	maxRetryPause = time.Second
	// probePrefix is a prefix without keys, for calls that only test what the storage answers.
	probePrefix = "chord-standby-probe/"
)

// Follow calls changed with the keys that a host must drop from its caches: those that anybody has changed,
// created or deleted, and those of which this store has returned a version that no longer exists. It misses
// none. It may name a key that has not changed, or no key at all.
//
// If Follow has been unable to tell what changed for five seconds, it names every key that the host has
// read or written, and then every key that the host reads, until it has caught up. For that purpose it
// remembers up to 32 MiB of key names, and names the oldest when it has to forget them. If the storage no
// longer knows what changed in the meantime, Follow also names every key that exists.
//
// The host must not cache what it read before the call. A key may be named as soon as a read of it returns,
// so the host must hold the same lock to read and cache a key as to drop it.
//
// Follow returns once it cannot miss a change, or when the store is closed, and continues in the
// background. It uses the storage's change feed. While the storage has none, Follow keeps the names of all
// keys in memory and scans the whole storage after each change.
func (s *Store) Follow(changed func(keys ...string)) { s.FollowOutages(changed, changed) }

// FollowOutages is Follow for a host that treats an outage differently from a change. Keys that are named
// only because Follow cannot tell what changed go to unverified. If one of them turns out to have changed,
// it also goes to changed. The two are never called concurrently.
func (s *Store) FollowOutages(changed, unverified func(keys ...string)) {
	v := newInvalidator(s, StandbyOptions{Changed: changed, Unverified: unverified}, false)
	s.startFollower(v, true)
	v.awaitStart(s.closeCtx)
}

// A follower reads the change feed and passes the keys to an invalidator.
type follower struct {
	s    *Store
	host *invalidator
	// mayRescan allows the follower to scan a storage that has no change feed.
	mayRescan bool
	// cursor is empty at the start, and after the feed has lost track of the changes.
	cursor backend.Cursor
	// confirmed is when the last complete call began.
	confirmed time.Time
}

// startFollower reports reads and changes to v until the store is closed.
func (s *Store) startFollower(v *invalidator, mayRescan bool) {
	s.mu.Lock()
	all := append([]*invalidator{v}, s.invalidators()...)
	s.followers.Store(&all)
	s.mu.Unlock()
	f := &follower{s: s, host: v, mayRescan: mayRescan}
	s.spawn(v.run)
	s.spawn(f.run)
}

// spawn runs f in a goroutine that Close cancels and waits for. It does nothing if the store is closed.
func (s *Store) spawn(f func(context.Context)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closeCtx.Err() == nil {
		s.running.Go(func() { f(s.closeCtx) })
	}
}

func (f *follower) run(ctx context.Context) {
	for retry := minRetryPause; ctx.Err() == nil; {
		step := f.next
		if f.cursor == "" {
			step = f.start
		}
		err := step(ctx)
		if err == nil {
			retry = minRetryPause
			continue
		}
		f.host.failed(err)
		sleep(ctx, retry)
		retry = min(2*retry, maxRetryPause)
	}
}

// start gets a first cursor. Anything that the host has read until then may be out of date.
func (f *follower) start(ctx context.Context) error {
	began := time.Now()
	r, err := f.s.changes(ctx, backend.ChangesQuery{})
	switch {
	case backend.CodeOf(err) == backend.Unsupported && f.mayRescan:
		f.cursor = rescanUntilFeed(ctx, f.s, f.host)
		return nil
	case backend.CodeOf(err) == backend.Unsupported:
		return backend.Errorf(backend.Unsupported, "", "standby reads begin when you finish the upgrade of the ring: %w", err)
	case err != nil:
		return err
	}
	if err := f.host.startOver(ctx); err != nil {
		return err
	}
	f.cursor = r.Cursor
	f.host.confirm(began)
	return nil
}

// next makes one call with the cursor.
func (f *follower) next(ctx context.Context) error {
	q, began := backend.ChangesQuery{Cursor: f.cursor}, time.Now()
	if began.Sub(f.confirmed) < 2*changesWait { // A follower that is behind has no time to wait.
		q.Wait = changesWait
	}
	bounded, cancel := context.WithTimeout(ctx, changesTimeout)
	r, err := f.s.changes(bounded, q)
	cancel()
	if err != nil {
		switch backend.CodeOf(err) {
		case backend.TooOld, backend.Invalid, backend.Unsupported: // The cursor will never work again.
			f.cursor = ""
			f.host.suspend(err)
		}
		return err
	}
	f.host.name(ctx, r.Keys)
	f.cursor = r.Cursor
	if r.More {
		return nil
	}
	f.confirmed = began
	f.host.confirm(began)
	if f.host.ignored() {
		sleep(ctx, activeBatchPause)
	} else {
		sleep(ctx, batchPause)
	}
	return nil
}

// changes calls the change feed. It fails with Unsupported if the current backend has none.
func (s *Store) changes(ctx context.Context, q backend.ChangesQuery) (*backend.ChangesResult, error) {
	return withBackend(ctx, s, q.Prefix, func(ctx context.Context, b backend.Backend) (*backend.ChangesResult, error) {
		if !backend.CapabilitiesOf(b).Has(backend.CanReportChanges) { // A restarted plugin may be another version.
			return nil, backend.Errorf(backend.Unsupported, q.Prefix, "the storage plugin has no change feed; upgrade it")
		}
		return b.(backend.ChangeFeed).Changes(ctx, q)
	})
}

// sleep returns after d, or when ctx ends.
func sleep(ctx context.Context, d time.Duration) {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
	case <-ctx.Done():
	}
}
