package blocking

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
)

const (
	// linger is how long a follower outlives its last query, because most clients return at once. It keeps waiting
	// for the feed during the first watchLinger of that time, and then makes no call of the backend.
	linger      = 30 * time.Second
	watchLinger = time.Second
	// retryDelay is the delay after a failed call of the backend.
	retryDelay = 200 * time.Millisecond
	// maxRecent is how many of its latest states a follower remembers.
	maxRecent = 16
)

// A follower reads one view again whenever the feed reports a change and a query waits for one.
type follower struct {
	all    *Followers
	view   View
	source Source
	// wake signals that a query has joined, has left, or has begun to wait.
	wake chan struct{}

	// The goroutine that executes run owns the next four fields.
	reader feedReader
	// kept is the latest listing, unless it exceeds the memory limit. It serves queries until the view changes.
	kept *Listing
	// failed is set if the last update has failed, so that the change that caused it has not been listed.
	failed bool
	pace   pace

	// all.mu guards the remaining fields.
	queries int
	// charged is how many bytes of kept count toward the limit.
	charged int
	// started counts the updates that have begun.
	started uint64
	// recent holds the latest states, newest last. It is empty until the first update has succeeded.
	recent []State
	// change is completed by the next update that finds a different state.
	change *outcome
	// requested, if not nil, is completed by the next update that begins. If verify is set, that update lists the
	// view even if the feed reports nothing.
	requested *outcome
	verify    bool
	// err is why the follower has ended.
	err error
}

// An outcome is the future result of an update. The follower does not keep a completed one, so a listing that
// exceeds the memory limit lives only as long as its queries.
type outcome struct {
	done chan struct{}
	// waiters counts the queries in awaitResult. all.mu guards it.
	waiters int
	result
}

// A result is what an update has found.
type result struct {
	listing *Listing
	listed  bool
	// number is the value of follower.started when the update began.
	number uint64
	// change is completed by the first update after this one that finds a different state.
	change *outcome
	err    error
}

func newOutcome() *outcome { return &outcome{done: make(chan struct{})} }

// complete sets the result of o, which may be nil.
func (o *outcome) complete(r result) {
	if o != nil {
		o.result = r
		close(o.done)
	}
}

// transient reports whether a call that failed with err may succeed if it is repeated.
func transient(err error) bool {
	code := backend.CodeOf(err)
	return code == backend.NoQuorum || code == backend.NotReady || code == backend.Conflict
}

// run serves the view until nobody has queried it for a while, it fails permanently, or ctx ends.
func (f *follower) run(ctx context.Context) {
	defer f.reader.stop()
	for f.awaitQuery(ctx) {
		err := f.step(ctx)
		if err == nil || ctx.Err() != nil {
			continue
		}
		if !transient(err) {
			f.end(err)
			return
		}
		select {
		case <-time.After(retryDelay):
		case <-ctx.Done():
		}
	}
}

// awaitQuery returns true once the follower has a query. Otherwise it ends the follower.
func (f *follower) awaitQuery(ctx context.Context) bool {
	for expired := false; ; {
		f.all.mu.Lock()
		wanted := f.queries > 0 && ctx.Err() == nil
		ends := !wanted && (expired || ctx.Err() != nil || len(f.all.byView) > maxFollowers/2)
		if ends {
			f.endLocked(errClosed)
		}
		f.all.mu.Unlock()
		if wanted || ends {
			return wanted
		}
		if !f.sleep(ctx, watchLinger) {
			continue
		}
		f.reader.stop()
		expired = f.sleep(ctx, linger-watchLinger)
	}
}

// sleep reports whether d has passed before the follower was woken.
func (f *follower) sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-f.wake:
	case <-ctx.Done():
	}
	return false
}

// step runs an update if one is due, and otherwise waits until that may have changed.
//
// A query needs an update that begins after it has arrived. The follower therefore starts none while the clients of a
// busy prefix are between two queries: they would have to wait for that one, and then for their own.
func (f *follower) step(ctx context.Context) error {
	f.all.mu.Lock()
	requested, awaited := f.requested != nil, f.change.waiters > 0
	f.all.mu.Unlock()
	if requested || (awaited && (f.failed || f.reader.hasChanged())) {
		return f.update(ctx)
	}
	if awaited {
		f.reader.watch(ctx)
	}
	select {
	case err := <-f.reader.done:
		f.reader.watchEnded()
		return err
	case <-f.wake:
	case <-ctx.Done():
	}
	return nil
}

// update finds the current listing, and passes it to the queries that wait for it.
func (f *follower) update(ctx context.Context) error {
	f.all.updates <- struct{}{} // All updates end with ctx, so this does not delay Close.
	defer func() { <-f.all.updates }()
	ctx, cancel := context.WithTimeout(ctx, f.all.timeout)
	defer cancel()
	f.all.mu.Lock()
	f.started++
	r, requested, verify := result{number: f.started}, f.requested, f.verify
	f.requested, f.verify = nil, false
	f.all.mu.Unlock()

	r.listing, r.listed, r.err = f.read(ctx, verify, r.number == 1)
	if r.err != nil && ctx.Err() != nil && !transient(r.err) {
		r.err = timedOut(ctx)
	}
	f.failed = r.err != nil

	f.all.mu.Lock()
	defer f.all.mu.Unlock()
	f.keep(r.listing)
	var changed *outcome
	if n := len(f.recent); r.err == nil && (n == 0 || f.recent[n-1].Hash != r.listing.State.Hash) {
		if n > 0 {
			f.recent[n-1].dropStamps()
		}
		f.recent = append(f.recent[max(0, n+1-maxRecent):], r.listing.State)
		changed, f.change = f.change, newOutcome()
	}
	r.change = f.change
	changed.complete(r)
	requested.complete(r)
	return r.err
}

// read returns a listing that includes every change made before the call. listed reports whether it comes from the
// backend or has been confirmed by it, and does not rest on kept and the feed alone.
func (f *follower) read(ctx context.Context, verify, first bool) (l *Listing, listed bool, err error) {
	switch {
	case f.kept == nil:
	case f.kept.all != nil && f.pace.allowsPatch():
		l, listed, err = f.patch(ctx, verify)
		if !errors.Is(err, errNotPatched) {
			return l, listed, err
		}
	case !verify:
		began := time.Now()
		changed, err := f.reader.check(ctx)
		if err != nil {
			return nil, false, err
		}
		if !changed {
			return f.kept.confirmedAt(began), false, nil
		}
	}
	if err := f.reader.reset(ctx); err != nil {
		return nil, false, err
	}
	if !first { // A first query often has its answer at once, and its client may never return.
		f.reader.watch(f.all.ctx)
	}
	began := time.Now()
	l, err = Read(ctx, f.source.List, f.view.Query)
	f.pace.listing, f.pace.listed = time.Since(began), time.Now()
	return l, true, err
}

// keep replaces kept with l, or with nil if l does not fit into the memory limit. The caller must hold all.mu.
func (f *follower) keep(l *Listing) {
	f.all.bytes -= f.charged
	f.kept, f.charged = nil, 0
	if l != nil && f.all.bytes+l.memory() <= f.all.maxBytes {
		f.kept, f.charged = l, l.memory()
	}
	f.all.bytes += f.charged
	f.reader.maxReported.Store(int64(f.kept.maxRereads()))
}

func (f *follower) end(err error) {
	f.all.mu.Lock()
	defer f.all.mu.Unlock()
	f.endLocked(err)
}

// endLocked removes the follower and fails its queries.
func (f *follower) endLocked(err error) {
	delete(f.all.byView, f.view)
	f.all.bytes -= f.charged
	f.err = err
	f.change.complete(result{err: err})
	f.requested.complete(result{err: err})
}

// refresh returns the result of an update that begins after the call. Concurrent callers share one update.
// It repeats the update after a transient failure, until ctx ends.
func (f *follower) refresh(ctx context.Context, verify bool) result {
	var failure error
	for {
		f.all.mu.Lock()
		if err := f.err; err != nil {
			f.all.mu.Unlock()
			return result{err: err}
		}
		if f.requested == nil {
			f.requested = newOutcome()
		}
		o := f.requested
		f.verify = f.verify || verify
		f.signal()
		f.all.mu.Unlock()
		select {
		case <-o.done:
			if !transient(o.err) {
				return o.result
			}
			failure = o.err
		case <-ctx.Done():
			return result{err: cmp.Or(failure, timedOut(ctx))}
		}
	}
}

// awaitResult returns the result of change. If expired is closed first, it returns the result of an update that
// begins afterward.
func (f *follower) awaitResult(ctx context.Context, change *outcome, expired <-chan struct{}) (r result, over bool) {
	f.countWaiters(change, 1)
	select {
	case <-change.done:
		r = change.result
	case <-expired:
		over = true
	case <-ctx.Done():
		r.err = timedOut(ctx)
	}
	f.countWaiters(change, -1)
	if over {
		r = f.refresh(ctx, false)
	}
	return r, over
}

func (f *follower) countWaiters(o *outcome, delta int) {
	f.all.mu.Lock()
	defer f.all.mu.Unlock()
	o.waiters += delta
	f.signal()
}

// signal wakes the goroutine that executes run.
func (f *follower) signal() {
	select {
	case f.wake <- struct{}{}:
	default:
	}
}
