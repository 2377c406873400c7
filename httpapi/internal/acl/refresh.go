package acl

import (
	"context"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/base/tick"
)

const (
	// refreshInterval is how often the resolver polls the ring for changes while requests arrive.
	// idleRefreshInterval applies otherwise.
	refreshInterval     = time.Second
	idleRefreshInterval = 2 * time.Second
	// Unknown tokens cause at most one refresh per earlyInterval, after a burst of earlyBurst.
	earlyInterval = 50 * time.Millisecond
	earlyBurst    = 200
	// readTimeout bounds the read of one record, and listTimeout the listing of all records. Both grow
	// after a failure, so that a refresh eventually succeeds on a slow ring.
	readTimeout = time.Second
	listTimeout = 4 * time.Second
	// maxGap is the longest time from a successful refresh to the failure of the next, unless
	// the process was suspended.
	maxGap = idleRefreshInterval + readTimeout + time.Second
)

// refreshResult is the outcome of one refresh.
type refreshResult struct {
	number uint64
	err    error
	// quick is set if the refresh failed well before its timeout, so waiting longer would not have helped.
	quick bool
	// unavailable is set if the failure was quick and the node cannot read a copy either.
	unavailable bool
	// misses counts the consecutive failures while the node was serving.
	misses int
	// fallback authorizes requests while the snapshot is too old. If it is nil, they have to wait.
	fallback *fallback
	// standby holds what was learned since the last success, whether or not it is in use as the fallback.
	standby *fallback
	// superseded is closed when the next refresh has completed.
	superseded chan struct{}
}

// run refreshes until the resolver is closed.
func (res *Resolver) run() {
	var nextEarly time.Time
	for res.ctx.Err() == nil {
		select {
		case <-res.wake: // This refresh satisfies the pending request.
		default:
		}
		select {
		case <-res.early:
		default:
		}
		before := res.last.Load()
		next := res.refresh(before)
		res.last.Store(next)
		close(before.superseded)
		following := res.checkFollowers(next)
		if next.err != nil && !next.quick {
			continue
		}
		every := idleRefreshInterval
		if res.used.Swap(false) || following || next.err != nil {
			every = refreshInterval
		}
		select {
		case <-tick.Next(every):
		case <-res.early:
			wait := max(time.Until(nextEarly), -earlyBurst*earlyInterval)
			select {
			case <-time.After(wait):
				nextEarly = time.Now().Add(min(wait, 0) + earlyInterval)
			case <-res.wake:
			case <-res.ctx.Done():
			}
		case <-res.wake:
		case <-res.ctx.Done():
		}
	}
}

// refresh polls the ring once. If that fails, it decides how requests are authorized in the meantime.
func (res *Resolver) refresh(before *refreshResult) *refreshResult {
	a := &refreshResult{number: res.attempts.Add(1), superseded: make(chan struct{})}
	began, known := time.Now(), res.known.Load()
	epoch := res.epoch()
	state, err := res.read(stateRecord, false, readTimeout<<min(before.misses, 1))
	quorum := err == nil
	var b *aclSnapshot
	if quorum {
		b, err = res.load(state, epoch, known, listTimeout<<min(before.misses, 4))
	}
	if err == nil {
		res.known.Store(&timedSnapshot{aclSnapshot: b, at: began, epoch: epoch})
		return a
	}
	a.err, a.quick = err, time.Since(began) < readTimeout/2

	if a.standby = before.standby; a.standby == nil {
		a.standby = newFallback(res, known)
	}
	if !a.standby.update(state, quorum) {
		a.unavailable = a.quick
		return a
	}
	// A node that has just started or was suspended may only lack its connections, and its copy has missed
	// the changes in the meantime. A single failure does not show that the quorum is lost.
	a.misses = before.misses + 1
	if quorum || a.misses > 1 || known != nil && elapsed(known.at, time.Now()) < maxGap {
		a.fallback = a.standby
	}
	return a
}

// read reads one record, using the resolver's own context.
func (res *Resolver) read(name string, stale bool, timeout time.Duration) (*backend.Entry, error) {
	ctx, cancel := context.WithTimeout(res.ctx, timeout)
	defer cancel()
	return res.store.Record(ctx, name, stale)
}

// epoch returns the ring's epoch, or 0 if the store has none.
func (res *Resolver) epoch() uint64 {
	if s, ok := res.store.(interface{ Epoch() uint64 }); ok {
		return s.Epoch()
	}
	return 0
}

// load returns the snapshot that corresponds to a state record, or a newer one. The state record stands for the others
// only within an epoch, because a forced removal can revert or drop any of them alone.
func (res *Resolver) load(state *backend.Entry, epoch uint64, known *timedSnapshot, timeout time.Duration) (*aclSnapshot, error) {
	before := noTokens
	if known != nil {
		before = known.aclSnapshot
	}
	switch {
	case state == nil:
		return noTokens, nil
	case !before.enabled || known.epoch != epoch:
	case before.version == state.ModifyIndex:
		return before, nil
	default:
		if b := res.replay(before, state); b != nil {
			return b, nil
		}
	}
	ctx, cancel := context.WithTimeout(res.ctx, timeout)
	defer cancel()
	entries, err := res.list(ctx, "")
	if err != nil {
		return nil, err
	}
	return readSnapshot(entries, before, res.datacenter)
}

// latest returns a snapshot that includes every change made before the call.
func (res *Resolver) latest(ctx context.Context) (*timedSnapshot, error) {
	begun := res.attempts.Load()
	select {
	case res.wake <- struct{}{}:
	default:
	}
	for {
		last := res.last.Load()
		switch {
		case last.number <= begun:
		case last.err == nil:
			return res.known.Load(), nil
		case last.quick:
			return nil, last.err
		}
		if err := res.await(ctx, last); err != nil {
			return nil, err
		}
	}
}

// await waits for the refresh after last.
func (res *Resolver) await(ctx context.Context, last *refreshResult) error {
	select {
	case <-last.superseded:
		return nil
	case <-res.ctx.Done():
		return errClosed
	case <-ctx.Done():
		if last.err != nil {
			return last.err
		}
		return notKnownYet(ctx.Err())
	}
}

func notKnownYet(why error) error {
	return backend.Errorf(backend.NotReady, "", "the ring's tokens are not known yet; try again: %w", why)
}
