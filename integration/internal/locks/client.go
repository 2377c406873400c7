package locks

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/integration/internal/crew"
	"github.com/chord-plugin/chord-plugin/internal/harness/judge"
)

// client takes one lock at a time.
type client struct {
	*Locks
	id  int
	rng *rand.Rand
}

// maxSteps limits the number of operations per hold.
const maxSteps = 8

// endings lists the ways in which a hold can end. Repeated entries are more likely.
var endings = []func(*client, *hold, *session){
	(*client).unlock, (*client).unlock, (*client).unlock, (*client).unlock, (*client).unlock,
	(*client).destroy, (*client).vanish, (*client).freeze, (*client).freeze,
}

func (c *client) run() {
	for c.pause() {
		if at, ok := c.Any(c.rng); ok {
			c.holdOnce(at)
		} else if !c.Pause(retryPause) {
			return
		}
	}
}

// pause sleeps for a random think time. It returns false if the workload has been stopped.
func (c *client) pause() bool { return c.Pause(time.Duration(c.rng.Int64N(int64(c.cfg.Think)))) }

// delay returns a random lock delay, or none in half of the cases.
func (c *client) delay() time.Duration {
	if c.rng.IntN(2) == 0 {
		return backend.NoLockDelay
	}
	return time.Duration(1 + c.rng.Int64N(int64(c.cfg.Delay)))
}

// holdOnce takes a lock, works on its ledger, and ends the hold in a random way.
func (c *client) holdOnce(at crew.Target) {
	lock, ending := c.rng.IntN(c.cfg.Locks), endings[c.rng.IntN(len(endings))]
	opts := backend.LockOptions{Key: lockKey(lock), Value: fmt.Appendf(nil, "client %d at %v", c.id, c.Now())}
	var s *session
	// A session that Lock creates is renewed indefinitely, so only Unlock ends the hold.
	if own := c.rng.IntN(3) == 0; own {
		opts.Own = backend.SessionOptions{TTL: c.cfg.TTL, LockDelay: c.delay()}
		ending = (*client).unlock
	} else {
		var err error
		if s, err = c.createSession(at, c.delay()); err != nil {
			if code := backend.CodeOf(err); code != backend.UnknownOutcome && !crew.Nothing(code) {
				c.WentWrong("create a session at %s: %v", at.Name, err)
			}
			c.Pause(retryPause)
			return
		}
		opts.Session = s.id
		defer s.stopRenewing()
	}
	h, err := c.acquire(at, lock, opts)
	if err != nil {
		if s != nil && backend.CodeOf(err) == backend.SessionInvalid {
			s.markEnded()
		}
		if s != nil {
			s.destroy()
		}
		return
	}
	if s != nil {
		c.Go(func() { s.watchLock(h) })
	}
	c.checkHolder(at, h, opts)
	if c.fence(at, h) {
		c.readAll(lock)
		for range c.rng.IntN(maxSteps) {
			if !c.pause() || !h.active() {
				break
			}
			c.step(h)
		}
	}
	ending(c, h, s)
}

// acquire waits for a lock.
func (c *client) acquire(at crew.Target, lock int, opts backend.LockOptions) (*hold, error) {
	ctx, cancel := c.Wait(c.cfg.Patience)
	defer cancel()
	start := c.Now()
	held, err := at.Backend.(backend.Locker).Lock(ctx, opts)
	if err == nil {
		h := &hold{Lock: held, lock: lock, client: c.id, member: at.Name, at: c.Now()}
		c.recordHold(h, h.at-start)
		return h, nil
	}
	switch code := backend.CodeOf(err); {
	case code == backend.Conflict, code == backend.SessionInvalid, code == backend.UnknownOutcome, crew.Nothing(code):
	default:
		c.WentWrong("lock %d at %s: %v", lock, at.Name, err)
	}
	return nil, err
}

// checkHolder checks that the lock's key names this client as its holder.
func (c *client) checkHolder(at crew.Target, h *hold, opts backend.LockOptions) {
	ctx, cancel := crew.Call(c.cfg.Timeout)
	defer cancel()
	e, err := at.Backend.Get(ctx, h.Key(), backend.GetOptions{})
	switch {
	case err != nil:
		if !crew.Nothing(backend.CodeOf(err)) {
			c.WentWrong("get of lock %d at %s: %v", h.lock, at.Name, err)
		}
	case !h.active():
	case e == nil || e.Session != h.Session() || e.LockToken != h.Token() || string(e.Value) != string(opts.Value):
		c.WentWrong("WRONG HOLDER: lock %d: %v holds it with session %s and value %q, but the key is %+v", h.lock, h, h.Session(), opts.Value, e)
	}
}

// fence fences off the earlier holders. It returns false if the lock is lost.
func (c *client) fence(at crew.Target, h *hold) bool {
	if !c.capabilities.Has(backend.CanFence) {
		return h.active()
	}
	for h.active() {
		call := c.Now()
		ctx, cancel := crew.Call(c.cfg.Timeout)
		err := at.Backend.(backend.Fencer).Fence(ctx, backend.FenceOf(h))
		cancel()
		o := judge.Operation{Client: c.id, Member: at.Name, Kind: judge.Fence, Token: h.Token(), Call: call, Return: c.Now(), Outcome: judge.Done}
		code := backend.CodeOf(err)
		if err != nil {
			o.Outcome, o.Err = judge.Unknown, err.Error()
		}
		for n := range c.cfg.Ledger {
			o.Key = ledgerKey(h.lock, n)
			c.history.Add(o)
		}
		switch {
		case err == nil:
			c.tally(func(n *counts) { n.fences++ })
			return true
		case code == backend.UnknownOutcome, crew.Nothing(code):
		case code == backend.LockLost, code == backend.Fenced:
			if h.active() {
				c.WentWrong("fence of lock %d failed although %v still holds it: %v", h.lock, h, err)
			}
			return false
		default:
			c.WentWrong("fence of lock %d at %s: %v", h.lock, at.Name, err)
			return false
		}
		if !c.Pause(retryPause) {
			return false
		}
	}
	return false
}

// step writes, deletes or reads an entry of the ledger.
func (c *client) step(h *hold) {
	at, ok := c.Any(c.rng)
	if !ok {
		return
	}
	if c.rng.IntN(4) == 0 {
		c.read(at, ledgerKey(h.lock, c.rng.IntN(c.cfg.Ledger)))
		return
	}
	if c.capabilities.Has(backend.CanTransact) && c.rng.IntN(3) == 0 {
		c.writeAllChecked(h)
		return
	}
	c.write(at, h, c.entry(h))
}

// entry returns the next write to the ledger. Its value consists of the holder's token and a unique number.
func (c *client) entry(h *hold) judge.Operation {
	o := judge.Operation{
		Client: c.id, Kind: judge.Put, Key: ledgerKey(h.lock, c.rng.IntN(c.cfg.Ledger)),
		Value: fmt.Sprintf("%d.%d", h.Token(), c.entries.Add(1)),
	}
	if c.rng.IntN(6) == 0 {
		o.Kind, o.Value = judge.Delete, ""
	}
	return o
}

// write writes a ledger entry under a lock, with the lock's fence if the backend supports fencing.
func (c *client) write(at crew.Target, h *hold, o judge.Operation) {
	o.Member = at.Name
	var fence backend.Fence
	if c.capabilities.Has(backend.CanFence) {
		fence = backend.FenceOf(h)
		o.Token = fence.Token
	}
	stale := !h.active()
	ctx, cancel := crew.Call(c.cfg.Timeout)
	defer cancel()
	var err error
	o.Call = c.Now()
	switch tx, ok := at.Backend.(backend.Transactional); {
	case o.Kind == judge.Delete:
		err = at.Backend.Delete(ctx, o.Key, backend.DeleteOptions{Fence: fence})
	case ok && c.capabilities.Has(backend.CanTransact) && len(o.Value)%2 == 0:
		_, err = tx.Txn(ctx, []backend.TxnOp{{Verb: backend.VerbSet, Key: o.Key, Value: []byte(o.Value), Fence: fence}})
	default:
		o.Index, err = at.Backend.Put(ctx, o.Key, []byte(o.Value), backend.PutOptions{Fence: fence})
	}
	o.Return, o.Outcome = c.Now(), judge.Done
	if err != nil {
		o.Err = err.Error()
	}
	switch code := backend.CodeOf(err); {
	case err == nil:
	case code == backend.Fenced:
		o.Outcome, o.Former = judge.Refused, !h.active()
	case code == backend.TxnConflict, crew.Nothing(code):
		o.Outcome = judge.Nothing
	case code == backend.UnknownOutcome:
		o.Outcome = judge.Unknown
	default:
		c.WentWrong("write of %q at %s: %v", o.Key, at.Name, err)
		o.Outcome = judge.Unknown
	}
	c.history.Add(o)
	if stale {
		c.tally(func(n *counts) {
			n.stale++
			if o.Outcome == judge.Refused {
				n.refused++
			}
		})
	}
}

// read reads a key of the ledger.
func (l *Locks) read(at crew.Target, key string) error {
	ctx, cancel := crew.Call(l.cfg.Timeout)
	defer cancel()
	o := judge.Operation{Client: l.cfg.Clients, Member: at.Name, Kind: judge.Get, Key: key, Call: l.Now()}
	e, err := at.Backend.Get(ctx, key, backend.GetOptions{})
	o.Return = l.Now()
	if err != nil {
		if !crew.Nothing(backend.CodeOf(err)) {
			l.WentWrong("get of %q at %s: %v", key, at.Name, err)
		}
		return err
	}
	o.Outcome = judge.Done
	if e != nil {
		o.Value, o.Index = string(e.Value), e.ModifyIndex
	}
	l.history.Add(o)
	return nil
}

// readAll reads the whole ledger of a lock.
func (c *client) readAll(lock int) {
	for n := range c.cfg.Ledger {
		if at, ok := c.Any(c.rng); ok {
			_ = c.read(at, ledgerKey(lock, n)) // read reports unexpected errors itself
		}
	}
}

// unlock releases the lock. If that fails, it waits until the lock is lost.
func (c *client) unlock(h *hold, s *session) {
	c.markReleased(h)
	ctx, cancel := crew.Call(c.cfg.Timeout)
	defer cancel()
	err := h.Unlock(ctx)
	switch code := backend.CodeOf(err); {
	case err == nil:
		c.tally(func(n *counts) { n.unlocked++ })
	case code == backend.LockLost, code == backend.UnknownOutcome, crew.Nothing(code):
	default:
		c.WentWrong("unlock %d: %v: %v", h.lock, h, err)
	}
	if (err == nil || backend.CodeOf(err) == backend.LockLost) && h.active() {
		c.WentWrong("LOSS NOT SIGNALED: lock %d: %v no longer holds it (%v), but Lost is still open", h.lock, h, err)
	}
	if s != nil {
		s.destroy()
	} else if err != nil {
		c.awaitRelease(h)
	}
}

// awaitRelease retries Unlock on a lock that has its own session, until the lock is released or lost. The
// session is renewed until then, unless its member is down.
func (c *client) awaitRelease(h *hold) {
	for h.active() && c.Pause(retryPause) {
		ctx, cancel := crew.Call(c.cfg.Timeout)
		err := h.Unlock(ctx)
		cancel()
		if err == nil || backend.CodeOf(err) == backend.LockLost {
			return
		}
	}
}

// destroy ends the hold by destroying the session.
func (c *client) destroy(h *hold, s *session) {
	c.markReleased(h)
	s.destroy()
	c.tally(func(n *counts) { n.destroyed++ })
}

// vanish abandons the lock and stops renewing its session.
func (c *client) vanish(_ *hold, s *session) {
	s.stopRenewing()
	c.tally(func(n *counts) { n.vanished++ })
}

// freeze simulates a holder that stalls for longer than its TTL while writes in flight arrive at random
// times. The holder then continues writing without checking whether it has lost the lock.
func (c *client) freeze(h *hold, s *session) {
	s.stopRenewing()
	c.tally(func(n *counts) { n.frozen++ })
	var delays []time.Duration
	for range 1 + c.rng.IntN(3) {
		delays = append(delays, time.Duration(c.rng.Int64N(int64(2*c.cfg.TTL))))
	}
	delays = append(delays, 0) // one write reaches the member just as the holder stalls
	slices.Sort(delays)
	var wg sync.WaitGroup
	for _, d := range delays {
		o := c.entry(h)
		at, ok := c.Any(c.rng)
		write := c.write
		if c.capabilities.Has(backend.CanTransact) && c.rng.IntN(3) == 0 {
			write = c.writeChecked
		}
		wg.Go(func() {
			if ok && c.Pause(d) {
				write(at, h, o)
			}
		})
	}
	c.Pause(c.cfg.TTL + c.cfg.TTL/4 + time.Duration(c.rng.Int64N(int64(c.cfg.TTL))))
	for range 3 {
		if at, ok := c.Any(c.rng); ok {
			c.write(at, h, c.entry(h))
		}
	}
	wg.Wait()
}
