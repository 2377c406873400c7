package txn

import (
	"slices"
	"sync"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
)

const (
	// maxLeftovers limits the transactions that a Sweeper tracks. Further ones are not tracked until some
	// of these are gone.
	maxLeftovers = 1 << 16
	// maxBackoff is the maximum number of times that the delay before retrying a failed cleanup is doubled.
	maxBackoff = 3
)

// Sweeper finishes abandoned transactions. It tracks them separately from the Coordinator, which tracks
// conflicting transactions. It must be used by only one goroutine.
type Sweeper struct {
	c *Coordinator

	mu        sync.Mutex
	leftovers map[string]leftover // by the key of the status or part
	pass      int
}

// Found is the status or a part of an unfinished transaction, as stored at one owner.
type Found struct {
	Key string
	// Beats is the heartbeat count of a status.
	Beats uint64
}

// FoundAt returns the Found for a key, or false if the key holds nothing to sweep.
func FoundAt(key string, v *register.Value) (Found, bool) {
	_, status := register.ParseTxnKey(key)
	_, part := register.ParseTxnPart(key)
	return Found{key, v.Flags}, v.Live && (status || part)
}

// leftover tracks one status or part.
type leftover struct {
	since  time.Duration // time of the first sighting, the last heartbeat or the last try
	beats  uint64
	failed int // number of failed tries
	pass   int // the pass in which it was last seen
	// cleared carries writeSet.cleared to the next try, which may not have the time to read all deleted parts again.
	cleared int
}

// NewSweeper returns a sweeper that tracks no transactions yet.
func NewSweeper(c *Coordinator) *Sweeper {
	return &Sweeper{c: c, leftovers: map[string]leftover{}}
}

// Sweep is like SweepFound, for a caller that knows only the IDs of the transactions.
func (s *Sweeper) Sweep(r Registers, ids []ID, begin time.Duration) error {
	found := make([]Found, len(ids))
	for i, id := range ids {
		st, _ := readStatus(r, id) // a read error surfaces when the transaction is due
		found[i] = Found{id.Key(), st.Beats}
	}
	return s.SweepFound(r, found, begin)
}

// SweepFound records the given statuses and parts, and finishes each transaction from which this node has
// seen no heartbeat for Config.Timeout. It starts with those that it has not tried before. Once the call
// has run for the duration begin, it starts no further transactions and leaves them to the next call. A
// transaction that cannot be finished is retried after twice the delay. SweepFound returns the first error.
func (s *Sweeper) SweepFound(r Registers, found []Found, begin time.Duration) error {
	due := s.due(r.Now(), found)
	var first error
	end := r.Now() + begin
	_ = r.Each(len(due), func(i int) error { // returning an error would skip the other transactions
		if r.Now() >= end {
			return nil
		}
		if err := s.finish(r, due[i]); err != nil {
			s.mu.Lock()
			defer s.mu.Unlock()
			if first == nil {
				first = err
			}
		}
		return nil
	})
	return first
}

// EndPass ends a pass over all existing statuses, and stops tracking those that the pass did not see.
func (s *Sweeper) EndPass() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for id, l := range s.leftovers {
		if l.pass != s.pass {
			delete(s.leftovers, id)
		}
	}
	s.pass++
}

// due records what was found, and returns the keys that are due to be finished.
func (s *Sweeper) due(now time.Duration, found []Found) []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	var due []string
	for _, f := range found {
		l, known := s.leftovers[f.Key]
		if !known && len(s.leftovers) >= maxLeftovers {
			continue
		}
		if beats := heartbeatCount(f.Beats, 0); !known || beats != l.beats {
			l.since, l.beats = now, beats
		}
		l.pass = s.pass
		s.leftovers[f.Key] = l
		if now-l.since >= s.c.timeout()<<min(l.failed, maxBackoff) {
			due = append(due, f.Key)
		}
	}
	slices.SortStableFunc(due, func(a, b string) int { return s.leftovers[a].failed - s.leftovers[b].failed })
	return due
}

// finish cleans up a transaction or an orphaned part, and updates its tracking state.
func (s *Sweeper) finish(r Registers, key string) error {
	s.mu.Lock()
	l := s.leftovers[key]
	s.mu.Unlock()
	progressed, err := s.cleanUp(r, key, &l)
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case err != nil && progressed: // the next sweep continues the cleanup
		s.leftovers[key] = l
	// Failing transactions must not crowd out the others.
	case err == nil || len(s.leftovers) > maxLeftovers/2:
		delete(s.leftovers, key)
	default:
		l.since, l.failed = r.Now(), l.failed+1
		s.leftovers[key] = l
	}
	if err != nil {
		return unavailable(key, err)
	}
	return nil
}

// cleanUp finishes the transaction or the orphaned part at key, unless its coordinator has sent a heartbeat
// since it was last seen. It records its progress in l.
func (s *Sweeper) cleanUp(r Registers, key string, l *leftover) (progressed bool, err error) {
	id, part := register.ParseTxnPart(key)
	if !part {
		id, _ = register.ParseTxnKey(key)
	}
	st, err := readStatus(r, id)
	switch {
	case err != nil:
		return false, err
	case part && st.State == register.Absent: // the part was written late, and no status refers to it
		return false, deleteStatus(r, key)
	case part, st.State == register.Absent, st.State == register.Pending && heartbeatCount(st.Beats, 0) != l.beats:
		return false, nil
	}
	set := writeSetOf(id, &st)
	set.cleared = l.cleared
	progressed, err = set.finish(r)
	l.cleared = set.cleared
	return progressed, err
}
