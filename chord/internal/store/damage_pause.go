package store

import (
	"errors"
	"time"

	"github.com/cockroachdb/pebble/v2"
)

// Pebble retries background work at once when it fails on a damaged table. These are the pauses that the store
// imposes on compactions, and on the collection of table statistics.
const compactionPauseTime, statisticsPauseTime = 10 * time.Second, 100 * time.Millisecond

// failedCompaction is a compaction that has met damage, and so holds back all others for a while.
type failedCompaction struct {
	err error
	at  time.Time
}

func (s *Store) onCompactionEnd(info pebble.CompactionInfo) {
	if pebble.IsCorruptionError(info.Err) {
		s.scheduler.pause()
		s.pausedBy.Store(&failedCompaction{info.Err, time.Now()})
		notify(s.damage.wake)
	}
}

func (s *Store) onBackgroundError(err error) {
	if errors.Is(err, ErrNoSpace) {
		return
	}
	_ = s.readError(err)
	// A compaction reports its error while it holds the database's lock, and must not wait here.
	if c := s.pausedBy.Load(); pebble.IsCorruptionError(err) && (c == nil || !errors.Is(c.err, err)) {
		select {
		case <-time.After(statisticsPauseTime):
		case <-s.disk.closed:
		}
	}
}

// endPauseIfDue ends a pause that has lasted long enough, and reports whether there was a pause.
func (s *Store) endPauseIfDue() bool {
	c := s.pausedBy.Load()
	if c != nil && time.Since(c.at) >= compactionPauseTime {
		s.endPause()
	}
	return c != nil
}

func (s *Store) endPause() {
	s.pausedBy.Store(nil)
	s.scheduler.resume()
}
