package hosting

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
)

const (
	// followPause is the least time between two readings of the whole storage.
	followPause = time.Second
	// followBeside is after how long a reading is no longer alone: a watch goes on beside it.
	// Watches miss nothing only for who passes their index on within 20 s.
	followBeside = 10 * time.Second
	// followAlarm is how long following may fail until the log has errors and not
	// warnings.
	followAlarm = time.Minute
	// probePause is the time between two checks that the storage answers, and probeTimeout is
	// how long one may take. A watch cannot tell a quiet storage from an unreachable one.
	probePause   = 2 * time.Second
	probeTimeout = 4 * time.Second
	// probePrefix is what a check lists. A listing needs a quorum of every part of the ring,
	// whether or not any key has the prefix.
	probePrefix = "chord-standby-probe/"
)

// Follow calls changed with the keys that a host must drop from its caches: those that anybody
// has changed, created or deleted, and those of which this store has returned a version that no
// longer exists. It misses none. It may name a key that has not changed, or no key at all. When
// the storage cannot be reached or scanned, it names every key that it knows, and then every key
// that the host reads, until the storage is back.
//
// The host must not cache what it read before the call. A key may be named as soon as a read of it
// returns, so the host must hold the same lock to read and cache a key as to drop it.
//
// Follow returns after the first scan of the storage, which it retries until the store is
// closed, and then continues in the background. It keeps the names of all keys in memory and
// scans the whole storage after each change, because a watch does not say which key changed.
func (s *Store) Follow(changed func(keys ...string)) { s.FollowOutages(changed, changed) }

// FollowOutages is Follow for a host that treats an outage differently from a change. Keys that
// are named only because the storage cannot be reached or scanned go to unverified. If one of
// them turns out to have changed, it also goes to changed. The two are never called concurrently.
func (s *Store) FollowOutages(changed, unverified func(keys ...string)) {
	f := &follower{s: s, host: newInvalidator(changed, unverified)}
	s.mu.Lock()
	all := append(slices.Clone(s.invalidators()), f.host)
	s.followers.Store(&all) // before the first scan, which can miss a key that is read meanwhile
	s.mu.Unlock()
	f.next()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.life.Err() != nil {
		return
	}
	s.running.Go(func() { f.host.run(s.life) })
	s.running.Go(f.probe)
	s.running.Go(func() {
		for s.life.Err() == nil {
			f.next()
		}
	})
}

// A follower is a call of Follow.
type follower struct {
	s    *Store
	host *invalidator
	// after is the index before the last reading that succeeded, and seen are the
	// modify indexes of all keys that it found.
	after uint64
	seen  map[string]uint64
	// again: something changed while it was read, or may have.
	again bool
	// failing is when the scans began to fail, or zero.
	failing time.Time
}

// next looks until that succeeds or the store is closed, and says what changed. It takes
// followPause at least, the first time excepted.
func (f *follower) next() {
	for f.s.life.Err() == nil {
		pause := time.NewTimer(followPause)
		first := f.after == 0
		index, now, err := f.look()
		switch {
		case f.s.life.Err() != nil:
		case err != nil:
			f.failed(err)
		default:
			var different []string
			if !first {
				different = differences(f.seen, now)
			}
			f.host.scanned(now, different)
			f.host.setOutage(scanFails, false)
			f.after, f.seen, f.failing = index, now, time.Time{}
		}
		if !first || err != nil {
			select {
			case <-pause.C:
			case <-f.s.life.Done():
			}
		}
		pause.Stop()
		if err == nil {
			return
		}
	}
}

// probe checks that the storage answers, until the store is closed.
func (f *follower) probe() {
	pause := time.NewTimer(probePause)
	defer pause.Stop()
	for down := false; ; pause.Reset(probePause) {
		select {
		case <-pause.C:
		case <-f.s.life.Done():
			return
		}
		ctx, cancel := context.WithTimeout(f.s.life, probeTimeout)
		_, err := on(ctx, f.s, probePrefix, func(ctx context.Context, b backend.Backend) (*backend.ListResult, error) {
			return b.List(ctx, backend.ListQuery{Prefix: probePrefix, Limit: 1})
		})
		cancel()
		switch {
		case f.s.life.Err() != nil:
			return
		case err != nil && !down:
			f.s.log.Warn("standby_reads: the storage does not answer; cached keys are invalidated until it does", "error", err)
		case err == nil && down:
			f.s.log.Info("standby_reads: the storage answers again")
		}
		down = err != nil
		f.host.setOutage(unreachable, down)
	}
}

// failed reports a failed watch or scan. The host cannot trust its caches until one succeeds.
func (f *follower) failed(err error) {
	if f.after != 0 {
		f.host.setOutage(scanFails, true)
	}
	if f.failing.IsZero() {
		f.failing = time.Now()
	}
	log, since := f.s.log.Warn, time.Since(f.failing)
	if since >= followAlarm {
		log = f.s.log.Error
	}
	what := "standby_reads: the storage does not say what changed; asking again, and until then all known keys count as changed"
	if f.after == 0 {
		what = "standby_reads: the storage cannot be read, and the host does not start before it was once; trying again"
	}
	log(what, "failing_for", since.Round(time.Second), "error", err)
}

// look waits for a change and returns its index, with the modify index of every key
// after it. When nothing changes for long it returns what is known.
func (f *follower) look() (index uint64, now map[string]uint64, err error) {
	index = f.after
	if !f.again {
		var over bool
		if index, over, err = f.watch(f.s.life, f.after); over {
			return f.after, f.seen, nil
		}
		if err != nil {
			return 0, nil, err
		}
	}
	done := f.beside(index)
	now, err = f.read()
	last, woken := done()
	if f.again = woken && err == nil; f.again {
		index = last
	}
	return index, now, err
}

// watch waits for a change after an index, as long as an operation may take; over says
// that there was none.
func (f *follower) watch(ctx context.Context, after uint64) (index uint64, over bool, err error) {
	began := time.Now()
	index, err = on(ctx, f.s, "", func(ctx context.Context, b backend.Backend) (uint64, error) {
		watcher, ok := b.(backend.Watcher)
		if !ok {
			return 0, backend.Errorf(backend.Invalid, "", "the storage has no watches")
		}
		return watcher.Watch(ctx, backend.WatchQuery{After: after})
	})
	over = after > 0 && backend.CodeOf(err) == backend.NoQuorum && time.Since(began) > f.s.stanza.timeout/2
	return index, over, err
}

// beside watches on while the storage is read, if that takes long. What it returns ends
// that, and says which index was the last, and whether there was any.
func (f *follower) beside(index uint64) (done func() (last uint64, woken bool)) {
	ctx, cancel := context.WithCancel(f.s.life)
	ended := make(chan struct{})
	woken := false
	go func() {
		defer close(ended)
		pause := time.NewTimer(followBeside)
		defer pause.Stop()
		for {
			select {
			case <-pause.C:
			case <-ctx.Done():
				return
			}
			if now, over, err := f.watch(ctx, index); err == nil {
				index, woken = now, true
			} else if !over && ctx.Err() == nil {
				woken = true // for all that is known
			}
			pause.Reset(followPause)
		}
	}()
	return func() (uint64, bool) {
		cancel()
		<-ended
		return index, woken
	}
}

// read returns the modify index of every key. Each listing has a time of its own, so
// that a reading may take as long as it needs.
func (f *follower) read() (map[string]uint64, error) {
	now := map[string]uint64{}
	for q := (backend.ListQuery{Values: true, Limit: FirstPage}); ; {
		r, err := f.s.Snapshot(f.s.life, q)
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

// differences are the keys that are not the same in both, sorted.
func differences(old, now map[string]uint64) []string {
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
