package hosting

// This file finds changed keys in a storage without a change feed: a ring below level 3, or a plugin of
// version 0.2 or older. Delete it, with invalidator.outdated and follower.mayRescan, when the adapters stop
// supporting those.

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
)

const (
	// scanInterval is the minimum time between two full scans of the storage.
	scanInterval = time.Second
	// longScan is how long a scan may run before a watch is started alongside it. A node of version 0.2.0
	// or older can miss a change unless the index is passed back within 20 s.
	longScan = 10 * time.Second
	// probeInterval is the time between two checks that the storage answers. A watch cannot tell a quiet
	// storage from an unreachable one.
	probeInterval = time.Second
)

// A rescanner scans the whole storage whenever a watch reports a change, and compares the scans.
//
// That finds every key whose cached version matches the earlier scan. It cannot find a version that no scan
// saw, such as one that was created and deleted between two scans. So the invalidator also compares every
// read with the last scan, and queues its key unless the two agree.
type rescanner struct {
	s    *Store
	host *invalidator
	// after is the watch index from before the last successful scan, and seen holds the modify index of
	// every key in that scan.
	after uint64
	seen  map[string]uint64
	// rescan is set if the storage changed, or may have changed, during the last scan.
	rescan bool

	mu sync.Mutex
	// scanning is set while the scans succeed.
	scanning bool
}

// rescanUntilFeed reports changes to host until the storage has a change feed, and returns the cursor with
// which to go on. It returns an empty cursor if the caller has to start over.
func rescanUntilFeed(ctx context.Context, s *Store, host *invalidator) (cursor backend.Cursor) {
	s.log.Warn("standby_reads: the storage has no change feed yet; until it does, this server scans all keys after each change")
	f := &rescanner{s: s, host: host}
	scans, stop := context.WithCancel(ctx)
	var probing sync.WaitGroup
	probing.Go(func() {
		defer stop()
		cursor = f.probe(ctx)
	})
	for scans.Err() == nil {
		f.next(scans)
	}
	probing.Wait()
	if ctx.Err() != nil {
		return ""
	}
	// The last scan begins after the cursor was taken, so no change falls between the two.
	now, err := f.scan(ctx)
	if err == nil {
		err = f.report(ctx, now)
	}
	host.mu.Lock()
	host.outdated = nil
	host.named.recordAll(s.clock.Add(1)) // Reads that are under way can no longer be compared with a scan.
	host.mu.Unlock()
	if err != nil {
		host.suspend(err)
		return ""
	}
	s.log.Info("standby_reads: the storage now has a change feed, so the scans have stopped")
	return cursor
}

// next waits for a change and reports the changed keys. Unless it makes the first scan, it takes at least
// scanInterval.
func (f *rescanner) next(ctx context.Context) {
	began, first := time.Now(), f.seen == nil
	index, now, err := f.poll(ctx)
	if err == nil {
		err = f.report(ctx, now)
	}
	if ctx.Err() != nil {
		return
	}
	f.mu.Lock()
	if err != nil {
		f.host.suspend(err)
	} else {
		f.after = index
		if !f.scanning {
			f.host.confirm(time.Now())
		}
	}
	f.scanning = err == nil
	f.mu.Unlock()
	if !first || err != nil {
		sleep(ctx, scanInterval-time.Since(began))
	}
}

// report names the keys in which a scan differs from the previous one.
func (f *rescanner) report(ctx context.Context, now map[string]uint64) error {
	f.host.mu.Lock()
	f.host.outdated = func(key string, version uint64) bool { return !matches(version, now[key]) }
	f.host.mu.Unlock()
	if f.seen != nil {
		f.host.name(ctx, changedKeys(f.seen, now))
	} else if err := f.host.startOver(ctx); err != nil {
		return err
	}
	f.seen = now
	return nil
}

// probe checks that the storage answers, until it has a change feed or ctx ends. It returns a first cursor.
func (f *rescanner) probe(ctx context.Context) backend.Cursor {
	for sleep(ctx, probeInterval); ctx.Err() == nil; sleep(ctx, probeInterval) {
		began := time.Now()
		bounded, cancel := context.WithTimeout(ctx, maxLag)
		// A listing needs a quorum of every part of the ring, whether or not any key has the prefix.
		_, err := withBackend(bounded, f.s, probePrefix, func(ctx context.Context, b backend.Backend) (*backend.ListResult, error) {
			return b.List(ctx, backend.ListQuery{Prefix: probePrefix, Limit: 1})
		})
		cancel()
		if err != nil {
			f.host.failed(err)
			continue
		}
		f.mu.Lock()
		if f.scanning {
			f.host.confirm(began)
		}
		f.mu.Unlock()
		if r, err := f.s.changes(ctx, backend.ChangesQuery{}); err == nil {
			return r.Cursor
		}
	}
	return ""
}

// poll waits for a change, and returns its index and the modify index of every key after the change. If the
// watch times out, poll returns the previous scan.
func (f *rescanner) poll(ctx context.Context) (index uint64, now map[string]uint64, err error) {
	index = f.after
	if !f.rescan {
		var timedOut bool
		if index, timedOut, err = f.watch(ctx, f.after); timedOut {
			return f.after, f.seen, nil
		}
		if err != nil {
			return 0, nil, err
		}
	}
	done := f.watchDuringScan(ctx, index)
	now, err = f.scan(ctx)
	last, woken := done()
	if f.rescan = woken && err == nil; f.rescan {
		index = last
	}
	return index, now, err
}

// watch waits up to the operation timeout for a change after the given index. timedOut reports that there
// was none.
func (f *rescanner) watch(ctx context.Context, after uint64) (index uint64, timedOut bool, err error) {
	began := time.Now()
	index, err = withBackend(ctx, f.s, "", func(ctx context.Context, b backend.Backend) (uint64, error) {
		watcher, ok := b.(backend.Watcher)
		if !ok {
			return 0, backend.Errorf(backend.Invalid, "", "the storage does not support watches")
		}
		return watcher.Watch(ctx, backend.WatchQuery{After: after})
	})
	timedOut = after > 0 && backend.CodeOf(err) == backend.NoQuorum && time.Since(began) > f.s.stanza.timeout/2
	return index, timedOut, err
}

// watchDuringScan keeps watching in the background if a scan takes longer than longScan. The returned
// function stops the watch, and reports the latest index and whether anything may have changed.
func (f *rescanner) watchDuringScan(ctx context.Context, index uint64) (done func() (last uint64, woken bool)) {
	ctx, cancel := context.WithCancel(ctx)
	ended := make(chan struct{})
	woken := false
	go func() {
		defer close(ended)
		pause := time.NewTimer(longScan)
		defer pause.Stop()
		for {
			select {
			case <-pause.C:
			case <-ctx.Done():
				return
			}
			delay := scanInterval
			switch now, timedOut, err := f.watch(ctx, index); {
			case err == nil:
				index, woken = now, true
			case ctx.Err() != nil:
				return
			case timedOut:
				delay = 0 // The node wakes a caller that does not return at once, which would cause another scan.
			default:
				woken = true // A failed watch may have missed a change.
			}
			pause.Reset(delay)
		}
	}()
	return func() (uint64, bool) {
		cancel()
		<-ended
		return index, woken
	}
}

// scan returns the modify index of every key. Each page has its own timeout, so the scan as a whole may
// take as long as it needs.
func (f *rescanner) scan(ctx context.Context) (map[string]uint64, error) {
	now := map[string]uint64{}
	for q := (backend.ListQuery{Values: true, Limit: FirstPage}); ; {
		r, err := f.s.Snapshot(ctx, q)
		if err != nil {
			return nil, err
		}
		for _, it := range r.Items {
			now[it.Name] = it.Entry.ModifyIndex
			q.After = it.Name
		}
		if !r.More || len(r.Items) == 0 {
			return now, nil
		}
		q.Limit = backend.NextPage(r, q)
	}
}

// changedKeys returns the keys that differ between two scans, sorted.
func changedKeys(old, now map[string]uint64) []string {
	different := map[string]bool{}
	for key, index := range now {
		if old[key] != index {
			different[key] = true
		}
	}
	for key := range old {
		if _, ok := now[key]; !ok {
			different[key] = true
		}
	}
	return slices.Sorted(maps.Keys(different))
}
