package store

import (
	"errors"
	"math"
	"time"

	"github.com/chord-plugin/chord-plugin/internal/base/tick"
)

// The compactor decides when the steps of reclaim.go run. The less space is free, the less garbage
// justifies a step:
//
//	free space   when                             a range is compacted if its garbage is
//	plenty       every 30 s                       a quarter of it
//	low          every 5 s and after a memtable   1/32 of it
//	critical     before the committer continues   any amount
//
// The last row bounds the space that a delete needs. An intent and a fenced delete both store the
// old value once more, so a large delete writes as much as it deletes. The committer lets it use
// a quarter of what is left, and then waits until the earlier copies are gone.
const (
	lazyRatio        = 4
	eagerRatio       = 32
	anyGarbage       = math.MaxUint64
	lazyInterval     = 30 * time.Second
	eagerInterval    = 5 * time.Second
	maxThrottle      = time.Second
	measureEvery     = 256 << 10 // bytes written
	stallPoll        = 10 * time.Millisecond
	fullPassInterval = time.Hour
	fullPassRetry    = time.Minute
	exhaustedBelow   = 2 * memTableBytes // of usable space, on a large disk
)

type compactor struct {
	garbage garbage
	turn    chan struct{} // holds a token while a step runs
	wake    chan struct{}

	// Only the committer uses these. They count the bytes written since it last measured the disk, last
	// woke the compactor, and last waited for it.
	unmeasured, unannounced, uncollected uint64
	unchecked                            uint64 // bytes written since it last looked at L0
}

func (c *compactor) init() {
	c.turn, c.wake = make(chan struct{}, 1), make(chan struct{}, 1)
}

// compactInBackground runs until the store is closed or has failed.
func (s *Store) compactInBackground() {
	defer s.wg.Done()
	nextLazy := time.Now().Add(lazyInterval)
	var nextFullPass time.Time
	for {
		select {
		case <-tick.Next(eagerInterval):
		case <-s.compactor.wake:
		case <-s.running.Done():
			return
		}
		var space Space
		if s.volume.known() {
			space = s.volume.measure()
		}
		var err error
		switch now := time.Now(); {
		case space.Full() && now.After(nextFullPass) && !s.HasCuts():
			// A full pass also finds garbage that has no sample, for example after a restart.
			err = s.compactAll(s.running)
			nextFullPass = time.Now().Add(fullPassInterval)
		case space.low():
			err = s.collect(s.running, eagerRatio, nil)
		case now.After(nextLazy):
			err = s.collect(s.running, lazyRatio, nil)
			nextLazy = time.Now().Add(lazyInterval)
		}
		if errors.Is(err, ErrNoSpace) { // damage and failures are reported elsewhere
			s.log.Warn("not enough disk space for a compaction; delete more keys, remove other files or enlarge the disk", "dir", s.dir.path)
			nextFullPass = time.Now().Add(fullPassRetry)
		}
		s.resizeReserve()
		s.checkExhaustion()
	}
}

// awaitCompactions blocks while compactions lag far behind the writes. The committer calls it after each batch.
//
// Pebble can do that too, but would also wait for the compaction of a damaged table, and so stop the member and the
// repair. Here, the reads of a damaged member only become slower.
func (s *Store) awaitCompactions(written uint64) {
	c := &s.compactor
	c.unchecked += written
	if c.unchecked < s.opts.memTable/2 {
		return
	}
	c.unchecked = 0
	lagging := func() bool {
		return s.running.Err() == nil && !s.Damaged() && s.db.Metrics().Levels[0].Sublevels >= stopWritesL0
	}
	if lagging() {
		s.reportStall("too many tables await a compaction")
	}
	for lagging() {
		<-time.After(stallPoll)
	}
}

func (s *Store) reportStall(reason string) {
	s.log.Warn("write stall: writes are waiting for the disk", "reason", reason)
	s.metrics.count("stalls")
}

// throttle blocks if writes are consuming the last free space faster than the compactor frees it. The
// committer calls it after each batch.
func (s *Store) throttle(written uint64) {
	c := &s.compactor
	if c.unmeasured += written; c.unmeasured < measureEvery || !s.volume.known() {
		return
	}
	written, c.unmeasured = c.unmeasured, 0
	space := s.volume.measure()
	if !space.low() {
		c.unannounced, c.uncollected = 0, 0
		return
	}
	if c.unannounced += written; c.unannounced >= s.opts.memTable {
		c.unannounced = 0
		notify(c.wake)
	}
	if c.uncollected += written; space.critical() && c.uncollected >= s.volume.usable(space)/4 {
		s.metrics.count("stalls")
		if s.freeSpace(maxThrottle) {
			c.uncollected = 0
		}
	}
	s.checkExhaustion()
}

// freeSpace runs steps until space is no longer critical or no garbage is known, and then returns true. It
// starts no new step after limit, because small deletes and reads also wait for the committer, and a member
// whose committer is blocked reports a stalled disk.
func (s *Store) freeSpace(limit time.Duration) (done bool) {
	start, first, done := time.Now(), true, true
	// After ErrNoSpace, Exhausted stops the large writes. The next batch reports any other error.
	_ = s.collect(s.running, anyGarbage, func() bool {
		if !s.volume.measure().critical() {
			return true
		}
		done, first = first || time.Since(start) < limit, false
		return !done
	})
	return done
}

// checkExhaustion updates what Exhausted reports.
func (s *Store) checkExhaustion() {
	if s.acquire() == nil {
		defer s.release()
		s.updateExhaustion()
	}
}

// updateExhaustion is checkExhaustion for a caller that already holds dbMu.
func (s *Store) updateExhaustion() {
	if !s.volume.known() {
		return
	}
	space := s.volume.measure()
	if !space.Full() {
		s.volume.exhausted.Store(false)
		return
	}
	m := s.db.Metrics()
	// A compaction that is running or has just ended will release space.
	usable := s.volume.usable(space) + uint64(max(m.Compact.InProgressBytes, 0)) + m.Table.ObsoleteSize
	// Data in the WAL has yet to be flushed. Queued data has to be both logged and flushed.
	owed := m.WAL.Size + 2*s.commits.queuedBytes()
	s.volume.exhausted.Store(usable < s.volume.atOpen.scale(exhaustedBelow)+owed)
}
