package agent

import (
	"fmt"
	"sync"
	"time"

	"github.com/chord-plugin/chord-plugin/internal/base/chanlock"
)

const (
	// maxBacklog is how many writes may wait for a log.
	maxBacklog = 4096
	// writePatience is how long a caller waits for its write.
	writePatience = 100 * time.Millisecond
	// A log that takes more than maxPause for a step of stepWrites writes is too slow to hold callers back.
	stepWrites = 200
	maxPause   = 2 * time.Second
	// blockedAfter is how long a write may take before status reports it.
	blockedAfter = 5 * time.Second
	// flushTimeout is how long a stopping node waits for a log.
	flushTimeout = time.Second
	// lossReportTime is how long status keeps reporting a loss once the log can be written again.
	lossReportTime = time.Hour
)

var errBacklogFull = fmt.Errorf("%d earlier writes are still waiting", maxBacklog)

// A backlog runs the writes to a log in order, on a goroutine of its own, because a system call on a full pipe or a
// hung volume cannot be interrupted. The goroutine exits when no write is left. The zero value is ready for use.
type backlog struct {
	mu sync.Mutex
	// writes begins with the one that has been running since began.
	writes []func()
	began  time.Time
	// drained is closed when the goroutine exits.
	drained chan struct{}
	// behind is set from the first write that outlasts writePatience until no write is left.
	behind bool
	// The current step began at stepBegan. stepped is closed after its last write, or when no write is left.
	stepBegan time.Time
	stepped   chan struct{}

	// turn is held by the first caller in awaitRoom. Otherwise newcomers would take all room from those that wait.
	turn chanlock.Mutex
}

// awaitRoom waits while the backlog is half full, so that callers do not overflow a log that works. It waits for no
// step longer than maxPause, so a log that hangs or trickles loses entries instead of stopping the callers.
func (b *backlog) awaitRoom() {
	b.turn.Lock()
	defer b.turn.Unlock()
	for {
		b.mu.Lock()
		hasRoom := len(b.writes) < maxBacklog/2
		left, stepped := time.Until(b.stepBegan.Add(maxPause)), b.stepped
		b.mu.Unlock()
		if hasRoom || left <= 0 || !closesWithin(stepped, left) {
			return
		}
	}
}

// beginStep starts the next step. The caller holds b.mu.
func (b *backlog) beginStep() { b.stepBegan, b.stepped = time.Now(), make(chan struct{}) }

// submit queues a write, or returns errBacklogFull. While the log keeps up, submit waits for the write, so that a
// crash loses nothing. A log that has fallen behind delays nobody.
func (b *backlog) submit(write func()) error {
	done := make(chan struct{})
	b.mu.Lock()
	if len(b.writes) == maxBacklog {
		b.mu.Unlock()
		return errBacklogFull
	}
	b.writes = append(b.writes, func() {
		write()
		close(done)
	})
	if len(b.writes) == 1 {
		b.began, b.drained = time.Now(), make(chan struct{})
		b.beginStep()
		go b.drain()
	}
	behind := b.behind
	b.mu.Unlock()
	if behind || closesWithin(done, writePatience) {
		return nil
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.behind = len(b.writes) > 0
	return nil
}

func (b *backlog) drain() {
	b.mu.Lock()
	defer b.mu.Unlock()
	for written := 1; len(b.writes) > 0; written++ {
		write := b.writes[0]
		b.mu.Unlock()
		write()
		b.mu.Lock()
		b.writes[0] = nil
		b.writes, b.began = b.writes[1:], time.Now()
		if written%stepWrites == 0 {
			close(b.stepped)
			b.beginStep()
		}
	}
	b.behind = false
	close(b.stepped)
	close(b.drained)
}

// blocked reports whether the running write has taken more than blockedAfter.
func (b *backlog) blocked(now time.Time) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return len(b.writes) > 0 && now.Sub(b.began) > blockedAfter
}

// flush reports whether all writes have ended within flushTimeout.
func (b *backlog) flush() bool {
	b.mu.Lock()
	drained := b.drained
	b.mu.Unlock()
	return drained == nil || closesWithin(drained, flushTimeout)
}

func closesWithin(done <-chan struct{}, timeout time.Duration) bool {
	timer := time.NewTimer(timeout)
	defer timer.Stop()
	select {
	case <-done:
		return true
	case <-timer.C:
		return false
	}
}

// loss describes the entries that a log has lost since the node started.
type loss struct {
	total uint64
	cause error
	// gap counts those that no successful write has followed yet, and gapStart is the time of the first.
	gap      int
	gapStart time.Time
	// ended is when the last gap ended.
	ended time.Time
}

// recent reports whether status should still mention the loss.
func (l loss) recent(now time.Time) bool { return l.total > 0 && now.Sub(l.ended) < lossReportTime }

// lossCounter maintains a loss. Its lock is never held during I/O.
type lossCounter struct {
	mu   sync.Mutex
	loss loss
}

func (c *lossCounter) get() loss {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.loss
}

// add counts a lost entry with the given time.
func (c *lossCounter) add(at time.Time, cause error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.loss.gap == 0 {
		c.loss.gapStart = at
	}
	c.loss.gap++
	c.loss.total++
	c.loss.cause = cause
}

// endGap records a successful write, which began when the gap had the given size.
func (c *lossCounter) endGap(size int) {
	if size == 0 {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.loss.gap -= size
	c.loss.ended = time.Now()
}
