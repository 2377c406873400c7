package pgsocket

import (
	"context"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/host/hostkeys"
)

// A host can be told of a loss only through a renewal that waits at its agent. None does in the first renewInterval of a
// term, after one that was answered early, or while the next waits for a connection of a full pool. So the ring's lock
// lasts longer than renewInterval. Only while a renewal waits does the agent also hold a short lock, whose value names
// the session of the long one. When the short lock expires, the agents of the standbys destroy that session. The adapters
// know of no short lock, and wait for the long one.
//
// shorten, confirm and lengthen do nothing if the guard is nil.

const (
	// renewalGap is how long after an answer the next renewal counts as held up in the host's pool.
	renewalGap = 200 * time.Millisecond
	// maxConfirmation bounds how long an answer waits for the ring. OpenBao gives a renewal 10 s in all.
	maxConfirmation = 4 * time.Second
	// removalTimeout bounds one attempt to remove the short lock, for which the next renewal has to wait.
	removalTimeout = time.Second
	// watchPause follows a failure to watch or confirm the short lock.
	watchPause = 100 * time.Millisecond
)

// shorten acquires the short lock for a renewal that has arrived, unless it is held. If that fails, the long lock counts.
func (g *guard) shorten(ctx context.Context) {
	if g == nil || g.h.s.cfg.ShortTTL == 0 {
		return
	}
	g.update(func() { g.answered = time.Time{} })
	if g.isIndispensable() { // The short lock would hasten no failover, and only end the term after a pause.
		return
	}
	g.switching.Lock()
	defer g.switching.Unlock()
	if g.stored || ctx.Err() != nil {
		return
	}
	err := g.acquireShort(ctx)
	g.stored = err == nil
	if err != nil && ctx.Err() == nil && !g.warned {
		g.warned = true
		g.h.s.cfg.Log.Warn("failed to acquire the short lock; until that succeeds, a failover would take longer",
			"lock_ttl", g.long.ttl, "error", err)
	}
}

// offeredLease returns the short lease if the ring may have its lock, and otherwise nil.
func (g *guard) offeredLease() *lease {
	g.mu.Lock()
	defer g.mu.Unlock()
	if !g.offered {
		return nil
	}
	return g.short
}

func (g *guard) acquireShort(ctx context.Context) (err error) {
	short := g.offeredLease()
	wasOffered := short != nil
	if !wasOffered {
		if short, err = g.freshShortLease(ctx); err != nil {
			return err
		}
		g.update(func() { g.short, g.offered = short, true })
	}
	_, err = g.h.keys.Txn(ctx, []backend.TxnOp{
		{Verb: backend.VerbLock, Key: hostkeys.ShortLock, Value: []byte(g.long.session), Session: short.session},
	})
	code := backend.CodeOf(err)
	uncertain := (code == backend.UnknownOutcome || code == backend.Internal) && holds(keepUncertainShort)
	if err != nil && !uncertain {
		g.update(func() { g.offered = wasOffered })
	}
	return err
}

// freshShortLease renews the short lease, or creates one. It fails if the ring is slow, which would leave that lease too
// little time for a stall.
func (g *guard) freshShortLease(ctx context.Context) (*lease, error) {
	ttl := g.h.s.cfg.ShortTTL
	ctx, cancel := context.WithTimeout(ctx, ttl/4)
	defer cancel()
	g.mu.Lock()
	short := g.short
	g.mu.Unlock()
	if short != nil {
		return short, g.renew(ctx, short)
	}
	short = &lease{ttl: ttl}
	short.extend(time.Now())
	session, err := g.h.keeper.CreateSession(ctx, backend.SessionOptions{
		Name: "short lock of a host", TTL: ttl, LockDelay: backend.NoLockDelay, Fenced: true,
	})
	if err != nil {
		return nil, err
	}
	short.session = session.ID
	return short, nil
}

// confirm precedes the answer to a renewal that is due, and waits until the ring has renewed the short lock. An agent
// that is cut off thus keeps that renewal for telling the host, whose next one may not get a connection.
func (g *guard) confirm(ctx context.Context) {
	if g == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, maxConfirmation)
	defer cancel()
	short := g.offeredLease()
	for short != nil && holds(confirmAnswer) && ctx.Err() == nil && g.renew(ctx, short) != nil {
		sleep(ctx, watchPause)
	}
	g.update(func() { g.answered = time.Now() })
}

// lengthenIfUnreachable removes the short lock in the background if the host's next renewal is held up.
func (g *guard) lengthenIfUnreachable() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.offered && !g.answered.IsZero() && time.Since(g.answered) > renewalGap && holds(lengthenLate) {
		g.h.running.Go(func() { g.lengthen(g.term.renewable) })
	}
}

// lengthen removes the short lock, and reports whether the long one outlasts the host's next renewal. Then none has to
// wait until that.
func (g *guard) lengthen(ctx context.Context) bool {
	if g == nil || !holds(lengthenFirst) {
		return true
	}
	if !g.switching.TryLock() {
		return false
	}
	defer g.switching.Unlock()
	if short := g.offeredLease(); short != nil && !g.removeShort(ctx, short) {
		return false
	}
	first, _ := g.inspect()
	return time.Until(first.expiry) > renewInterval+giveUpMargin
}

// removeShort reports whether the ring no longer has the short lock. An overloaded ring would shed a plain delete, but
// admits the release of a lock.
func (g *guard) removeShort(ctx context.Context, short *lease) bool {
	ctx, cancel := context.WithTimeout(ctx, removalTimeout)
	defer cancel()
	g.stored = false
	_, err := g.h.keys.Txn(ctx, []backend.TxnOp{
		{Verb: backend.VerbUnlock, Key: hostkeys.ShortLock, Session: short.session},
		{Verb: backend.VerbDelete, Key: hostkeys.ShortLock},
	})
	if err != nil && backend.CodeOf(err) != backend.Conflict { // After a conflict, the session does not hold it.
		return false
	}
	g.update(func() { g.offered = false })
	return true
}

// watchShortLock ends the term that an expired short lock names, until ctx ends.
func (h *host) watchShortLock(ctx context.Context) {
	var seen uint64
	for ctx.Err() == nil {
		index, watchErr := h.keys.Watch(ctx, backend.WatchQuery{Key: hostkeys.ShortLock, After: seen})
		if err := h.endExpiredTerm(ctx); err != nil || watchErr != nil {
			sleep(ctx, watchPause)
			continue
		}
		seen = index
	}
}

func (h *host) endExpiredTerm(ctx context.Context) error {
	short, err := h.keys.Get(ctx, hostkeys.ShortLock, backend.GetOptions{})
	if short == nil || short.Session != "" {
		return err
	}
	long, err := h.keys.Get(ctx, hostkeys.ActiveLock, backend.GetOptions{})
	if err != nil {
		return err
	}
	session := string(short.Value)
	if (long == nil || long.Session != session) && holds(ownSessionOnly) {
		return nil // The key is left from an earlier term, or has been copied from another cluster.
	}
	return h.keeper.DestroySession(ctx, session)
}
