package txnsim

import (
	"errors"
	"fmt"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/session"
)

// sessionHolder is a client that creates a session and renews it.
type sessionHolder struct {
	register.Session
	id    string
	speed float64 // of its clock, relative to true time
	// sent holds the send time of each acknowledged request, starting with the creation. renewed is when
	// the session's register was last renewed.
	sent    []time.Duration
	renewed time.Duration
	// ended is when the session ended, if over is set.
	ended   time.Duration
	over    bool
	expired bool
}

// keepSession creates a session and renews it until the run ends. If the session ends first, it creates
// another.
func (r *run) keepSession() {
	if r.Now >= r.until {
		return
	}
	h := &sessionHolder{id: fmt.Sprintf("s%d", len(r.sessions)+1), speed: r.speed()}
	switch x := r.Rand.Float64(); {
	case x < 0.7:
		h.TTL = r.Between(100*time.Millisecond, 700*time.Millisecond)
	case x < 0.85:
		h.TTL = r.Between(time.Second, 2*time.Second)
	}
	if r.Chance(0.5) {
		h.Delay = r.Between(50*time.Millisecond, 400*time.Millisecond)
	}
	h.Delete = r.Chance(0.5) && r.contents == nil // keys that hold lists must not be deleted
	r.sessions = append(r.sessions, h)
	r.stats.Sessions++
	r.asHolder(h, func(e *port) error {
		_, err := session.Create(e, h.id, h.Session)
		return err
	}, func(err error) {
		if err != nil {
			r.keepSession()
			return
		}
		r.renew(h)
	})
}

// renew renews a session, usually in time but occasionally after a longer stall.
func (r *run) renew(h *sessionHolder) {
	pause := h.TTL / 3
	if h.TTL == 0 {
		pause = time.Second
	}
	if r.Chance(0.15) {
		pause = r.Between(pause, 1+10*pause)
	}
	r.After(time.Duration(float64(pause)/h.speed), func() {
		if r.Now >= r.until {
			return
		}
		r.asHolder(h, func(e *port) error {
			_, err := session.Renew(e, h.id)
			return err
		}, func(err error) {
			if errors.Is(err, session.ErrEnded) {
				r.keepSession()
				return
			}
			r.renew(h)
		})
	})
}

// asHolder makes a call that extends the session's lifetime if it succeeds.
func (r *run) asHolder(h *sessionHolder, call func(e *port) error, then func(error)) {
	sent := r.Now
	var err error
	e := r.spawnPort(time.Second)
	e.p.onDeath = func() { then(errNoQuorum) }
	e.n = r.nodes[r.Rand.IntN(members)]
	e.p.Spawn(func() { err = call(e) }, func() {
		e.p.onDeath = func() {}
		if err == nil {
			h.sent = append(h.sent, sent)
			r.checkNotExpiredEarly(h)
		}
		then(err)
	})
}

// checkNotExpiredEarly checks that a session did not expire before its TTL had passed on the holder's
// clock, counted from when the holder sent its last acknowledged request.
func (r *run) checkNotExpiredEarly(h *sessionHolder) {
	last := h.sent[len(h.sent)-1]
	if h.expired && time.Duration(float64(h.ended-last)*h.speed) < h.TTL {
		r.violate("session %s with a TTL of %v ended at %v; it was renewed at %v", h.id, h.TTL, h.ended, last)
	}
}

// observeLifetimes checks what happens to sessions and expiring keys, and records it in the history.
func (r *run) observeLifetimes() {
	last := map[string]time.Duration{} // time of each key's last change that hosts can see
	event := func(call time.Duration, st step) {
		r.history = append(r.history, porcupine.Operation{ClientId: -1, Input: operation{steps: []step{st}}, Call: int64(call), Return: int64(r.Now)})
	}
	r.changedBy = func(e *port, key string, c *register.Change, cur, next *register.Value) {
		id, isSession := register.ParseSessionKey(key)
		byOwner := e != nil && e.expires
		switch {
		case key[0] == 0 && !isSession:
		case !isSession:
			if c.Kind == register.Delete && byOwner && cur.Live {
				r.stats.ExpiredKeys++
				old := cur
				if applied, resolved := cur.Applied(), cur.Intent != nil && c.Over.Committed && c.Over.Txn == cur.Intent.Txn; resolved {
					old = &applied
				}
				if r.Now-last[key] < old.Expires || old.Expires == 0 {
					r.violate("key %q expired at %v, but its TTL was %v from %v", key, r.Now, old.Expires, last[key])
				}
				event(e.began, step{verb: expire, key: key, want: number(old)})
			}
			if c.Kind == register.Release {
				r.stats.Released++
			}
			if cur.Index() != next.Index() {
				last[key] = r.Now
			}
		default:
			r.sessionChanged(r.holderOf(id), byOwner, cur, next, event)
		}
	}
	r.checkIdle = r.checkExpired
}

func (r *run) holderOf(id string) *sessionHolder {
	for _, h := range r.sessions {
		if h.id == id {
			return h
		}
	}
	panic(id)
}

func (r *run) sessionChanged(h *sessionHolder, byOwner bool, cur, next *register.Value, event func(call time.Duration, st step)) {
	before, err1 := register.SessionOf(cur)
	after, err2 := register.SessionOf(next)
	if err := errors.Join(err1, err2); err != nil {
		r.violate("session %s: %w", h.id, err)
		return
	}
	switch {
	case after.State == register.SessionLive:
		h.renewed = r.Now
		if before.State == register.SessionGone {
			r.created = append(r.created, h.id)
			event(r.Now, step{verb: sessionBegins, key: h.id, made: cell{state: register.SessionLive, deletes: h.Delete, delays: h.Delay > 0}})
		}
		if before.State == register.SessionEnded {
			r.violate("session %s is live again after it ended", h.id)
		}
	case after.State == register.SessionEnded:
		h.ended, h.over, h.expired = r.Now, true, byOwner
		event(r.Now, step{verb: sessionEnds, key: h.id})
		if byOwner {
			r.stats.Expired++
			if len(h.sent) > 0 {
				r.checkNotExpiredEarly(h)
			}
			// Without faults, expiry takes at most five polls of stale cells and two calls.
			if longest := h.TTL + h.TTL/32 + 300*time.Millisecond; !r.faulty && r.Now-h.renewed > longest && h.renewed > r.quietSince() {
				r.violate("session %s with a TTL of %v ended at %v; it was renewed at %v", h.id, h.TTL, r.Now, h.renewed)
			}
		}
	default:
		event(r.Now, step{verb: sessionForgotten, key: h.id})
		if before.State == register.SessionLive {
			r.violate("session %s was deleted while it was live", h.id)
		}
		if r.Now-h.ended < h.Delay {
			r.violate("session %s ended at %v and was deleted at %v, but its lock delay is %v", h.id, h.ended, r.Now, h.Delay)
		}
	}
}

// quietSince returns when the faults and their aftereffects have ended.
func (r *run) quietSince() time.Duration {
	if r.faultFree {
		return -1
	}
	return r.until + 4*maxDelay
}

// checkExpired returns an error for any session or key that should have expired on its own. It runs before
// the final reads.
func (r *run) checkExpired() error {
	for key, v := range r.values {
		id, isSession := register.ParseSessionKey(key)
		if isSession && v.Live && v.Expires > 0 {
			s, err := register.SessionOf(&v)
			return fmt.Errorf("session %s still exists: %+v, %v", id, s, err)
		}
		// An orphaned intent may remain until the key is next read.
		if now, _ := v.HolderSessions(); key[0] != 0 && now != "" && !r.sessionExists(now) {
			return fmt.Errorf("key %q still refers to a deleted session: %+v", key, v)
		}
		if key[0] != 0 && v.Live && v.Expires > 0 {
			return fmt.Errorf("key %q has not expired: %+v", key, v)
		}
	}
	return nil
}
