package store

import (
	"sync/atomic"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/internal/barrier"
)

// A write that nobody waits for need not have a sync of its own. It stays in the queue until the next batch, which
// changes neither the order of writes nor what their callbacks mean. To its caller, the disk is merely slow.

// maxLinger is how long a lazy write waits for a batch at most.
const maxLinger = 50 * time.Millisecond

// linger says whether the committer may leave its queue alone. commitQueue.mu guards all changes.
type linger struct {
	// active is set while the queue holds only lazy requests, and nobody waits for them.
	active   atomic.Bool
	watchers map[*watcher]bool
	timer    *time.Timer
}

// A watcher waits for the next write of the keys that it selects. With nil, it waits for any request.
type watcher struct{ selects func(key string) bool }

// add records a request. first is set if the queue was empty.
func (l *linger) add(r *request, first bool) {
	switch {
	case !r.lazy, l.watched(r):
		l.end()
	case first:
		l.active.Store(true)
		if barrier.Holds(barrier.LazyTimer) {
			l.timer.Reset(maxLinger)
		}
	}
}

// watched reports whether a watcher waits for a request.
func (l *linger) watched(r *request) bool {
	for w := range l.watchers {
		if w.selects == nil {
			return true
		}
		for i := range r.writes {
			if w.selects(r.writes[i].Key) {
				return true
			}
		}
	}
	return false
}

func (l *linger) end() {
	if l.active.Swap(false) {
		l.timer.Stop()
	}
}

// hurry has the committer write the lazy requests in the queue.
func (q *commitQueue) hurry() {
	if !q.linger.active.Load() {
		return
	}
	q.mu.Lock()
	q.linger.end()
	q.mu.Unlock()
	q.wake.Signal()
}

// Hurry says that somebody waits for the writes that are queued. It does not block, and costs little if none is lazy.
func (s *Store) Hurry() { s.commits.hurry() }

// HurryUntil is like Hurry, but also applies to later writes until stop is called, once.
func (s *Store) HurryUntil() (stop func()) { return s.HurryKeys(nil) }

// HurryKeys is HurryUntil for the writes of some keys. selects must not block. Nil selects all writes.
func (s *Store) HurryKeys(selects func(key string) bool) (stop func()) {
	q, w := &s.commits, &watcher{selects}
	q.mu.Lock()
	q.linger.watchers[w] = true
	q.mu.Unlock()
	q.hurry()
	return func() {
		q.mu.Lock()
		defer q.mu.Unlock()
		delete(q.linger.watchers, w)
	}
}
