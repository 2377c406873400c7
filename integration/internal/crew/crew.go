// Package crew is the worker pool that the integration workloads share. It tracks which members the workers
// may use, stops the workers, and collects the violations that they report.
//
// This package serves the project's own tests, and is not for users.
package crew

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
)

// Target is a backend that the workers send requests to.
type Target struct {
	// Name identifies the target in messages. It is usually the member's name.
	Name    string
	Backend backend.Backend
}

// Crew is a group of worker goroutines. It is safe for concurrent use.
type Crew struct {
	targets []Target
	begun   time.Time
	ctx     context.Context
	stop    context.CancelFunc
	wg      sync.WaitGroup
	commits atomic.Int64

	mu         sync.Mutex
	resting    map[string]bool
	violations []string
}

// New returns a crew without workers. Call Stop when done.
func New(targets ...Target) *Crew {
	c := &Crew{targets: targets, begun: time.Now(), resting: map[string]bool{}}
	c.ctx, c.stop = context.WithCancel(context.Background())
	return c
}

// Targets returns all targets, including those that are resting.
func (c *Crew) Targets() []Target { return c.targets }

// Go runs f in a new goroutine. f must return soon after Stop, which it can detect with Pause or Stopped.
func (c *Crew) Go(f func()) { c.wg.Go(f) }

// Stop tells the workers to stop and waits for them to return.
func (c *Crew) Stop() {
	c.stop()
	c.wg.Wait()
}

// Stopped returns a channel that is closed when Stop is called.
func (c *Crew) Stopped() <-chan struct{} { return c.ctx.Done() }

// Now returns the time since the crew was created, on the monotonic clock.
func (c *Crew) Now() time.Duration { return time.Since(c.begun) }

// Pause sleeps for d. It returns false if the crew has been stopped.
func (c *Crew) Pause(d time.Duration) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return c.ctx.Err() == nil
	case <-c.ctx.Done():
		return false
	}
}

// Call returns a context for an operation that runs to completion even if the crew is stopped.
func Call(timeout time.Duration) (context.Context, context.CancelFunc) {
	return context.WithTimeout(context.Background(), timeout)
}

// Wait returns a context for an operation that is canceled when the crew is stopped.
func (c *Crew) Wait(timeout time.Duration) (context.Context, context.CancelFunc) {
	return context.WithTimeout(c.ctx, timeout)
}

// Rest stops the workers from starting operations at target until Wake is called. Operations in progress
// continue.
func (c *Crew) Rest(target string) { c.setResting(target, true) }

// Wake lets the workers use target again.
func (c *Crew) Wake(target string) { c.setResting(target, false) }

func (c *Crew) setResting(target string, rests bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.resting[target] = rests
}

// Resting reports whether target is out of use because of Rest.
func (c *Crew) Resting(target string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.resting[target]
}

// Any returns a random target that is not resting, or false if there is none.
func (c *Crew) Any(r *rand.Rand) (Target, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	var working []Target
	for _, t := range c.targets {
		if !c.resting[t.Name] {
			working = append(working, t)
		}
	}
	if len(working) == 0 {
		return Target{}, false
	}
	return working[r.IntN(len(working))], true
}

// CountCommit records that a worker has committed a transaction.
func (c *Crew) CountCommit() { c.commits.Add(1) }

// Commits returns the number of transactions counted so far, so that a test can wait for progress.
func (c *Crew) Commits() int64 { return c.commits.Load() }

// WentWrong records a violation.
func (c *Crew) WentWrong(format string, args ...any) {
	line := fmt.Sprintf("%.3f s: %s", c.Now().Seconds(), fmt.Sprintf(format, args...))
	c.mu.Lock()
	defer c.mu.Unlock()
	c.violations = append(c.violations, line)
}

// Wrong returns the violations recorded so far.
func (c *Crew) Wrong() []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return append([]string(nil), c.violations...)
}

// Nothing reports whether code means that a valid operation had no effect because the backend was
// unavailable.
func Nothing(code backend.Code) bool {
	switch code {
	case backend.NoQuorum, backend.Canceled, backend.NotReady, backend.Closed:
		return true
	}
	return false
}
