package backend

import (
	"context"
	"iter"
	"maps"
	"slices"
	"sync"
	"time"
)

const (
	// followWait is how long one call of Changes waits for a change.
	followWait = time.Minute
	// followReads is how many changed keys Follow reads at a time.
	followReads = 32
)

// Follow yields all entries under prefix, by key, and then each batch of changes, in which a nil entry stands for a
// deleted key. The first map may be empty, and no later one is. A caller that applies them in order to a map of its own
// has a copy that catches up with every change.
//
// A key never goes back to an older version, but Follow may skip versions, and the changes of one transaction may
// arrive in different batches. The maps belong to the caller. Follow itself remembers the name and version of each key.
//
// Follow waits out outages. If the store no longer knows what has changed in the meantime, Follow reads all entries
// again, and yields only the differences. It does the same after each change while the store has no change feed. The
// iteration ends with an error when ctx ends, or after a failure that cannot pass, such as Closed.
func Follow(ctx context.Context, b Backend, prefix string) iter.Seq2[map[string]*Entry, error] {
	return func(yield func(map[string]*Entry, error) bool) {
		f := &follower{b: b, prefix: prefix, known: map[string]version{}}
		for isFirst := true; ; isFirst = false {
			entries, err := f.next(ctx)
			if err != nil {
				yield(nil, err)
				return
			}
			f.keepChanged(entries)
			if (isFirst || len(entries) > 0) && !yield(entries, nil) {
				return
			}
		}
	}
}

// A follower is the state of one iteration of Follow.
type follower struct {
	b      Backend
	prefix string
	// cursor is the position in the change feed. While there is none, index is the result of the last watch.
	cursor Cursor
	index  uint64
	// known holds the version that was last yielded of each key that exists.
	known map[string]version
}

// A version identifies the state of a key, and is zero if the key does not exist. Readers see the end of a session
// before it changes the index.
type version struct {
	index uint64
	held  bool
}

// next returns the entries of the keys that may have changed.
func (f *follower) next(ctx context.Context) (map[string]*Entry, error) {
	if f.cursor != "" {
		result, err := f.changes(ctx, ChangesQuery{Prefix: f.prefix, Cursor: f.cursor, Wait: followWait, Entries: true})
		if err == nil {
			f.cursor = result.Cursor
			return f.readReported(ctx, result)
		}
		if code := CodeOf(err); code != TooOld && code != Unsupported {
			return nil, err
		}
		f.cursor, f.index = "", 0
	}
	// The position comes before the listing, so that no change falls in between.
	first, err := f.changes(ctx, ChangesQuery{Prefix: f.prefix})
	if err == nil {
		f.cursor = first.Cursor
	}
	if CodeOf(err) == Unsupported {
		f.index, err = f.watch(ctx)
	}
	if err != nil {
		return nil, err
	}
	return f.readAll(ctx)
}

// changes calls the change feed. It fails with Unsupported if there is none.
func (f *follower) changes(ctx context.Context, q ChangesQuery) (*ChangesResult, error) {
	if !CapabilitiesOf(f.b).Has(CanReportChanges) {
		return nil, ErrUnsupported
	}
	return retryIdempotent(ctx, func() (*ChangesResult, error) { return f.b.(ChangeFeed).Changes(ctx, q) })
}

// watch waits for a change under the prefix. The first call returns at once.
func (f *follower) watch(ctx context.Context) (uint64, error) {
	watcher, ok := f.b.(Watcher)
	if !ok {
		return 0, Errorf(Invalid, f.prefix, "Follow needs a backend with a change feed or watches, and a %T has neither", f.b)
	}
	return retryIdempotent(ctx, func() (uint64, error) { return watcher.Watch(ctx, WatchQuery{Prefix: f.prefix, After: f.index}) })
}

// readAll returns all entries under the prefix, and nil for each known key that is not among them.
func (f *follower) readAll(ctx context.Context) (map[string]*Entry, error) {
	entries := make(map[string]*Entry, len(f.known))
	for key := range f.known {
		entries[key] = nil
	}
	for e, err := range Items(ctx, patientLister{f.b}, f.prefix) {
		if err != nil {
			return nil, err
		}
		entries[e.Key] = e
	}
	return entries, nil
}

// A patientLister repeats a page that fails, so that a long listing need not start over.
type patientLister struct{ Backend }

func (l patientLister) List(ctx context.Context, q ListQuery) (*ListResult, error) {
	return retryIdempotent(ctx, func() (*ListResult, error) { return l.Backend.List(ctx, q) })
}

// readReported returns the entries of all keys in a result. It reads those that the feed has left out.
func (f *follower) readReported(ctx context.Context, result *ChangesResult) (map[string]*Entry, error) {
	entries := make(map[string]*Entry, len(result.Keys))
	maps.Copy(entries, result.Entries)
	missing := slices.DeleteFunc(result.Keys, func(key string) bool {
		_, included := entries[key]
		return included
	})
	for keys := range slices.Chunk(missing, followReads) {
		read, errs := make([]*Entry, len(keys)), make([]error, len(keys))
		var reading sync.WaitGroup
		for i, key := range keys {
			reading.Go(func() { read[i], errs[i] = getPatiently(ctx, f.b, key) })
		}
		reading.Wait()
		for i, key := range keys {
			if errs[i] != nil {
				return nil, errs[i]
			}
			entries[key] = read[i]
		}
	}
	return entries, nil
}

// keepChanged removes the entries that the caller already has, and records the others.
func (f *follower) keepChanged(entries map[string]*Entry) {
	for key, e := range entries {
		var now version
		if e != nil {
			now = version{index: e.ModifyIndex, held: e.Session != ""}
		}
		switch {
		case now == f.known[key]:
			delete(entries, key)
		case e == nil:
			delete(f.known, key)
		default:
			f.known[key] = now
		}
	}
}
