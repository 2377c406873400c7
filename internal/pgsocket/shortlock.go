package pgsocket

import (
	"context"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/base/hostkeys"
)

// A host can be told of a loss only through a renewal that waits at its agent. None does in the first renewInterval of a
// term, after one that was answered early, or while the next waits for a connection of a full pool. So the ring's lock
// lasts longer than renewInterval. Only while a renewal waits does the agent also hold a short lock, whose value names
// the session of the long one. When the short lock expires, the agents of the standbys destroy that session. Older agents
// and the adapters know of no short lock, and wait for the long one.
//
// The methods in this file do nothing if the guard is nil.

const (
	// renewalGap is how long after an answer the next renewal counts as held up in the host's pool.
	renewalGap = 200 * time.Millisecond
	// maxConfirmation bounds how long an answer waits for the ring. OpenBao gives a renewal 10 s in all.
	maxConfirmation = 4 * time.Second
	// watchPause follows a failure to watch the short lock.
	watchPause = 100 * time.Millisecond
)

// shorten acquires the short lock for a renewal that has arrived, unless it is held. If that fails, the long lock counts.
func (g *guard) shorten(ctx context.Context) {
	if g == nil || g.h.s.cfg.ShortTTL == 0 {
		return
	}
	g.update(func() { g.answered = time.Time{} })
	g.switching.Lock()
	defer g.switching.Unlock()
	short, _ := g.current()
	if short != g.long && !g.unconfirmed && !g.mayBeRemoved {
		return
	}
	isNew := short == g.long
	if isNew {
		if short = g.createShortLease(ctx); short == nil {
			return
		}
		g.update(func() { g.first = short })
	}
	_, err := g.h.keys.Txn(ctx, []backend.TxnOp{
		{Verb: backend.VerbLock, Key: hostkeys.ShortLock, Value: []byte(g.long.session), Session: short.session},
	})
	switch code := backend.CodeOf(err); {
	case err == nil:
		g.unconfirmed, g.mayBeRemoved = false, false
	case (code == backend.UnknownOutcome || code == backend.Internal) && holds(keepUncertainShort):
		g.unconfirmed = true // The next renewal sends the request again.
	case isNew:
		g.update(func() { g.first = g.long })
	}
}

// createShortLease returns nil if the ring is slow, which would leave the new lease too little time for a stall.
func (g *guard) createShortLease(ctx context.Context) *lease {
	short := &lease{ttl: g.h.s.cfg.ShortTTL}
	short.extend(time.Now())
	ctx, cancel := context.WithTimeout(ctx, short.ttl/4)
	defer cancel()
	session, err := g.h.keeper.CreateSession(ctx, backend.SessionOptions{
		Name: "short lock of a host", TTL: short.ttl, LockDelay: backend.NoLockDelay, Fenced: true,
	})
	if err != nil {
		return nil
	}
	short.session = session.ID
	return short
}

// confirm precedes the answer to a renewal that is due, and waits until the ring has renewed the short lock. An agent
// that is cut off thus keeps that renewal for telling the host, whose next one may not get a connection.
func (g *guard) confirm(ctx context.Context) {
	if g == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, maxConfirmation)
	defer cancel()
	short, _ := g.current()
	for short != g.long && holds(confirmAnswer) && ctx.Err() == nil && !g.renew(ctx, short) {
		sleep(ctx, watchPause)
	}
	g.update(func() { g.answered = time.Now() })
}

// lengthenIfUnreachable removes the short lock in the background if the host's next renewal is held up.
func (g *guard) lengthenIfUnreachable() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.first != g.long && !g.answered.IsZero() && time.Since(g.answered) > renewalGap && holds(lengthenLate) {
		g.h.running.Go(func() { g.lengthen(g.term.renewable) })
	}
}

// lengthen renews the long lock and removes the short one. If it reports success, no renewal has to wait until the next
// is due.
func (g *guard) lengthen(ctx context.Context) bool {
	if g == nil || !holds(lengthenFirst) {
		return true
	}
	if !g.switching.TryLock() {
		return false
	}
	defer g.switching.Unlock()
	if g.unconfirmed || !g.renew(ctx, g.long) {
		return false
	}
	if first, _ := g.current(); first == g.long {
		return true
	}
	if g.h.keys.Delete(ctx, hostkeys.ShortLock, backend.DeleteOptions{}) != nil {
		g.mayBeRemoved = true
		return false
	}
	g.update(func() { g.first = g.long })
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
