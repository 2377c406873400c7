package pgsocket

import (
	"cmp"
	"context"
	"sync"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/base/hostkeys"
)

// A host answers from its cache until it is told to step down, so it must be told before a successor is active. That
// takes an agent that runs, and a renewal that waits at it.
//
// For the first, the kernel kills an agent that stalls until its lock could expire. The renewal's connection then ends.
//
// No renewal waits in the first renewInterval of a term, or after one that was answered early. So the ring's lock lasts
// longer than that. Only while a renewal waits does the agent also hold a short lock, whose value names the session of
// the long one. When the short lock expires, the agents of the standbys destroy that session. Older agents and the
// adapters know of no short lock, and wait for the long one.

const (
	// renewalsPerTTL leaves most of the short lock's TTL for a stall.
	renewalsPerTTL = 8
	// giveUpMargin is how long before a lock could expire an agent that runs gives it up. Within that time it
	// tells the host, which can take leaseStopDelay, and stops the Deadman.
	giveUpMargin = 500 * time.Millisecond
	// tellTimeout bounds the wait for a renewal that is not there, as in a full pool.
	tellTimeout = leaseStopDelay + 50*time.Millisecond
	// watchPause follows a failure to watch the short lock.
	watchPause = 100 * time.Millisecond
)

// A Deadman ends the process unless it is reset or stopped in time; see package deadman.
type Deadman interface {
	Reset(time.Duration)
	Stop()
}

// A lease is the session of the long or the short lock. guard.mu guards expiry and renewErr.
type lease struct {
	session string
	ttl     time.Duration
	// expiry is the earliest time at which the session can expire.
	expiry time.Time
	// renewErr is the error of the last renewal that has ended, or nil.
	renewErr error
}

// extend records a renewal that was sent at a time, and has succeeded. Clocks can differ in rate.
func (l *lease) extend(sent time.Time) {
	if expiry := sent.Add(l.ttl * 999 / 1000); expiry.After(l.expiry) {
		l.expiry = expiry
	}
}

// A guard keeps the Deadman and the short lock of one term. shorten and lengthen also accept a nil guard.
type guard struct {
	h    *host
	term *claim
	long *lease

	mu sync.Mutex
	// first is the lease whose expiry would let a successor in: that of the short lock if there may be one, or else long.
	first *lease
	// unconfirmed is set if the request for the short lock may still be under way, and so could follow its removal.
	unconfirmed bool
	ended       bool
}

// startGuard returns the guard of a claim that has just acquired the long lock, or nil if there is no Deadman.
func (h *host) startGuard(c *claim, long lease) *guard {
	if h.s.cfg.Deadman == nil {
		return nil
	}
	long.extend(time.Now().Add(-long.ttl / 3)) // The Keeper renews it that often.
	g := &guard{h: h, term: c, long: &long}
	g.update(func() { g.first = g.long })
	h.running.Go(g.run)
	return g
}

// update changes the guard's state, and sets the Deadman to match it.
func (g *guard) update(change func()) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.ended {
		return
	}
	change()
	switch deadman := g.h.s.cfg.Deadman; {
	case g.ended:
		deadman.Stop()
	case holds(killBeforeExpiry):
		deadman.Reset(time.Until(g.first.expiry))
	default:
		deadman.Reset(time.Until(g.long.expiry))
	}
}

// current returns the first lease, and a copy of its state.
func (g *guard) current() (*lease, lease) {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.first, *g.first
}

// run renews the first lease until the host has unlocked, or that lease is about to expire.
func (g *guard) run() {
	defer g.update(func() { g.ended = true })
	interval := cmp.Or(g.h.s.cfg.ShortTTL, g.long.ttl) / renewalsPerTTL
	for g.term.wanted.Err() == nil {
		first, state := g.current()
		left := time.Until(state.expiry) - giveUpMargin
		if left <= 0 {
			g.giveUp(state)
			return
		}
		g.h.running.Go(func() { g.renew(g.term.wanted, first) }) // A slow renewal must not hold up the next.
		sleep(g.term.wanted, min(left, interval))
	}
}

// renew renews a lease, and reports whether that has succeeded.
func (g *guard) renew(ctx context.Context, l *lease) bool {
	ctx, cancel := context.WithTimeout(ctx, l.ttl/2)
	defer cancel()
	sent := time.Now()
	_, err := g.h.keeper.RenewSession(ctx, l.session)
	g.update(func() {
		l.renewErr = err
		if err == nil {
			l.extend(sent)
		}
	})
	return err == nil
}

// giveUp tells the host, and then ends the long lock, which a standby's agent may do from now on.
func (g *guard) giveUp(expiring lease) {
	if g.term.held.Err() == nil {
		g.h.s.cfg.Log.Error("the server must step down, because the ring has not renewed its lock in time; if the network, "+
			"the disks or this machine often stall for that long, raise postgres_session_ttl",
			"ttl", expiring.ttl, "last_error", expiring.renewErr)
	}
	if holds(tellBeforeRelease) {
		g.term.lose()
		await(g.term.wanted, g.term.told.Done(), tellTimeout)
	}
	if holds(endLongLock) {
		// The Store learns of the loss at once, and the Keeper goes on trying in the background.
		ctx, cancel := context.WithCancel(context.Background())
		cancel()
		_ = g.h.keeper.DestroySession(ctx, g.long.session)
	}
}

// shorten acquires the short lock unless it is held. A renewal must be waiting. If it fails, the long lock counts.
func (g *guard) shorten(ctx context.Context) {
	if g == nil || g.h.s.cfg.ShortTTL == 0 {
		return
	}
	if first, _ := g.current(); first != g.long {
		return
	}
	short := g.createShortLease(ctx)
	if short == nil {
		return
	}
	g.update(func() { g.first, g.unconfirmed = short, true })
	_, err := g.h.keys.Txn(ctx, []backend.TxnOp{
		{Verb: backend.VerbLock, Key: hostkeys.ShortLock, Value: []byte(g.long.session), Session: short.session},
	})
	code := backend.CodeOf(err)
	if (code == backend.UnknownOutcome || code == backend.Internal) && holds(keepUncertainShort) {
		return
	}
	g.update(func() {
		g.unconfirmed = false
		if err != nil {
			g.first = g.long
		}
	})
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

// lengthen renews the long lock and removes the short one. If it reports success, no renewal has to wait until the next
// is due.
func (g *guard) lengthen(ctx context.Context) bool {
	if g == nil || !holds(lengthenFirst) {
		return true
	}
	g.mu.Lock()
	hasShort, unconfirmed := g.first != g.long, g.unconfirmed
	g.mu.Unlock()
	if unconfirmed || !g.renew(ctx, g.long) {
		return false
	}
	if hasShort && g.h.keys.Delete(ctx, hostkeys.ShortLock, backend.DeleteOptions{}) != nil {
		return false
	}
	g.update(func() { g.first = g.long })
	return true
}

// watchShortLock destroys the session that an expired short lock names, until ctx ends.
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
	e, err := h.keys.Get(ctx, hostkeys.ShortLock, backend.GetOptions{})
	if e == nil || e.Session != "" {
		return err
	}
	return h.keeper.DestroySession(ctx, string(e.Value))
}
