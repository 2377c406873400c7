package pgsocket

import (
	"context"
	"time"

	"github.com/chord-plugin/chord-plugin/internal/host/hostkeys"
)

// A host that has taken over loads its leases with 64 readers, and cancels them when it steps down. It seals itself
// unless the first of their errors says "context canceled". On storage "postgresql", a reader that is just opening a
// connection gets other words. So the agent makes the readers fail with the right ones before it tells the host.

const (
	// leaseLoadingPause is the time without a read of a lease after which the host counts as done with loading them.
	leaseLoadingPause = time.Second
	// leaseStopDelay is how long the host gets to notice the first of those errors.
	leaseStopDelay = 200 * time.Millisecond
)

// checkLeaseRead records the read of a key or folder if that is among the leases, and fails it while refusesLeases is set.
// The claim may be nil.
func (c *claim) checkLeaseRead(key string) error {
	if c == nil || !hostkeys.IsLease(key) {
		return nil
	}
	if c.refusesLeases.Load() {
		return errDeposed
	}
	c.lastLeaseRead.Store(new(time.Now()))
	return nil
}

// expire releases the claim of a host that has stopped asking. If that is paused, it may resume in the middle of its leases.
func (c *claim) expire() {
	c.refusesLeases.Store(holds(stopLeasesLate))
	c.release()
}

// awaitLeaseRefusals precedes the answer to the renewal of a claim that has expired. The claim may be nil.
func (c *claim) awaitLeaseRefusals(ctx context.Context) {
	if c != nil && c.refusesLeases.Load() {
		sleep(ctx, leaseStopDelay)
	}
}

// stopLeaseLoading prepares the host for its step-down.
func (c *claim) stopLeaseLoading(ctx context.Context) {
	last := c.lastLeaseRead.Load()
	hasJustRead := last != nil && time.Since(*last) <= leaseLoadingPause
	wasPaused := last != nil && c.takeover.loadsLeases()
	if !hasJustRead && !wasPaused && !c.refusesLeases.Load() || !holds(stopLeases) {
		return
	}
	c.refusesLeases.Store(true)
	sleep(ctx, leaseStopDelay)
}
