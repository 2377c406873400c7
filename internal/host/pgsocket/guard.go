package pgsocket

import (
	"cmp"
	"context"
	"sync"
	"time"

	"github.com/chord-plugin/chord-plugin/internal/base/chanlock"
)

// A host answers from its cache until it is told to step down, so it must be told before a successor is active. An agent
// that runs gives up a lock that it cannot renew shortly before that can expire. The kernel kills one that does not run
// by then, which ends the connection of the host's renewal. shortlock.go makes sure that such a renewal is waiting.
//
// The kernel cannot tell a hang from a pause of the whole machine, so the Deadman is off while a kill would cause an outage:
//
//   - The ring needs this member for the lock. No successor can then become active while it hangs.
//   - The host is taking over, and would seal itself (takeover.go). If only the agent hangs then, the host can answer from
//     its cache beside a successor, until the agent's supervisor restarts it.

const (
	// renewalsPerTTL leaves most of the short lock's TTL for a stall.
	renewalsPerTTL = 8
	// retriesPerRenewal shortens the pause after a failure.
	retriesPerRenewal = 4
	// giveUpMargin is how long before a lock could expire an agent that runs gives it up. Within that time it
	// tells the host, which can take leaseStopDelay, and stops the Deadman.
	giveUpMargin = 500 * time.Millisecond
	// tellTimeout bounds the wait for a renewal that is not there, as in a full pool.
	tellTimeout = leaseStopDelay + 50*time.Millisecond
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

// A guard keeps the Deadman and the short lock of one term.
type guard struct {
	h    *host
	term *claim
	long *lease

	mu sync.Mutex
	// short may be nil. It is renewed even while it is not offered, because a request for its lock can arrive late.
	short *lease
	// offered is set while the ring may have the short lock, whose expiry would then let a successor in.
	offered bool
	// answered is when the last renewal was answered, or zero once the next has arrived.
	answered time.Time
	// armed is set while the Deadman runs.
	armed, ended bool

	// switching is held while the short lock is acquired or removed, and guards the rest.
	switching chanlock.Mutex
	// stored is set while the ring certainly has the short lock. warned is set once a failure to get it has been logged.
	stored, warned bool
}

// startGuard returns the guard of a claim that has just acquired the long lock, or nil if there is no Deadman.
func (h *host) startGuard(c *claim, long lease) *guard {
	if h.s.cfg.Deadman == nil {
		return nil
	}
	g := &guard{h: h, term: c, long: &long}
	g.update(func() { long.extend(time.Now().Add(-long.ttl / 3)) }) // The Keeper renews it that often.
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
	case g.ended, !g.armed:
		deadman.Stop()
	case holds(killBeforeExpiry):
		deadman.Reset(time.Until(g.first().expiry))
	default:
		deadman.Reset(time.Until(g.long.expiry))
	}
}

// first returns the lease whose expiry would first let a successor in. The caller holds mu.
func (g *guard) first() *lease {
	if g.offered && g.short.expiry.Before(g.long.expiry) {
		return g.short
	}
	return g.long
}

// run renews the leases until the host has unlocked, or the first is about to expire.
func (g *guard) run() {
	defer g.update(func() { g.ended = true })
	for g.term.wanted.Err() == nil {
		isTakingOver := !g.term.takeover.done.Load() && holds(spareTakeover)
		mayKill := !isTakingOver && !g.isIndispensable()
		first, due := g.inspect()
		left := time.Until(first.expiry) - giveUpMargin
		if left <= 0 {
			g.giveUp(first)
			return
		}
		g.update(func() { g.armed = mayKill }) // With less time left, that would kill an agent that has just resumed.
		for _, l := range due {
			g.h.running.Go(func() { g.renew(g.term.wanted, l) }) // A slow renewal must not hold up the next.
		}
		g.lengthenIfUnreachable()
		pause := cmp.Or(g.h.s.cfg.ShortTTL, g.long.ttl) / renewalsPerTTL
		if first.renewErr != nil {
			pause /= retriesPerRenewal
		}
		if isTakingOver {
			pause = min(pause, leaseLoadingPause) // A long TTL must not delay the Deadman.
		}
		sleep(g.term.wanted, min(left, pause))
	}
}

// isIndispensable reports whether no other server can get the lock without this agent.
func (g *guard) isIndispensable() bool {
	is := g.h.s.cfg.IsIndispensable
	return is != nil && is() && holds(spareIndispensable)
}

// inspect returns a copy of the first lease, and the leases whose renewal is due. It forgets a short one that has expired.
func (g *guard) inspect() (first lease, due []*lease) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.short != nil && !g.offered && time.Now().After(g.short.expiry) {
		g.short = nil
	}
	for _, l := range []*lease{g.short, g.long} {
		if l != nil && time.Until(l.expiry) < l.ttl-l.ttl/renewalsPerTTL {
			due = append(due, l)
		}
	}
	return *g.first(), due
}

func (g *guard) renew(ctx context.Context, l *lease) error {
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
	return err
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
