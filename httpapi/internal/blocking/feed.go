package blocking

import (
	"context"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
)

const (
	// pollWait is how long one call of the feed waits for a change.
	pollWait = time.Minute
	// maxSkippedPages is how many incomplete results of the feed a reader skips before it reports a change. Each page
	// of a backlog would otherwise cause another listing.
	maxSkippedPages = 64
)

// A feedReader finds out from the change feed whether a view may have changed. It can wait for that in the
// background, so that a busy prefix has its next change reported by the time that it has been listed.
//
// Only one goroutine may call its methods.
type feedReader struct {
	feed    backend.ChangeFeed
	source  Source
	timeout time.Duration

	// cursor is empty before the first call of the feed, and after the feed has rejected it.
	cursor backend.Cursor
	// changed is set when the feed reports a key of the view, or rejects the cursor.
	changed bool
	// reported holds those keys, unless partial is set. It has room for maxReported of them.
	reported    map[string]struct{}
	partial     bool
	maxReported atomic.Int64

	// done is not nil while a watch owns cursor, changed, reported and partial.
	// It receives the result of the watch.
	done   chan error
	cancel context.CancelFunc
}

// read calls the feed until a result is complete.
func (r *feedReader) read(ctx context.Context, wait time.Duration) error {
	for pages := 0; !r.changed || pages < maxSkippedPages; pages++ {
		res, err := r.feed.Changes(ctx, backend.ChangesQuery{Prefix: r.source.FeedPrefix, Cursor: r.cursor, Wait: wait})
		code := backend.CodeOf(err)
		if r.cursor != "" && (code == backend.TooOld || code == backend.Invalid) {
			r.cursor, r.changed, r.partial = "", true, true
			return nil
		}
		if err != nil {
			return err
		}
		r.cursor = res.Cursor
		r.record(res.Keys)
		if !res.More {
			return nil
		}
		wait = 0
	}
	r.partial = true
	return nil
}

// record notes the keys of a result that belong to the view.
func (r *feedReader) record(keys []string) {
	for _, key := range keys {
		if !r.source.Visible(key) {
			continue
		}
		r.changed = true
		if r.partial || int64(len(r.reported)) >= r.maxReported.Load() {
			r.reported, r.partial = nil, true
			return
		}
		if r.reported == nil {
			r.reported = map[string]struct{}{}
		}
		r.reported[key] = struct{}{}
	}
}

// takeKeys returns the keys that may have changed before the call, in order, and forgets them. It reports false if
// they are too many or unknown. The caller must then list the view.
func (r *feedReader) takeKeys(ctx context.Context) (keys []string, ok bool, err error) {
	r.stop()
	if !r.partial {
		err = r.read(ctx, 0)
	}
	if err != nil || r.partial {
		return nil, false, err
	}
	keys = slices.Sorted(maps.Keys(r.reported))
	r.changed, r.reported = false, nil
	return keys, true, nil
}

// watch starts to wait for a change in the background, unless it already does.
func (r *feedReader) watch(ctx context.Context) {
	if r.done != nil {
		return
	}
	done := make(chan error, 1)
	ctx, r.cancel = context.WithTimeout(ctx, pollWait+r.timeout)
	r.done = done
	go func() {
		err := r.read(ctx, pollWait)
		if ctx.Err() != nil {
			err = nil // A failed call of the feed loses nothing.
		}
		done <- err
	}()
}

// watchEnded must be called after a receive from done.
func (r *feedReader) watchEnded() {
	r.cancel()
	r.done = nil
}

// stop ends the watch, if there is one. If the watch has failed, so will the next call of the feed.
func (r *feedReader) stop() {
	if r.done != nil {
		r.cancel()
		<-r.done
		r.watchEnded()
	}
}

// hasChanged reports whether a change is already known.
func (r *feedReader) hasChanged() bool { return r.done == nil && r.changed }

// check reports whether the view may have changed between the last call of reset and this call.
func (r *feedReader) check(ctx context.Context) (changed bool, err error) {
	r.stop()
	if !r.changed {
		err = r.read(ctx, 0)
	}
	return r.changed, err
}

// reset forgets the changes so far. The caller must list the view afterward.
func (r *feedReader) reset(ctx context.Context) error {
	r.stop()
	if r.cursor == "" { // The feed covers only the changes after its first cursor.
		if err := r.read(ctx, 0); err != nil {
			return err
		}
	}
	r.changed, r.reported, r.partial = false, nil, false
	return nil
}
