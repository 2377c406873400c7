package pgsocket

import (
	"context"
	"time"

	"github.com/chord-plugin/chord-plugin/internal/host/hostkeys"
)

// Hosts ask for a lock every pollInterval, and renew it every renewInterval, both on tickers. An answer that takes that
// long is followed by the next request at once. So one request is always waiting here, and the host learns without
// delay that it has won or lost the lock, or that the agent has died.
//
// The exception is the first renewInterval of a term; see shortlock.go. The storage's safety does not depend on what the
// host believes: its writes are fenced, and the Store checks the lock's deadline for each local read.
const (
	pollInterval  = hostkeys.LockPollInterval
	renewInterval = hostkeys.LockRenewInterval
	// pollSilence and hostTTL are the times without a request after which a standby and a holder count as gone. The
	// latter is what hosts expect of their lock. It does not follow the TTL in the ring, which the agent renews.
	pollSilence = 3 * pollInterval
	hostTTL     = hostkeys.LockTTL
	// starvationCheck is how often a waiting request checks whether the host needs its connection.
	starvationCheck = 100 * time.Millisecond
	// maxClaims bounds the claims of a host, which needs two at most.
	maxClaims = 16
)

// acquire handles a request for a lock, and reports whether the identity now holds it. It never fails, because hosts
// pause for ten seconds after an error.
//
// With mayRenew, the statement is also the host's renewal. An unknown identity may then be a holder from before the
// agent's restart, so its first request is refused. A holder steps down, and a standby asks again.
func (c *conn) acquire(ctx context.Context, identity, key, value string, mayRenew bool) bool {
	claim, state := c.host.request(identity, key, value, mayRenew)
	switch state {
	case announced:
		c.term.awaitLeaseRefusals(ctx)
		return false
	case granted:
		return mayRenew && c.renew(ctx, identity)
	}
	polling, cancel := context.WithTimeout(ctx, pollInterval)
	defer cancel()
	c.linger(polling, claim.acquired)
	return ctx.Err() == nil && c.host.grant(claim)
}

// request returns the claim of an identity and its state. The state is announced if the request must be refused.
func (h *host) request(identity, key, value string, mayRenew bool) (*claim, claimState) {
	h.s.mu.Lock()
	defer h.s.mu.Unlock()
	h.markClustered()
	c := h.claims[identity]
	switch {
	case c != nil && c.state == granted:
		return c, granted
	case h.s.closing, h.ctx.Err() != nil:
		return nil, announced
	case c == nil && len(h.claims) == maxClaims:
		return nil, announced
	case c == nil:
		c = h.newClaim(identity, key, value)
		if mayRenew && holds(refuseUnknown) {
			return c, announced
		}
	}
	if c.state == announced {
		c.state = requested
		close(c.confirmed)
		h.releaseAbandoned(c)
	}
	c.silence.Reset(pollSilence)
	return c, requested
}

// releaseAbandoned ends the unused claims for the active server's lock that a new one replaces. A host that stops waiting
// for the lock neither cancels its request nor unlocks, so the lock may have been granted to nobody. The caller holds s.mu.
func (h *host) releaseAbandoned(next *claim) {
	for _, c := range h.claims {
		if c != next && c.key == hostkeys.ActiveLock && next.key == hostkeys.ActiveLock && (!c.used || !holds(keepUsed)) {
			c.release()
		}
	}
}

// grant hands the ring's lock to the host, if the claim has it.
func (h *host) grant(c *claim) bool {
	h.s.mu.Lock()
	defer h.s.mu.Unlock()
	if c.state != acquired {
		return false
	}
	if c.held.Err() != nil && holds(grantHeld) {
		c.release() // The next request starts over.
		return false
	}
	c.state, c.due = granted, time.Now().Add(renewInterval)
	c.silence.Reset(hostTTL)
	if !holds(expireSilent) {
		c.silence.Stop()
	}
	if c.key == hostkeys.ActiveLock {
		h.term = c
		h.s.cfg.Log.Info("the server is active", "pid", h.pid)
	}
	return true
}

// renew answers when the next renewal is due, or as soon as the host must step down.
func (c *conn) renew(ctx context.Context, identity string) bool {
	claim := c.host.grantee(identity)
	if claim == nil {
		c.term.awaitLeaseRefusals(ctx)
		return false
	}
	if claim.renewable.Err() == nil {
		claim.silence.Reset(hostTTL)
		c.holdRenewal(ctx, claim)
	}
	if claim.renewable.Err() != nil {
		claim.stopLeaseLoading(ctx)
		claim.tell()
		return false
	}
	if ctx.Err() != nil { // The host steps down after any failed renewal, and does not log why.
		c.s.cfg.Log.Info("the server has stopped waiting for the renewal of its lock", "pid", c.host.pid)
	}
	return true
}

// holdRenewal waits until the next renewal is due, the host must step down, or it needs the connection.
func (c *conn) holdRenewal(ctx context.Context, claim *claim) {
	renewable, cancel := context.WithCancel(claim.renewable)
	defer cancel()
	defer context.AfterFunc(ctx, cancel)()
	waiting, cancel := context.WithTimeout(renewable, c.host.untilNextRenewal(claim))
	defer cancel()
	claim.guard.shorten(waiting)
	for waiting.Err() == nil {
		c.linger(waiting, nil)
		if waiting.Err() == nil && claim.guard.lengthen(waiting) {
			return
		}
	}
	claim.guard.confirm(renewable)
}

// untilNextRenewal returns how long a renewal that has just arrived may wait. One that is late, as under overload, has
// used up part of OpenBao's timeout.
func (h *host) untilNextRenewal(c *claim) time.Duration {
	h.s.mu.Lock()
	defer h.s.mu.Unlock()
	late := max(time.Since(c.due), 0)
	wait := max(renewInterval-late, 0)
	c.due = time.Now().Add(wait)
	return wait
}

// linger delays the answer to a request until done, which may be nil, is closed or ctx ends. It returns early if the host
// seems to need the connection, as with a small max_parallel.
func (c *conn) linger(ctx context.Context, done <-chan struct{}) {
	wasOccupied := c.occupied.Swap(true)
	defer c.occupied.Store(wasOccupied)
	check := time.NewTicker(starvationCheck)
	defer check.Stop()
	seen := c.statement
	for {
		select {
		case <-done:
			return
		case <-ctx.Done():
			return
		case <-check.C:
		}
		if c.host.isStarved(&seen) {
			return
		}
	}
}

// grantee returns the claim of an identity that has been granted its lock, or nil. The host knows of the lock if it asks.
func (h *host) grantee(identity string) *claim {
	h.s.mu.Lock()
	defer h.s.mu.Unlock()
	c := h.claims[identity]
	if c == nil || c.state != granted {
		return nil
	}
	c.used = true
	return c
}

// unlock ends the claim of an identity. The release goes on in the background if it takes long.
func (h *host) unlock(ctx context.Context, identity string) {
	h.s.mu.Lock()
	c := h.claims[identity]
	if h.term != nil && (c == nil || c.key == hostkeys.ActiveLock) { // An expired claim is gone, or has been replaced.
		h.term.refusesLeases.Store(false)
	}
	h.s.mu.Unlock()
	if c != nil {
		c.release()
		await(ctx, c.released, releaseTimeout)
	}
}
