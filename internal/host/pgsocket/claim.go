package pgsocket

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/host/hostkeys"
)

// standBackPause is the time between two looks of an impaired host at the lock.
const standBackPause = 5 * time.Second

// A claimState is the stage of a claim. It only advances.
type claimState int

const (
	// announced: the host has asked once, and may have meant to renew a lock.
	announced claimState = iota
	// requested: the agent waits for the ring's lock.
	requested
	// acquired: the agent has had the ring's lock, but the host does not know it yet.
	acquired
	// granted: the host has been told.
	granted
)

// A claim is the attempt of one identity to acquire a lock, and then its tenure.
type claim struct {
	key, value string
	// Server.mu guards state and used, which is set once the host has renewed the lock, checked it or written under it.
	state claimState
	used  bool
	// due is when the next renewal should arrive, and is guarded likewise.
	due time.Time
	// queued is set once the Store has asked the ring, and is guarded likewise. The Store first tries to copy all keys.
	queued bool
	// confirmed and acquired are closed when the state becomes requested and acquired. released is closed when the
	// ring's lock is free and no write of the claim is left.
	confirmed, acquired, released chan struct{}
	// Each of these contexts also ends the following ones. wanted ends when the host has unlocked or is gone, held when
	// the lock is lost, and renewable when the host should step down.
	wanted, held, renewable context.Context
	release, lose, dismiss  context.CancelFunc
	// told ends when a renewal has been refused.
	told context.Context
	tell context.CancelFunc
	// guard may be nil. It is set before acquired is closed.
	guard    *guard
	takeover takeover
	// lastLeaseRead may be nil. refusesLeases is set from stopLeaseLoading or expire until the host unlocks.
	lastLeaseRead atomic.Pointer[time.Time]
	refusesLeases atomic.Bool
	// diverged is set if the term has ended because the host's memory may differ from the storage.
	diverged atomic.Bool
	// delayed counts the calls of delayFailure.
	delayed atomic.Int64
	// silence releases the claim of a host that has stopped asking.
	silence *time.Timer
	// writes tracks the writes in progress. One is added only under Server.mu, while held lasts.
	writes sync.WaitGroup
}

// newClaim starts a claim. The caller holds s.mu.
func (h *host) newClaim(identity, key, value string) *claim {
	c := &claim{
		key: key, value: value,
		confirmed: make(chan struct{}), acquired: make(chan struct{}), released: make(chan struct{}),
	}
	c.wanted, c.release = context.WithCancel(h.ctx)
	c.held, c.lose = context.WithCancel(c.wanted)
	c.renewable, c.dismiss = context.WithCancel(c.held)
	c.told, c.tell = context.WithCancel(c.wanted)
	c.silence = time.AfterFunc(pollSilence, c.expire)
	h.claims[identity] = c
	h.running.Go(func() {
		if err := h.pursue(c); err != nil && h.s.ctx.Err() == nil {
			h.s.cfg.Log.Warn("failed to acquire or release a lock", "key", key, "error", err)
		}
		c.release()
		c.silence.Stop()
		h.s.mu.Lock()
		delete(h.claims, identity)
		h.s.mu.Unlock()
		c.writes.Wait()
		close(c.released)
	})
	return c
}

// awaitsActiveLock reports whether the host is waiting for the active server's lock. The caller holds Server.mu.
func (c *claim) awaitsActiveLock() bool { return c.key == hostkeys.ActiveLock && c.state != granted }

// diverge ends a term whose host may disagree with the storage. The ring's lock stays held until the host has stepped down.
func (c *claim) diverge() {
	c.diverged.Store(true)
	c.lose()
	if !holds(holdUntilUnlock) {
		c.release()
	}
}

// isWanted reports whether the host has yet to unlock. The claim may be nil.
func (c *claim) isWanted() bool { return c != nil && c.wanted.Err() == nil }

// servesDiverged reports whether the host has yet to step down after diverge. The claim may be nil.
func (c *claim) servesDiverged() bool { return c.isWanted() && c.diverged.Load() }

// pursue acquires the ring's lock, and keeps it for as long as the host wants it.
func (h *host) pursue(c *claim) error {
	select {
	case <-c.confirmed:
	case <-c.wanted.Done():
		return nil
	}
	if c.key != hostkeys.ActiveLock {
		return h.pursuePlain(c)
	}
	h.awaitTurn(c)
	if c.wanted.Err() != nil {
		return nil
	}
	lock := h.store.NewLock(c.key, c.value)
	lost, err := lock.Lock(c.wanted.Done())
	if lost == nil {
		return err
	}
	h.standby.replaceHolder() // The takeover waits for the reads in progress.
	h.running.Go(c.followTakeover)
	c.guard = h.startGuard(c, *h.longLock.Load())
	h.hold(c, lost)
	return lock.Unlock()
}

// pursuePlain is pursue for a lock that begins no term, such as the one under which OpenBao initializes the storage.
func (h *host) pursuePlain(c *claim) error {
	opts := backend.LockOptions{
		Key: c.key, Value: []byte(c.value),
		Own: backend.SessionOptions{Name: "secondary lock of a host", TTL: hostTTL, LockDelay: backend.NoLockDelay},
	}
	lock, err := h.keeper.Lock(c.wanted, opts)
	if err != nil {
		if c.wanted.Err() != nil {
			return nil
		}
		return err
	}
	h.hold(c, lock.Lost())
	ctx, cancel := context.WithTimeout(h.s.ctx, hostTTL)
	defer cancel()
	if lock.Unlock(ctx) == nil {
		return nil
	}
	return h.keeper.DestroySession(ctx, lock.Session()) // It would be renewed forever.
}

// hold offers an acquired lock to the host, and returns when the host no longer wants it. After a loss, the Store
// treats the host as deposed until then.
func (h *host) hold(c *claim, lost <-chan struct{}) {
	h.s.mu.Lock()
	c.state = acquired
	h.s.mu.Unlock()
	close(c.acquired)
	select {
	case <-lost:
		if holds(tellLoss) {
			c.lose()
		}
	case <-c.wanted.Done():
	}
	<-c.wanted.Done()
}

// awaitTurn waits until a claim may ask for the active server's lock, or is no longer wanted. A write of the previous
// term must not get the next term's fence.
func (h *host) awaitTurn(c *claim) {
	h.s.mu.Lock()
	previous, impaired := h.term, h.impaired
	h.s.mu.Unlock()
	if previous != nil && holds(awaitWrites) {
		select {
		case <-previous.released:
		case <-c.wanted.Done():
		}
	}
	if impaired {
		h.standBack(c)
	}
}

// standBack waits until no other server has taken the lock for a while. If all servers are impaired, as after their
// upgrade, one that may work is better than none.
func (h *host) standBack(c *claim) {
	wasFree := false
	for c.wanted.Err() == nil {
		held, _, err := h.store.NewLock(c.key, "").Value()
		isFree := err == nil && !held
		if wasFree && isFree {
			return
		}
		wasFree = isFree
		sleep(c.wanted, standBackPause)
	}
}
