package watch

import (
	"context"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
)

const (
	// maxTargets limits the keys and prefixes watched on one node, and maxWatches limits the calls.
	maxTargets = 100_000
	maxWatches = 200_000
)

// A target is a key or prefix that is being watched. It lingers after its last watcher has left, because most
// callers return at once with the index that they received. Watcher.mu guards it.
type target struct {
	targetName
	// index is the current index, or 0 while it is unknown.
	index uint64
	// wakeups counts the reasons to wake the callers: changes, and the wakeups that callers.go decides on.
	wakeups uint64
	// updated is closed and replaced when wakeups grows or a full read finishes.
	updated  chan struct{}
	watchers int
	left     time.Time // when the last watcher left

	// dirty holds the keys of a prefix that need to be read. whole is set if all of it does.
	dirty map[string]struct{}
	whole bool
	// keys is how many keys the prefix had at its last full read.
	keys int
	// queued is set while the target waits for a reader, and busy while a reader has it. There is one
	// reader at a time, so that results are applied in order.
	queued, busy bool
	// partial is the full read in progress. Only the reader uses it.
	partial *partialRead
	// reported counts the changes reported since a reader took the target. delayed is set while it waits
	// for rereadDelay.
	reported int
	delayed  bool
	// readsStarted numbers the full reads, and lastRead is the number of the last one that succeeded.
	readsStarted, lastRead uint64

	// stamps holds the stamps of a prefix's keys, by key hash. If there are too many, it holds only some
	// and truncated is set.
	stamps    map[uint64]uint64
	truncated bool
	// sum is the checksum of all stamps of a prefix. sumLost is set if a stamp that was not held has changed.
	sum     uint64
	sumLost bool

	// callers and timer are used only for a prefix.
	callers callers
	timer   *time.Timer
}

func (x *target) notify() {
	close(x.updated)
	x.updated = make(chan struct{})
}

// targetName identifies a watched key or prefix.
type targetName struct {
	name   string
	prefix bool
}

// Watch blocks until the index of a key or prefix differs from q.After. A prefix watch also returns the same
// index if the caller may have missed a change, and any watch does at its deadline. It implements backend.Watcher.
func (w *Watcher) Watch(ctx context.Context, q backend.WatchQuery) (uint64, error) {
	if err := w.core.Limits.CheckWatch(q); err != nil {
		return 0, err
	}
	name := targetName{q.Key, false}
	if q.Key == "" {
		name = targetName{q.Prefix, true}
	}
	if _, err := w.core.WaitReady(ctx, name.name); err != nil {
		return 0, err
	}
	x, err := w.acquire(name)
	if err != nil {
		return 0, err
	}
	defer w.release(x)
	return w.wait(ctx, x, q.After)
}

// wait blocks until the index of x differs from after, or its callers are woken.
func (w *Watcher) wait(ctx context.Context, x *target, after uint64) (uint64, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if x.index != after || x.index == 0 { // the index returned must be current
		fresh := x.readsStarted + 1
		w.reread(x, "", true)
		if err := w.await(ctx, x, func() bool { return x.lastRead >= fresh }); err != nil {
			return 0, err
		}
	}
	if x.index == after {
		if x.isAmbiguous() && x.callers.arrive(time.Now()) {
			w.scheduleWakeup(x)
		}
		seen := x.wakeups
		if err := w.await(ctx, x, func() bool { return x.wakeups != seen }); err != nil {
			if x.isAmbiguous() && x.wakeups == seen {
				x.callers.retrying.add(time.Now(), retryWindow)
			}
			if ctx.Err() == context.DeadlineExceeded && w.isReachable(x.targetName) {
				return after, nil
			}
			return 0, err
		}
	}
	if x.isAmbiguous() {
		x.callers.returning.add(time.Now(), returnWindow)
	}
	return x.index, nil
}

// isReachable reports whether enough owners of a key or prefix appear to be up to report its changes.
func (w *Watcher) isReachable(name targetName) bool {
	switch st := w.core.State(); {
	case st == nil:
		return false
	case name.prefix:
		return w.core.RingReachable(st)
	default:
		return w.core.QuorumReachable(st, name.name)
	}
}

// await waits until an update of x makes done true. The caller must hold w.mu, which is released meanwhile.
func (w *Watcher) await(ctx context.Context, x *target, done func() bool) (err error) {
	for err == nil && !done() {
		updated := x.updated
		w.mu.Unlock()
		select {
		case <-updated:
		case <-ctx.Done():
			err = backend.WithContextError(ctx, backend.Errorf(backend.NoQuorum, x.name, "too few owners answered to tell whether anything has changed; see chord-plugin status"))
		case <-w.core.Done():
			err = w.core.CheckOpen(context.Background(), x.name)
		}
		w.mu.Lock()
	}
	return err
}

// acquire returns the target for name, creating it if necessary, and adds a watcher.
func (w *Watcher) acquire(name targetName) (*target, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	x := w.targets[name]
	switch {
	case w.watches >= maxWatches:
		return nil, backend.Errorf(backend.NotReady, name.name, "this node has reached its limit of %d watch calls; watch at another node", maxWatches)
	case x == nil && len(w.targets) >= maxTargets:
		return nil, backend.Errorf(backend.NotReady, name.name, "this node has reached its limit of %d watched keys and prefixes; watch at another node, or watch a common prefix", maxTargets)
	case x == nil:
		x = &target{targetName: name, updated: make(chan struct{})}
		w.targets[name] = x
		w.cover(name.name)
		w.reread(x, "", true) // the feed reports any later change
	}
	x.watchers++
	w.watches++
	w.updateGauges()
	return x, nil
}

func (w *Watcher) release(x *target) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.watches--
	w.updateGauges()
	if x.watchers--; x.watchers == 0 {
		x.left = time.Now()
	}
}

// updateGauges publishes the number of calls and targets. The caller must hold w.mu.
func (w *Watcher) updateGauges() {
	if m := w.core.Metrics; m != nil {
		m.SetGauge([]string{"watch", "calls"}, float32(w.watches))
		m.SetGauge([]string{"watch", "watched"}, float32(len(w.targets)))
	}
}
