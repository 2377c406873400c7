package store

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"
)

const (
	// maxCountedCells and maxCountedBytes limit how much CountKeys reads.
	maxCountedCells = 20_000
	maxCountedBytes = 16 << 20
	// countPause is the time between two counts of a store that is being written, as a multiple of the time
	// that a count takes. It keeps the cost at 1% of a core, however often callers ask.
	countPause = 100
	// maxCountAge is the longest time for which a count is reused.
	maxCountAge = time.Minute
)

// keyCounter remembers the last result of CountKeys.
type keyCounter struct {
	counting sync.Mutex
	last     atomic.Pointer[keyCount]
}

type keyCount struct {
	keys     uint64
	complete bool
	changes  uint64 // the change counter from before the count
	at       time.Time
	took     time.Duration
}

// reusable reports whether c can stand in for a new count, given the current change counter.
func (c *keyCount) reusable(changes uint64) bool {
	age := time.Since(c.at)
	return age < maxCountAge && (!c.complete || c.changes == changes || age < countPause*c.took)
}

// CountKeys returns the number of live keys, without tombstones and internal keys. It returns false if the
// count would read more than 20,000 rows or 16 MiB, or if a read fails; Stats has an estimate for that case.
//
// The count may miss the most recent writes. CountKeys waits neither for a sync nor for another caller's count.
func (s *Store) CountKeys(ctx context.Context) (keys uint64, ok bool) {
	last, changes := s.counted.last.Load(), s.changes.current()
	if (last == nil || !last.reusable(changes)) && s.counted.counting.TryLock() {
		defer s.counted.counting.Unlock()
		start := time.Now()
		keys, complete, err := s.countKeys(ctx)
		if err != nil {
			return 0, false
		}
		last = &keyCount{keys: keys, complete: complete, changes: changes, at: time.Now(), took: time.Since(start)}
		s.counted.last.Store(last)
	}
	if last == nil || !last.complete {
		return 0, false
	}
	return last.keys, true
}

// countKeys reads the cells up to the limits, and reports whether it reached the end.
func (s *Store) countKeys(ctx context.Context) (keys uint64, complete bool, err error) {
	var row Row
	cells, size, complete := 0, 0, true
	lower, upper := cellBounds("", "", false)
	next := func(it *pebble.Iterator) (bool, error) {
		err := row.read(it, func(row *Row) error {
			cells, size = cells+1, size+len(row.Key)+row.Size()
			if row.Live {
				keys++
			}
			return nil
		})
		complete = cells <= maxCountedCells && size <= maxCountedBytes
		return err == nil && complete && it.Next(), err
	}
	err = s.heads.withTable(true, func(table byte) error {
		inTable(table, lower, upper)
		return s.walkRows(ctx, nil, lower, upper, next)
	})
	return keys, complete, err
}
