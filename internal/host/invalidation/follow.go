package invalidation

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/base/sleep"
	"github.com/chord-plugin/chord-plugin/internal/host/hostkeys"
)

const (
	// ChangesWait is how long a call waits for a change. On an idle storage, the lag reaches twice that.
	ChangesWait = time.Second
	// changesTimeout bounds a call with a cursor, so that one stuck call does not prolong an outage.
	changesTimeout = 10 * time.Second
	// BatchPause is the pause between two complete calls. It limits what a follower costs under write load.
	BatchPause = 40 * time.Millisecond
	// minRetryPause and maxRetryPause bound the exponential backoff after a failed call.
	minRetryPause = 50 * time.Millisecond
	maxRetryPause = time.Second
	// probePrefix is a prefix without keys, for calls that only test what the storage answers.
	probePrefix = "chord-standby-probe/"
)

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

// Follow implements hosting.Store.FollowOutages.
func (o *Observer) Follow(changed, unverified func(keys ...string)) {
	v := o.add(Host{Changed: changed, Unverified: unverified}, false)
	o.store.Go((&follower{s: o.store, host: v}).run)
	v.awaitStart(o.store.Context)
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
	r, err := f.s.Changes(ctx, backend.ChangesQuery{})
	if backend.CodeOf(err) == backend.Unsupported {
		return f.watch(ctx)
	}
	if err != nil {
		return err
	}
	if f.host.Reset() || f.watched != 0 {
		f.s.Log.Warn("standby_reads: changes were missed; invalidating all keys")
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
	waiting, cancel := context.WithTimeout(ctx, ChangesWait)
	defer cancel()
	index, err := f.s.Watch(waiting, f.watched)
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
		_, err = f.s.List(ctx, backend.ListQuery{Prefix: probePrefix, Limit: 1})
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
		r, err := f.s.List(ctx, q)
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
	if began.Sub(f.confirmed) < 2*ChangesWait { // A follower that is behind has no time to wait.
		q.Wait = ChangesWait
	}
	bounded, cancel := context.WithTimeout(ctx, changesTimeout)
	r, err := f.s.Changes(bounded, q)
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
	_ = sleep.For(ctx, BatchPause)
	return nil
}
