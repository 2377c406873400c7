// Package locks is a workload that checks locks for mutual exclusion and fencing. Clients contend for locks
// at all members of a ring, and the holder of a lock writes to that lock's ledger. Some holders never
// release their lock, and some keep writing long after they have lost it. The workload checks that no lock
// ever has two holders, and that no write succeeds after the next holder has raised its fence. Some
// writes check the lock's session in a transaction instead of relying on the fence, as Vault's do.
//
// This package serves the project's own tests, and is not for users.
package locks

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/integration/internal/crew"
	"github.com/chord-plugin/chord-plugin/internal/harness/judge"
)

const (
	lockPrefix   = "locks/"
	ledgerPrefix = "entries/"
	// retryPause is how long a client waits after a failure.
	retryPause = 100 * time.Millisecond
	// lateSlack is how long after the TTL a holder may be notified that its lock is lost, to allow for a
	// busy machine.
	lateSlack = time.Second
	// earlyDivisor is the tolerance for early expiry: a lock may be lost up to TTL/earlyDivisor before its
	// TTL.
	earlyDivisor = 10
)

// Config configures the workload.
type Config struct {
	// Seed makes each client's random choices reproducible, but not their interleaving.
	Seed uint64
	// Locks is the number of locks. Default: 2.
	Locks int
	// Clients is the number of clients that contend for them. Default: 5.
	Clients int
	// Ledger is the number of keys in each lock's ledger. Default: 3.
	Ledger int
	// TTL is the TTL of the sessions. Default: backend.MinTTL.
	TTL time.Duration
	// Delay is the longest lock delay of the sessions. Default: 2 s.
	Delay time.Duration
	// Think is a holder's longest pause between two steps; the average is half of it. Default: 500 ms.
	Think time.Duration
	// Patience is how long a client waits for a lock. Default: 30 s.
	Patience time.Duration
	// Timeout is the deadline of any other operation. Default: 5 s.
	Timeout time.Duration
}

// Locks is a running workload.
type Locks struct {
	*crew.Crew
	cfg          Config
	capabilities backend.Capability
	history      *judge.History
	entries      atomic.Int64 // numbers the entries of all ledgers, to make values unique

	mu sync.Mutex
	// holds lists the acquisitions of each lock, newest last.
	holds [][]*hold
	count counts
}

// counts holds the workload's statistics.
type counts struct {
	taken, unlocked, destroyed, vanished, frozen int
	// stale counts the writes made under a lost lock, and refused those of them that were fenced.
	stale, refused int
	// checked counts the writes that checked the lock's session and succeeded, and checkFailed those that
	// found the lock lost.
	checked, checkFailed int
	// fences counts the fences raised.
	fences int
	wait   time.Duration // longest wait for a lock
}

// hold is one acquisition of a lock.
type hold struct {
	backend.Lock
	lock   int
	client int
	member string
	at     time.Duration
	// released is set once the client has released the lock, or is about to.
	released bool
}

// String describes the hold.
func (h *hold) String() string {
	return fmt.Sprintf("client %d at %s with token %d since %.3f s", h.client, h.member, h.Token(), h.at.Seconds())
}

// active reports whether the holder has not been notified that the lock is lost.
func (h *hold) active() bool {
	select {
	case <-h.Lost():
		return false
	default:
		return true
	}
}

// Start runs the workload against the targets until Stop. Every target must implement backend.Locker and
// backend.Sessions. Fences are used if the targets support them. The workload needs exclusive use of the
// prefixes "locks/" and "entries/".
func Start(cfg Config, targets ...crew.Target) *Locks {
	cfg.Locks = cmp.Or(cfg.Locks, 2)
	cfg.Clients = cmp.Or(cfg.Clients, 5)
	cfg.Ledger = cmp.Or(cfg.Ledger, 3)
	cfg.TTL = cmp.Or(cfg.TTL, backend.MinTTL)
	cfg.Delay = cmp.Or(cfg.Delay, 2*time.Second)
	cfg.Think = cmp.Or(cfg.Think, 500*time.Millisecond)
	cfg.Patience = cmp.Or(cfg.Patience, 30*time.Second)
	cfg.Timeout = cmp.Or(cfg.Timeout, 5*time.Second)
	l := &Locks{
		Crew: crew.New(targets...), cfg: cfg, history: judge.NewHistory(), holds: make([][]*hold, cfg.Locks),
		capabilities: backend.CapabilitiesOf(targets[0].Backend),
	}
	for id := range cfg.Clients {
		c := &client{Locks: l, id: id, rng: rand.New(rand.NewPCG(cfg.Seed, uint64(id)))}
		l.Go(c.run)
	}
	return l
}

// Now returns the time since the workload started, on the history's clock.
func (l *Locks) Now() time.Duration { return l.history.Now() }

func lockKey(lock int) string { return fmt.Sprint(lockPrefix, lock) }

func ledgerKey(lock, n int) string { return fmt.Sprintf("%s%d/%d", ledgerPrefix, lock, n) }

// tally updates the statistics under the mutex.
func (l *Locks) tally(f func(*counts)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	f(&l.count)
}

// recordHold records that a lock was acquired after the given wait. It checks that no other client holds
// the lock, and that the token is higher than those of all earlier holders.
func (l *Locks) recordHold(h *hold, wait time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	open := h.active()
	for _, other := range l.holds[h.lock] {
		switch {
		case other.Token() == h.Token():
			l.WentWrong("TOKEN: lock %d was acquired with the same token by %v and by %v", h.lock, other, h)
		case open && other.Token() > h.Token():
			l.WentWrong("TOKEN: lock %d was acquired by %v and then, with a lower token, by %v", h.lock, other, h)
		}
		if open && !other.released && other.active() {
			l.WentWrong("TWO HOLDERS: lock %d is held by %v and by %v", h.lock, other, h)
		}
	}
	l.holds[h.lock] = append(l.holds[h.lock], h)
	l.count.taken++
	l.count.wait = max(l.count.wait, wait)
}

// markReleased records that the holder is releasing its lock.
func (l *Locks) markReleased(h *hold) {
	l.mu.Lock()
	defer l.mu.Unlock()
	h.released = true
}

// isReleased reports whether markReleased was called for h.
func (l *Locks) isReleased(h *hold) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return h.released
}
