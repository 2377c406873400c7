package store

import (
	"sync"
	"sync/atomic"
	"time"
)

// readTracker notices a read that hangs, without a lock or a clock on the read path. It counts the running reads
// in two generations, and begins a new generation when the older one has drained.
type readTracker struct {
	generation atomic.Uint32
	running    [2]atomic.Int32

	mu    sync.Mutex
	since time.Time // when the current generation began
}

// begin counts a read, and returns the counter to decrement when it ends.
func (t *readTracker) begin() *atomic.Int32 {
	running := &t.running[t.generation.Load()%2]
	running.Add(1)
	return running
}

// Reading returns about how long the oldest running disk read has taken, or 0. It times a read from the first
// call that finds it, so call it periodically.
func (s *Store) Reading() time.Duration { return s.disk.reads.oldest() }

func (t *readTracker) oldest() time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.running[(t.generation.Load()+1)%2].Load() > 0 {
		return time.Since(t.since)
	}
	t.generation.Add(1)
	t.since = time.Now()
	return 0
}
