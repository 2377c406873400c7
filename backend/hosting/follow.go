package hosting

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/base/hostkeys"
	"github.com/chord-plugin/chord-plugin/internal/base/sleep"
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
	batchPause = 40 * time.Millisecond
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
// keys in memory, and names them all after each change, at most once a second.
//
// Deprecated: Use [Store.FollowAsStandby], or [Store.ReadLocally] in place of a cache.
func (s *Store) Follow(changed func(keys ...string)) { s.FollowOutages(changed, changed) }

// FollowOutages is Follow for a host that treats an outage differently from a change. Keys that are named
// only because Follow cannot tell what changed go to unverified. If one of them turns out to have changed,
// it also goes to changed. The two are never called concurrently.
//
// Deprecated: Use [Store.FollowAsStandby], or [Store.ReadLocally] in place of a cache.
func (s *Store) FollowOutages(changed, unverified func(keys ...string)) {
	v := newInvalidator(s, StandbyOptions{Changed: changed, Unverified: unverified}, false)
	s.addInvalidator(v)
	s.spawn((&follower{s: s, host: v}).run)
	v.awaitStart(s.closeCtx)
}

// A follower reads the change feed and passes the keys to an invalidator.
type follower struct {
	s    *Store
	host *invalidator
	// watched is the last index of a storage that has no change feed, and names are the keys that it had then.
	watched uint64
	names   []string
	// cursor is empty at the start, and after the feed has lost track of the changes.
	cursor backend.Cursor
	// confirmed is when the last complete call began.
	confirmed time.Time
}

// addInvalidator reports reads to v until the store is closed.
func (s *Store) addInvalidator(v *invalidator) {
	s.mu.Lock()
	all := append([]*invalidator{v}, s.invalidators()...)
	s.followers.Store(&all)
	s.mu.Unlock()
	s.spawn(v.run)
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
	backoff := sleep.Backoff{Min: minRetryPause, Max: maxRetryPause}
	for ctx.Err() == nil {
		step := f.next
		if f.cursor == "" {
			step = f.start
		}
		err := step(ctx)
		if err == nil {
			backoff.Reset()
			continue
		}
		f.host.Failed(err)
		_ = backoff.Wait(ctx)
	}
}

// start gets a first cursor. Anything that the host has read until then may be out of date.
func (f *follower) start(ctx context.Context) error {
	began := time.Now()
	r, err := f.s.changes(ctx, backend.ChangesQuery{})
	if backend.CodeOf(err) == backend.Unsupported {
		return f.watch(ctx)
	}
	if err != nil {
		return err
	}
	if f.host.Reset() || f.watched != 0 {
		f.s.log.Warn("standby_reads: changes were missed; invalidating all keys")
		f.host.Changed(ctx, f.names)
		// A host learns of some new keys only when they are named.
		if err := f.eachPage(ctx, func(names []string) { f.host.Changed(ctx, names) }); err != nil {
			return err
		}
	}
	f.cursor, f.watched, f.names = r.Cursor, 0, nil
	f.host.Confirm(began)
	return nil
}

// watch stands in for one call of a change feed that the storage does not have. After any change, it names all keys.
func (f *follower) watch(ctx context.Context) error {
	began := time.Now()
	waiting, cancel := context.WithTimeout(ctx, changesWait)
	defer cancel()
	index, err := withBackend(waiting, f.s, "", func(ctx context.Context, b backend.Backend) (uint64, error) {
		if !backend.CapabilitiesOf(b).Has(backend.CanWatch) {
			return 0, backend.Errorf(backend.Unsupported, "", "the storage has neither a change feed nor watches")
		}
		return b.(backend.Watcher).Watch(ctx, backend.WatchQuery{After: f.watched})
	})
	switch {
	case err == nil:
		var names []string
		if err = f.eachPage(ctx, func(page []string) { names = append(names, page...) }); err == nil {
			if f.host.Reset() || f.watched != 0 {
				f.host.Changed(ctx, append(f.names, names...))
			}
			f.watched, f.names = index, names
		}
	case errors.Is(err, context.DeadlineExceeded) && f.watched != 0: // The storage is quiet, or unreachable.
		_, err = f.s.Snapshot(ctx, backend.ListQuery{Prefix: probePrefix, Limit: 1})
	}
	if err == nil {
		f.host.Confirm(began)
		<-waiting.Done()
	}
	return err
}

// eachPage calls take with the names of all keys.
func (f *follower) eachPage(ctx context.Context, take func(names []string)) error {
	for q := (backend.ListQuery{Limit: backend.PageSize}); ; {
		r, err := f.s.Snapshot(ctx, q)
		if err != nil {
			return err
		}
		if take(r.Names()); !r.More || len(r.Items) == 0 {
			return nil
		}
		q.After = r.Items[len(r.Items)-1].Name
	}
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
	f.host.Changed(ctx, slices.DeleteFunc(r.Keys, hostkeys.InJournal))
	f.cursor = r.Cursor
	if r.More {
		return nil
	}
	f.confirmed = began
	f.host.Confirm(began)
	_ = sleep.For(ctx, batchPause)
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
