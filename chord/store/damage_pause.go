package store

import (
	"errors"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"
)

// Pebble retries background work at once when it fails on a damaged table. These are the pauses that the store
// imposes on compactions, and on the collection of table statistics.
const compactionPauseTime, statisticsPauseTime = 10 * time.Second, 100 * time.Millisecond

// compactionPause holds back all compactions after one has met damage.
type compactionPause struct {
	scheduler pebble.CompactionScheduler // of the open database
	cause     atomic.Pointer[failedCompaction]
}

type failedCompaction struct {
	err error
	at  time.Time
}

func (s *Store) onCompactionEnd(info pebble.CompactionInfo) {
	if pebble.IsCorruptionError(info.Err) {
		s.pause.cause.Store(&failedCompaction{info.Err, time.Now()})
		notify(s.damage.wake)
	}
}

func (s *Store) onBackgroundError(err error) {
	if errors.Is(err, ErrNoSpace) {
		return
	}
	_ = s.readError(err)
	// A compaction reports its error while it holds the database's lock, and must not wait here.
	if c := s.pause.cause.Load(); pebble.IsCorruptionError(err) && (c == nil || !errors.Is(c.err, err)) {
		select {
		case <-time.After(statisticsPauseTime):
		case <-s.disk.closed:
		}
	}
}

// endIfDue ends a pause that has lasted long enough, and reports whether there was a pause.
func (p *compactionPause) endIfDue() bool {
	c := p.cause.Load()
	if c != nil && time.Since(c.at) >= compactionPauseTime {
		p.end()
	}
	return c != nil
}

func (p *compactionPause) end() {
	p.cause.Store(nil)
	if ok, grant := p.scheduler.TrySchedule(); ok {
		grant.Done() // the scheduler passes the slot on to a compaction that is waiting
	}
}

// pausingScheduler starts no compaction during a pause.
type pausingScheduler struct {
	pebble.CompactionScheduler
	pause *compactionPause
}

func (s pausingScheduler) Register(goroutines int, db pebble.DBForCompaction) {
	s.pause.scheduler = s.CompactionScheduler
	s.CompactionScheduler.Register(goroutines, pausingDB{db, s.pause})
}

type pausingDB struct {
	pebble.DBForCompaction
	pause *compactionPause
}

func (db pausingDB) GetAllowedWithoutPermission() int {
	if db.pause.cause.Load() != nil {
		return 0
	}
	return db.DBForCompaction.GetAllowedWithoutPermission()
}
