package store

import (
	"sync"

	"github.com/cockroachdb/pebble/v2"
)

// scheduler starts as many compactions as Pebble asks for, or none while it is paused. Unlike Pebble's own, it has
// no goroutine, which would wake an idle member ten times a second, and which a failed pebble.Open would leak.
//
// It begins paused, because a pebble.Open that fails frees the file cache under any compaction that it has started.
type scheduler struct {
	db pebble.DBForCompaction

	mu       sync.Mutex
	granted  sync.Cond // signals the end of a grant
	granting bool      // a call of db.Schedule is in progress
	running  int
	paused   bool
	closed   bool
}

var _ pebble.CompactionScheduler = (*scheduler)(nil)

func newScheduler() *scheduler {
	s := &scheduler{paused: true}
	s.granted.L = &s.mu
	return s
}

func (s *scheduler) pause() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.paused = true
}

// resume must not be called from a callback of Pebble, which may hold the database's lock.
func (s *scheduler) resume() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.paused = false
	s.startWaiting()
}

// hasRoom reports whether another compaction may start. The caller must hold s.mu.
func (s *scheduler) hasRoom() bool {
	return !s.paused && !s.closed && s.running < s.db.GetAllowedWithoutPermission()
}

// startWaiting starts the compactions that TrySchedule has refused. The caller must hold s.mu.
func (s *scheduler) startWaiting() {
	for s.granting {
		s.granted.Wait()
	}
	s.granting = true
	for s.hasRoom() {
		s.mu.Unlock() // the database's lock comes first
		started := s.db.Schedule(compactionSlot{s})
		s.mu.Lock()
		if !started {
			break
		}
		s.running++
	}
	s.granting = false
	s.granted.Broadcast()
}

func (s *scheduler) Register(_ int, db pebble.DBForCompaction) { s.db = db }

func (s *scheduler) Unregister() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closed = true
	for s.granting {
		s.granted.Wait()
	}
}

func (s *scheduler) TrySchedule() (bool, pebble.CompactionGrantHandle) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.hasRoom() {
		return false, nil
	}
	s.running++
	return true, compactionSlot{s}
}

// UpdateGetAllowedWithoutPermission does nothing, so a second compaction that was refused waits for the first.
func (s *scheduler) UpdateGetAllowedWithoutPermission() {}

// compactionSlot is the permission to run one compaction.
type compactionSlot struct{ scheduler *scheduler }

func (compactionSlot) Started()                                          {}
func (compactionSlot) MeasureCPU(pebble.CompactionGoroutineKind)         {}
func (compactionSlot) CumulativeStats(pebble.CompactionGrantHandleStats) {}

func (c compactionSlot) Done() {
	s := c.scheduler
	s.mu.Lock()
	defer s.mu.Unlock()
	s.running--
	s.startWaiting()
}
