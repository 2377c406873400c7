package txn

import (
	"fmt"
	"sync"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
)

// The limits of a transaction. A transaction that exceeds one is rejected before anything is written.
const (
	// MaxOps is the maximum number of operations in a one-shot transaction. It also limits the keys that an
	// interactive transaction may write while Registers.Large is false.
	MaxOps = 128
	// MaxBytes limits the total size of the values written by the transactions that MaxOps applies to.
	MaxBytes = 8 << 20
	// MaxSize limits the total size of the keys and values that an interactive transaction writes. Each
	// write counts as at least MinWriteSize bytes.
	MaxSize      = 16 << 20
	MinWriteSize = 128
	// MaxTree limits the total number of keys that the DeleteTree operations of a transaction delete.
	MaxTree = 4096
	// MaxCalls is the number of reads that any interactive transaction can make and still commit.
	MaxCalls = 4096
	// MaxReads limits the keys that a transaction may depend on, including every key of a listing. A
	// read-only transaction may read more, but then cannot commit.
	MaxReads = 1 << 17
	// MaxReadBytes limits the total size of the values that a one-shot transaction reads.
	MaxReadBytes = 64 << 20
	// maxCachedBytes limits the data that an interactive transaction caches from its reads.
	maxCachedBytes = 1 << 20
)

// Config holds the timing parameters of a Coordinator. Fields that are zero take their defaults.
type Config struct {
	// Timeout is how long a committing transaction may go without a heartbeat. A node that has seen a
	// transaction pending for longer without one aborts it, so this is also how long the keys of a dead
	// or stuck coordinator stay locked. Default 5 s.
	Timeout time.Duration
	// Life is the maximum age at which an interactive transaction may commit. Default 15 min.
	Life time.Duration
	// Memory is the minimum time for which registers keep the tombstones of host keys. No validation or
	// listing may take longer, so that it notices a key that was created and deleted in the meantime. It
	// also limits how long a one-shot transaction is retried. Default 1 min.
	Memory time.Duration
	// Moment is the grace period that a reader or an older writer gives a pending transaction before
	// interfering with it. Distance extends it; see Coordinator.SetRoundTripFunc. Default 20 ms.
	Moment time.Duration
	// Pause is the initial interval for polling a conflicting transaction. The interval grows up to Moment.
	// Default 1 ms.
	Pause time.Duration
	// Named is the maximum number of key bytes in a status, and in each of its parts. Default 32 KiB.
	Named int
}

const (
	// maxAttempts bounds the attempts of a one-shot transaction.
	maxAttempts = 64
	// maxRetries limits the retries of a commit that was indeterminate or took too long. It also limits the
	// tries to resolve an indeterminate commit point.
	maxRetries = 3
	// A transaction gets its first freeNudges nudges immediately. Before each further nudge, the reader
	// waits for twice Config.Moment, then four times, and so on, doubling at most maxNudgeBackoff times. It
	// does not wait if there has been no heartbeat for stuckMoments times Config.Moment.
	freeNudges      = 2
	maxNudgeBackoff = 6
	stuckMoments    = 64
	// maxValidations limits the validations in one attempt.
	maxValidations = 8
	// maxRereads limits how often a key or a range is read again because a transaction or a session on it
	// has ended.
	maxRereads = 32
	// maxListTries limits the tries to get a consistent listing of a range.
	maxListTries = 12
	// maxResolves limits the tries to resolve an intent during cleanup.
	maxResolves = 3
	// maxObservations limits the conflicting transactions that a coordinator tracks. If more appear within
	// Config.Timeout, they are not timed until there is space.
	maxObservations = 1 << 15
)

// ID identifies one attempt of a transaction.
type ID = register.TxnID

// Coordinator runs transactions and reads for one node. It is safe for concurrent use.
type Coordinator struct {
	cfg         Config
	roundTrip   func() time.Duration // may be nil
	heartbeater heartbeater
	hot         hotKeys

	mu           sync.Mutex
	observations map[ID]observation
	order        []observationEntry // eviction order of observations
}

// observation records the heartbeat count of another transaction, and when that count was first seen.
type observation struct {
	since time.Duration
	beats uint64
	first time.Duration // when the transaction was first seen
}

// observationEntry is an entry in the eviction queue. If at differs from the observation's time, there has
// been a heartbeat since the entry was queued.
type observationEntry struct {
	id ID
	at time.Duration
}

// New returns a coordinator.
func New(cfg Config) (*Coordinator, error) {
	for _, f := range []struct {
		name string
		d    *time.Duration
		def  time.Duration
	}{{"Timeout", &cfg.Timeout, 5 * time.Second}, {"Life", &cfg.Life, 15 * time.Minute}, {"Memory", &cfg.Memory, time.Minute}, {"Moment", &cfg.Moment, 20 * time.Millisecond}, {"Pause", &cfg.Pause, time.Millisecond}} {
		if *f.d < 0 {
			return nil, fmt.Errorf("txn: %s is %v and must be positive", f.name, *f.d)
		}
		if *f.d == 0 {
			*f.d = f.def
		}
	}
	if cfg.Named == 0 {
		cfg.Named = 32 << 10
	}
	return &Coordinator{cfg: cfg, heartbeater: heartbeater{commits: map[*commit]bool{}}, observations: map[ID]observation{}}, nil
}

// silentFor returns how long this node has observed another transaction without seeing a heartbeat. It uses
// only the local clock. An observation is evicted only after it has lasted for Config.Timeout, so that a
// caller that is waiting for the transaction gets the chance to abort it.
func (c *Coordinator) silentFor(id ID, st *register.Status, now time.Duration) time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	beats := heartbeatCount(st.Beats, st.Nudges)
	seen, ok := c.observations[id]
	if ok {
		if seen.beats == beats {
			return now - seen.since
		}
		c.observations[id] = observation{now, beats, seen.first}
		return 0
	}
	for len(c.observations) >= maxObservations {
		first := c.order[0]
		since := c.observations[first.id].since
		if since == first.at && now-since < c.cfg.Timeout {
			return 0
		}
		if c.order = c.order[1:]; since == first.at {
			delete(c.observations, first.id)
		} else { // there has been a heartbeat since
			c.order = append(c.order, observationEntry{first.id, since})
		}
	}
	c.observations[id] = observation{now, beats, now}
	c.order = append(c.order, observationEntry{id, now})
	return 0
}

// nextPause returns the polling interval that follows d.
func (c *Coordinator) nextPause(d time.Duration) time.Duration {
	return max(min(2*d, c.cfg.Moment), c.cfg.Pause)
}
