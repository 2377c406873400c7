package backend

import (
	"context"
	"errors"
	"iter"
	"maps"
	"slices"
	"time"

	"github.com/chord-plugin/chord-plugin/internal/base/sleep"
)

const (
	// followWait is how long one call of Changes waits for a change.
	followWait = time.Minute
	// relistPause is the time between two listings of a store that has no change feed and refuses a watch.
	relistPause = time.Second
)

// Follow yields all entries under prefix, by key, and then each batch of changes, in which a nil entry stands for a
// deleted key. The first map may be empty, and no later one is. A caller that applies them in order to a map of its own
// has a copy that catches up with every change. After the first, a map ends once it has PageBytes of values,
// however far the caller has fallen behind.
//
// A key never goes back to an older version, but Follow may skip versions, and the changes of one transaction may
// arrive in different batches. The maps belong to the caller. Follow itself remembers the name and version of each key.
//
// Follow waits out outages, and polls while the store has no room for another call that waits. If the store no longer
// knows what has changed in the meantime, Follow reads all entries again, and yields only the differences. It does the
// same after each change while the store has no change feed. The iteration ends with an error when ctx ends, or after a
// failure that cannot pass, such as Closed.
func Follow(ctx context.Context, b Backend, prefix string) iter.Seq2[map[string]*Entry, error] {
	return func(yield func(map[string]*Entry, error) bool) {
		f := &follower{b: b, prefix: prefix, yield: yield, known: map[string]version{}, batch: map[string]*Entry{}, reads: firstReads}
		var err error
		for err == nil {
			err = f.advance(ctx)
		}
		if err != errLoopEnded {
			yield(nil, err)
		}
	}
}

// errLoopEnded means that the caller of Follow has left its loop.
var errLoopEnded = errors.New("the caller wants no more changes")

// A follower is the state of one iteration of Follow.
type follower struct {
	b      Backend
	prefix string
	yield  func(map[string]*Entry, error) bool
	// cursor is the position in the change feed. While there is none, index is the result of the last watch.
	cursor Cursor
	index  uint64
	// known holds the latest version of each key that exists, once it is in a batch.
	known map[string]version
	// batch holds the changes that are yet to be yielded, and bytes is the size of their values.
	batch map[string]*Entry
	bytes int
	// hasYielded is set once the caller has the first map.
	hasYielded bool
	// reads is how many keys to read at once; see readSome.
	reads int
}

// A version identifies the state of a key, and is zero if the key does not exist. Readers see the end of a session
// before it changes the index.
type version struct {
	index uint64
	held  bool
}

// advance waits for changes, unless it has yet to read all entries, and yields them.
func (f *follower) advance(ctx context.Context) error {
	if f.cursor != "" {
		result, err := f.awaitChanges(ctx)
		if err == nil {
			f.cursor = result.Cursor
			return f.readReported(ctx, result)
		}
		if code := CodeOf(err); code != TooOld && code != Unsupported {
			return err
		}
		f.cursor, f.index = "", 0
	}
	// The position comes before the listing, so that no change falls in between.
	if err := f.findPosition(ctx); err != nil {
		return err
	}
	return f.readAll(ctx)
}

// findPosition gets a first cursor. If there is no change feed, it watches the prefix instead.
func (f *follower) findPosition(ctx context.Context) error {
	first, err := retryIdempotent(ctx, func() (*ChangesResult, error) { return f.changes(ctx, 0) })
	if CodeOf(err) == Unsupported {
		return f.watch(ctx)
	}
	if err == nil {
		f.cursor = first.Cursor
	}
	return err
}

// awaitChanges waits for the next result of the change feed. A store limits the calls that wait separately from those
// that do not, so each refusal is followed by a poll.
func (f *follower) awaitChanges(ctx context.Context) (*ChangesResult, error) {
	return retryIdempotent(ctx, func() (*ChangesResult, error) {
		result, refusal := f.changes(ctx, followWait)
		if CodeOf(refusal) != NotReady {
			return result, refusal
		}
		result, err := f.changes(ctx, 0)
		if err != nil || len(result.Keys) > 0 || result.More {
			return result, err
		}
		f.cursor = result.Cursor
		return nil, refusal
	})
}

// changes calls the change feed once. It fails with Unsupported if there is none.
func (f *follower) changes(ctx context.Context, wait time.Duration) (*ChangesResult, error) {
	if !CapabilitiesOf(f.b).Has(CanReportChanges) {
		return nil, ErrUnsupported
	}
	return f.b.(ChangeFeed).Changes(ctx, ChangesQuery{Prefix: f.prefix, Cursor: f.cursor, Wait: wait, Entries: true})
}

// watch waits until something may have changed under the prefix. The first call returns at once.
func (f *follower) watch(ctx context.Context) error {
	watcher, ok := f.b.(Watcher)
	if !ok {
		return Errorf(Invalid, f.prefix, "Follow needs a backend with a change feed or watches, and a %T has neither", f.b)
	}
	index, err := retryIdempotent(ctx, func() (uint64, error) {
		index, err := watcher.Watch(ctx, WatchQuery{Prefix: f.prefix, After: f.index})
		if CodeOf(err) == NotReady && sleep.For(ctx, relistPause) == nil {
			return f.index, nil
		}
		return index, err
	})
	f.index = index
	return err
}

// readAll yields the differences between the entries under the prefix and the known ones.
func (f *follower) readAll(ctx context.Context) error {
	unseen := maps.Clone(f.known)
	for e, err := range Items(ctx, patientLister{f.b}, f.prefix) {
		if err != nil {
			return err
		}
		delete(unseen, e.Key)
		f.add(e.Key, e)
		if !f.hasYielded || f.bytes < PageBytes {
			continue
		}
		if err := f.flush(); err != nil {
			return err
		}
	}
	for key := range unseen {
		f.add(key, nil)
	}
	return f.flush()
}

// A patientLister repeats a page that fails, so that a long listing need not start over.
type patientLister struct{ Backend }

func (l patientLister) List(ctx context.Context, q ListQuery) (*ListResult, error) {
	return retryIdempotent(ctx, func() (*ListResult, error) {
		page, err := l.Backend.List(ctx, q)
		if CodeOf(err) == Conflict { // So many keys may never hold still together.
			q.Limit = max(q.Limit/2, 1)
		}
		return page, err
	})
}

// readReported yields the keys of a result. It reads those whose entries the feed has left out.
func (f *follower) readReported(ctx context.Context, result *ChangesResult) error {
	for key, e := range result.Entries {
		f.add(key, e)
	}
	unread := slices.DeleteFunc(result.Keys, func(key string) bool {
		_, included := result.Entries[key]
		return included
	})
	for len(unread) > 0 {
		var err error
		unread, err = f.readSome(ctx, unread)
		if err == nil && f.bytes >= PageBytes {
			err = f.flush()
		}
		if err != nil {
			return err
		}
	}
	return f.flush()
}

// add puts an entry into the batch, unless the caller already has it.
func (f *follower) add(key string, e *Entry) {
	var now version
	if e != nil {
		now = version{index: e.ModifyIndex, held: e.Session != ""}
	}
	if now == f.known[key] {
		return
	}
	f.batch[key] = e
	if e == nil {
		delete(f.known, key)
		return
	}
	f.known[key] = now
	f.bytes += len(e.Value)
}

// flush yields the batch, if it has changes or is the first.
func (f *follower) flush() error {
	if f.hasYielded && len(f.batch) == 0 {
		return nil
	}
	batch := f.batch
	f.batch, f.bytes, f.hasYielded = map[string]*Entry{}, 0, true
	if !f.yield(batch, nil) {
		return errLoopEnded
	}
	return nil
}
