package gc

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"golang.org/x/time/rate"

	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/tombstone"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/txn"
	"github.com/chord-plugin/chord-plugin/chord/internal/store"
	"github.com/chord-plugin/chord-plugin/internal/base/tick"
)

const (
	// recoveryInterval is the time between two scans of transaction statuses.
	recoveryInterval = time.Second
	// recoveryPageSize is how many statuses and sessions, including their tombstones, one scan covers. The
	// next scan continues from there.
	recoveryPageSize = 8192
	// recoveryTimeout bounds finishing the transactions that one scan found. No further transaction is
	// started after recoveryStartLimit.
	recoveryTimeout    = 5 * time.Second
	recoveryStartLimit = 4 * time.Second
	// statusTombstoneAge is how long the tombstone of a status or session is kept. The transaction itself
	// needs none: a status is created once, under a unique name, and a change to a missing status does
	// nothing. But forgetting a tombstone invalidates older ballots that proposers have reserved for other
	// keys.
	statusTombstoneAge = 15 * time.Second
)

// recoveryPrefixes holds the prefixes of sessions and statuses, in order.
var recoveryPrefixes = []string{register.SessionPrefix, register.TxnPrefix, register.VotePrefix}

// txnRecovery finishes transactions that their coordinators have abandoned, and collects the tombstones
// that transactions and sessions leave behind.
type txnRecovery struct {
	collector   *Collector
	txns        *txn.Sweeper
	tombstoneGC *tombstoneGC
	page        int           // see recoveryPageSize
	age         time.Duration // see statusTombstoneAge
	after       string        // where the next scan begins
	parked      parkedStatuses
	// emptyCounter is the store's change counter from before the last scan that found no cells at all.
	emptyCounter uint64
}

func newTxnRecovery(collector *Collector, limit *rate.Limiter) *txnRecovery {
	return &txnRecovery{collector: collector, txns: txn.NewSweeper(collector.replica.Coordinator()), tombstoneGC: newTombstoneGC(collector, limit), page: recoveryPageSize, age: min(statusTombstoneAge, collector.opts.TombstoneAge)}
}

// run scans periodically until the node stops.
func (s *txnRecovery) run() {
	for {
		select {
		case <-tick.Next(recoveryInterval):
		case <-s.collector.core.Context().Done():
			return
		}
		for more := true; more; {
			var err error
			if more, err = s.scanPage(s.collector.core.Context()); err != nil && s.collector.core.Context().Err() == nil {
				s.collector.core.Log.Debug("could not recover abandoned transactions; will retry", "error", err)
			}
			more = more && err == nil && core.Throttle(s.collector.core.Context(), s.tombstoneGC.limit, s.page*core.KeyCost) == nil
		}
	}
}

// isStatusOrSession reports whether key is a transaction status or a session. txnRecovery collects their
// tombstones.
func isStatusOrSession(key string) bool {
	return slices.ContainsFunc(recoveryPrefixes, func(prefix string) bool { return strings.HasPrefix(key, prefix) })
}

// scanPage processes one page of statuses and sessions. It reports whether the next page should follow
// without delay. That is needed when there are more tombstones than sightings can track: a pass then
// collects a bounded number, while its duration grows with the backlog.
func (s *txnRecovery) scanPage(ctx context.Context) (more bool, err error) {
	collector := s.collector
	st := collector.core.State()
	counter := collector.core.Store.Counter()
	if st == nil || !st.Member {
		return false, nil
	}
	if s.parked.update(st.Placement, collector.core.Peers.Usable) {
		s.emptyCounter = 0
	} else if counter == s.emptyCounter {
		return false, nil
	}
	page, err := s.readPage(ctx)
	if err != nil {
		return false, err
	}
	if s.after == "" && len(page.Cells) == 0 && !page.More {
		s.emptyCounter = counter
	}
	s.parked.extend(s.after, page.Cells, collector.core.Clock.Now())
	var found []txn.Found
	var old []tombstone.Deletion
	var votes []string
	for i := range page.Cells {
		c := &page.Cells[i]
		if !c.Cell.Value.Live {
			if t := (tombstone.Deletion{Key: c.Key, Accepted: c.Cell.Accepted}); isStatusOrSession(c.Key) && s.tombstoneGC.due(st, t, s.age) {
				old = append(old, t)
			}
		} else if f, ok := txn.FoundAt(c.Key, &c.Cell.Value); ok && collector.core.OwnerRank(st, c.Key) == 0 {
			found = append(found, f)
		} else if s.isLeftoverVote(st, c.Key, &c.Cell) {
			votes = append(votes, c.Key)
		}
	}
	if s.after = ""; page.More {
		s.after = page.Cells[len(page.Cells)-1].Key
	}
	finishErr := errors.Join(s.finish(ctx, found), s.sweepVotes(ctx, votes))
	if !page.More {
		s.txns.EndPass()
		s.tombstoneGC.endPass()
	}
	if !mayCollect(st) {
		return false, finishErr
	}
	_, err = s.tombstoneGC.forget(ctx, st, old)
	return page.More && (s.tombstoneGC.overflowed || s.tombstoneGC.prevOverflowed), errors.Join(finishErr, err)
}

// readPage returns the next sessions and statuses, without the parked ones.
func (s *txnRecovery) readPage(ctx context.Context) (page store.ScanResult, err error) {
	for _, prefix := range recoveryPrefixes {
		opts := store.ScanOptions{Prefix: prefix, After: s.after, Limit: max(s.page-len(page.Cells), 1)}
		if prefix == register.VotePrefix {
			opts.After = max(s.after, s.parked.upTo)
		}
		part, err := s.collector.core.Store.Scan(ctx, opts)
		if page.Cells, page.More = append(page.Cells, part.Cells...), part.More; err != nil || part.More {
			return page, err
		}
	}
	return page, nil
}

// finish completes those of the found transactions that have been open for too long.
func (s *txnRecovery) finish(ctx context.Context, found []txn.Found) error {
	ctx, cancel := context.WithTimeout(ctx, s.collector.core.ExtendForSyncs(recoveryTimeout, 3))
	defer cancel()
	return s.txns.SweepFound(s.collector.replica.Registers(ctx), found, recoveryStartLimit)
}

// isLeftoverVote reports whether a cell is the status of a vote that this member should delete. The member that
// wrote it gets the first turn, and then each owner, because the first may have been down and not have it.
func (s *txnRecovery) isLeftoverVote(st *core.RingState, key string, cell *register.Cell) bool {
	if !strings.HasPrefix(key, register.VotePrefix) {
		return false
	}
	c := s.collector.core
	rank, age := c.OwnerRank(st, key), c.Clock.Now().Sub(register.TimeOf(cell.Value.Write().Time))
	return rank >= 0 && age > time.Duration(1+2*rank)*recoveryInterval
}

// sweepVotes deletes the statuses of votes under the given keys.
func (s *txnRecovery) sweepVotes(ctx context.Context, keys []string) error {
	ctx, cancel := context.WithTimeout(ctx, s.collector.core.ExtendForSyncs(recoveryTimeout, 3))
	defer cancel()
	return core.ForEach(len(keys), func(i int) error { return s.collector.replica.SweepVote(ctx, keys[i]) })
}
