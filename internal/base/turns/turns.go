// Package turns lets callers that would undo each other's work on the same keys go one after another.
package turns

import (
	"context"
	"sync"
	"time"
)

// A Queue orders turns by key. Each joins the lines of all its keys at once, so there are no deadlocks. The zero value is
// an empty queue.
type Queue struct {
	mu sync.Mutex
	// last holds the last turn in the line of each key.
	last map[string]*Turn
}

// A Turn is one caller's place in a Queue. Its methods are for that caller alone.
type Turn struct {
	queue *Queue
	keys  []string
	// before holds the done channels of the earlier turns that are not known to be over.
	before []chan struct{}
	done   chan struct{}
	once   sync.Once
	lease  *time.Timer
}

// Join returns a turn after all present ones on any of the keys. The caller must end it.
func (q *Queue) Join(keys []string) *Turn {
	t := &Turn{queue: q, keys: keys, done: make(chan struct{})}
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.last == nil {
		q.last = map[string]*Turn{}
	}
	for _, key := range keys {
		if last := q.last[key]; last != nil && last != t {
			t.before = append(t.before, last.done)
		}
		q.last[key] = t
	}
	return t
}

// Queued reports whether the turn has others to wait for.
func (t *Turn) Queued() bool { return len(t.before) > 0 }

// Wait waits until the turn begins, and returns false if ctx ends first. The turn lasts at most for lease, because its
// caller may be waiting for one of those behind it.
func (t *Turn) Wait(ctx context.Context, lease time.Duration) bool {
	for ; t.Queued(); t.before = t.before[1:] {
		select {
		case <-t.before[0]:
		case <-ctx.Done():
			return false
		}
	}
	t.lease = time.AfterFunc(lease, t.pass)
	return true
}

// End ends the turn, or gives up the wait for it.
func (t *Turn) End() {
	if t.lease != nil {
		t.lease.Stop()
	}
	if !t.Queued() {
		t.pass()
		return
	}
	go func() { // Those behind it still wait for those before it.
		for _, earlier := range t.before {
			<-earlier
		}
		t.pass()
	}()
}

// pass lets the next turns begin.
func (t *Turn) pass() {
	t.once.Do(func() {
		q := t.queue
		q.mu.Lock()
		defer q.mu.Unlock()
		for _, key := range t.keys {
			if q.last[key] == t {
				delete(q.last, key)
			}
		}
		close(t.done)
	})
}
