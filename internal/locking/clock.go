package locking

import (
	"context"
	"math/rand/v2"
	"sync"
	"time"
)

const (
	// minBackoff and maxBackoff bound the delay before a failed attempt is retried. The delay doubles each
	// time, and jitter shortens it by up to half.
	minBackoff = 20 * time.Millisecond
	maxBackoff = time.Second
	// maxLate is the maximum delay of an alarm after the machine resumes from suspend.
	maxLate = time.Second
)

// Clock is a Keeper's source of time.
//
// On Linux, the default clock includes time during which the machine was suspended. On other systems it
// does not, nor in a virtual machine whose hypervisor pauses all its clocks. There, a lock that was lost
// during the suspension is detected only by the next renewal or the next change of the key.
type Clock interface {
	// Now returns the time elapsed since an arbitrary origin. It is steady and monotonic.
	Now() time.Duration
	// AfterFunc calls f, in any goroutine, once d has passed. The stop function cancels the call and
	// reports whether it did so in time. It need not wait for f.
	AfterFunc(d time.Duration, f func()) (stop func() bool)
}

// machineClock is Go's monotonic clock plus the time during which the machine was suspended, which neither
// that clock nor Go's timers count.
type machineClock struct {
	start time.Time
	// suspended returns the total time that the machine has been suspended since an arbitrary origin. It
	// never decreases.
	suspended func() time.Duration
}

func newMachineClock() *machineClock { return &machineClock{time.Now(), newSuspended()} }

func (c *machineClock) Now() time.Duration {
	suspended := c.suspended() // Read first: it may fall short by the time that passes until Now returns.
	return suspended + time.Since(c.start)
}

func (c *machineClock) AfterFunc(d time.Duration, f func()) func() bool {
	if d <= maxLate {
		return time.AfterFunc(d, f).Stop
	}
	a := &alarm{clock: c, end: c.Now() + d, f: f}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.timer = time.AfterFunc(maxLate, a.poll)
	return a.stop
}

// An alarm is a timer that polls the clock every maxLate, so that it notices a suspension.
type alarm struct {
	clock *machineClock
	end   time.Duration
	f     func()

	mu    sync.Mutex
	timer *time.Timer
	// done is set once the alarm has fired or been stopped.
	done bool
}

func (a *alarm) poll() {
	if a.due() {
		a.f()
	}
}

func (a *alarm) due() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.done {
		return false
	}
	if left := a.end - a.clock.Now(); left > 0 {
		a.timer.Reset(min(left, maxLate))
		return false
	}
	a.done = true
	return true
}

func (a *alarm) stop() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	stopped := !a.done
	a.done = true
	a.timer.Stop()
	return stopped
}

// jittered returns a random duration between d/2 and d.
func jittered(d time.Duration) time.Duration { return d - rand.N(d/2) }

// A backoff paces the attempts of a retry loop. Each delay is measured from the start of the previous
// attempt, so that a slow attempt is not also followed by a wait.
type backoff struct {
	clock   Clock
	next    time.Duration
	elapsed chan struct{}
	stop    func() bool
}

func newBackoff(clock Clock) *backoff { return &backoff{clock: clock, next: minBackoff} }

// start starts the delay. Call it before each attempt.
func (p *backoff) start() {
	p.end()
	over := make(chan struct{})
	p.elapsed, p.stop = over, p.clock.AfterFunc(jittered(p.next), func() { close(over) })
}

// wait blocks until the started delay has passed or ctx is done, and doubles the next delay.
func (p *backoff) wait(ctx context.Context) {
	p.next = min(2*p.next, maxBackoff)
	select {
	case <-p.elapsed:
	case <-ctx.Done():
	}
}

// reset restores the minimum delay.
func (p *backoff) reset() { p.next = minBackoff }

// end stops the timer.
func (p *backoff) end() {
	if p.stop != nil {
		p.stop()
	}
}
