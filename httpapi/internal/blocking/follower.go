package blocking

import (
	"cmp"
	"context"
	"math"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
)

const (
	// linger is how long a follower outlives its last query, because most clients return at once. It does not
	// call the backend during that time.
	linger = 30 * time.Second
	// pollWait is how long one call of the feed waits for a change.
	pollWait = time.Minute
	// retryDelay is the delay after a failed call of the backend.
	retryDelay = 200 * time.Millisecond
	// maxRecent is how many of its latest states a follower remembers, and maxStamped how many with their stamps.
	maxRecent, maxStamped = 16, 2
)

// A follower updates the mirror of one view, whenever the feed reports a change or a query asks for it.
type follower struct {
	all  *Followers
	view View
	// mirror belongs to the goroutine that executes run.
	mirror mirror
	// wake signals that a query has joined.
	wake chan struct{}

	// all.mu guards the remaining fields.
	queries int
	// charged is how many bytes of the mirror count toward the limit.
	charged int
	// started counts the updates that have begun.
	started uint64
	// recent holds the latest states, newest last. It is empty until the first update has succeeded.
	recent []State
	// change is completed by the next update that finds a different state.
	change *outcome
	// requested, if not nil, is completed by the next update that begins. verify is that update's argument.
	requested *outcome
	verify    bool
	// interrupt, if not nil, cancels the call that waits for the feed.
	interrupt context.CancelFunc
	// err is why the follower has ended.
	err error
}

// An outcome is the future result of an update. The follower does not keep a completed one, so a listing that
// exceeds the memory limit lives only as long as its queries.
type outcome struct {
	done chan struct{}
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
	due := true // The mirror may lack a change that the feed has reported.
	for f.awaitQuery(ctx) {
		var err error
		if !due {
			due, err = f.awaitChange(ctx)
		}
		if due {
			err = f.update(ctx)
			due = err != nil
		}
		if err == nil {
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
		select {
		case <-f.wake:
		case <-time.After(linger):
			expired = true
		case <-ctx.Done():
		}
	}
}

// awaitChange waits for the feed, and reports whether an update is due.
func (f *follower) awaitChange(ctx context.Context) (due bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, pollWait+f.all.timeout)
	defer cancel()
	f.all.mu.Lock()
	requested, unwanted := f.requested != nil, f.queries == 0
	f.interrupt = cancel
	f.all.mu.Unlock()
	if !requested && !unwanted {
		due, err = f.mirror.poll(ctx, pollWait)
	}
	f.all.mu.Lock()
	defer f.all.mu.Unlock()
	f.interrupt = nil
	if ctx.Err() != nil {
		err = nil // A failed call of the feed loses nothing.
	}
	return due || f.requested != nil, err
}

// update updates the mirror and passes the result to the queries that wait for it.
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

	r.listing, r.listed, r.err = f.mirror.update(ctx, verify)
	if r.err != nil && ctx.Err() != nil && !transient(r.err) {
		r.err = timedOut(ctx)
	}

	f.all.mu.Lock()
	defer f.all.mu.Unlock()
	f.charge()
	var changed *outcome
	if n := len(f.recent); r.err == nil && (n == 0 || f.recent[n-1].Hash != r.listing.State.Hash) {
		f.recent = append(f.recent[max(0, n+1-maxRecent):], r.listing.State)
		if old := len(f.recent) - 1 - maxStamped; old >= 0 {
			f.recent[old].stamps, f.recent[old].forgotten = nil, math.MaxUint64
		}
		changed, f.change = f.change, newOutcome()
	}
	r.change = f.change
	changed.complete(r)
	requested.complete(r)
	return r.err
}

// charge counts the mirror toward the memory limit, or drops its copy if that does not fit. The caller must
// hold all.mu.
func (f *follower) charge() {
	others := f.all.bytes - f.charged
	if others+f.mirror.size > f.all.maxBytes {
		f.mirror.drop()
	}
	f.charged = f.mirror.size
	f.all.bytes = others + f.charged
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
		f.stopWaiting()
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

// stopWaiting cancels the call that waits for the feed, if there is one. The caller must hold all.mu.
func (f *follower) stopWaiting() {
	if f.interrupt != nil {
		f.interrupt()
	}
}
