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

// compactor frees the disk space of a store, keeps its reserve, and slows its writes when either falls behind.
type compactor struct {
	store   *Store
	garbage garbage
	turn    chan struct{} // holds a token while a step runs
	wake    chan struct{}

	// Only the committer uses these. They count the bytes written since it last measured the disk, last
	// woke the compactor, and last waited for it.
	unmeasured, unannounced, uncollected uint64
	unchecked                            uint64 // bytes written since it last looked at L0
}

func (c *compactor) init(s *Store) {
	c.store = s
	c.turn, c.wake = make(chan struct{}, 1), make(chan struct{}, 1)
}

// compactInBackground runs until the store is closed or has failed.
func (c *compactor) compactInBackground() {
	defer c.store.wg.Done()
	nextLazy := time.Now().Add(lazyInterval)
	var nextFullPass time.Time
	for {
		select {
		case <-tick.Next(eagerInterval):
		case <-c.wake:
		case <-c.store.running.Done():
			return
		}
		var space Space
		if c.store.volume.known() {
			space = c.store.volume.measure()
		}
		var err error
		switch now := time.Now(); {
		case space.Full() && now.After(nextFullPass) && !c.store.HasCuts():
			// A full pass also finds garbage that has no sample, for example after a restart.
			err = c.compactAll(c.store.running)
			nextFullPass = time.Now().Add(fullPassInterval)
		case space.low():
			err = c.collect(c.store.running, eagerRatio, nil)
		case now.After(nextLazy):
			err = c.collect(c.store.running, lazyRatio, nil)
			nextLazy = time.Now().Add(lazyInterval)
		}
		if errors.Is(err, ErrNoSpace) { // damage and failures are reported elsewhere
			c.store.log.Warn("not enough disk space for a compaction; delete more keys, remove other files or enlarge the disk", "dir", c.store.dir.path)
			nextFullPass = time.Now().Add(fullPassRetry)
		}
		c.resizeReserve()
		c.checkExhaustion()
	}
}

// awaitCompactions blocks while compactions lag far behind the writes. The committer calls it after each batch.
//
// Pebble can do that too, but would also wait for the compaction of a damaged table, and so stop the member and the
// repair. Here, the reads of a damaged member only become slower.
func (c *compactor) awaitCompactions(written uint64) {
	c.unchecked += written
	if c.unchecked < c.store.opts.memTable/2 {
		return
	}
	c.unchecked = 0
	lagging := func() bool {
		return c.store.running.Err() == nil && !c.store.Damaged() && c.store.db.Metrics().Levels[0].Sublevels >= stopWritesL0
	}
	if lagging() {
		c.store.reportStall("too many tables await a compaction")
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
func (c *compactor) throttle(written uint64) {
	c.unmeasured += written
	if c.unmeasured < measureEvery || !c.store.volume.known() {
		return
	}
	written, c.unmeasured = c.unmeasured, 0
	space := c.store.volume.measure()
	if !space.low() {
		c.unannounced, c.uncollected = 0, 0
		return
	}
	c.unannounced += written
	if c.unannounced >= c.store.opts.memTable {
		c.unannounced = 0
		notify(c.wake)
	}
	c.uncollected += written
	if space.critical() && c.uncollected >= c.store.volume.usable(space)/4 {
		c.store.metrics.count("stalls")
		if c.freeSpace(maxThrottle) {
			c.uncollected = 0
		}
	}
	c.checkExhaustion()
}

// freeSpace runs steps until space is no longer critical or no garbage is known, and then returns true. It
// starts no new step after limit, because small deletes and reads also wait for the committer, and a member
// whose committer is blocked reports a stalled disk.
func (c *compactor) freeSpace(limit time.Duration) (done bool) {
	start, first, done := time.Now(), true, true
	// After ErrNoSpace, Exhausted stops the large writes. The next batch reports any other error.
	_ = c.collect(c.store.running, anyGarbage, func() bool {
		if !c.store.volume.measure().critical() {
			return true
		}
		done, first = first || time.Since(start) < limit, false
		return !done
	})
	return done
}

// checkExhaustion updates what Exhausted reports.
func (c *compactor) checkExhaustion() {
	if c.store.acquire() == nil {
		defer c.store.release()
		c.updateExhaustion()
	}
}

// updateExhaustion is checkExhaustion for a caller that already holds dbMu.
func (c *compactor) updateExhaustion() {
	if !c.store.volume.known() {
		return
	}
	space := c.store.volume.measure()
	if !space.Full() {
		c.store.volume.exhausted.Store(false)
		return
	}
	m := c.store.db.Metrics()
	// A compaction that is running or has just ended will release space.
	usable := c.store.volume.usable(space) + uint64(max(m.Compact.InProgressBytes, 0)) + m.Table.ObsoleteSize
	// Data in the WAL has yet to be flushed. Queued data has to be both logged and flushed.
	owed := m.WAL.Size + 2*c.store.commits.queuedBytes()
	c.store.volume.exhausted.Store(usable < c.store.volume.atOpen.scale(exhaustedBelow)+owed)
}
