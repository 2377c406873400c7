package store

import (
	"cmp"
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"time"
)

const (
	// The first scrub begins scrubDelay after each restart, so that restarts cannot postpone it. The next
	// begins scrubInterval after the end of the previous one, or scrubRetry after an error.
	scrubDelay, scrubInterval, scrubRetry = time.Minute, 12 * time.Hour, 10 * time.Minute
	// A scrub reads scrubRate bytes per second, or more if it would otherwise take longer than maxScrubTime.
	// One that a caller has requested reads requestedScrubRate.
	scrubRate, requestedScrubRate = 8 << 20, 128 << 20
	maxScrubTime                  = 6 * time.Hour
)

// ScrubReport describes the scrub that was last requested.
type ScrubReport struct {
	// Running is set until the scrub has ended.
	Running bool
	// Found names the files that were damaged. They may have been replaced since.
	Found []string
	// Err says why a file could not be checked.
	Err error
}

// scrubber reads all tables in the background, and reports the damaged ones to the damageList.
type scrubber struct {
	store     *Store
	requested chan struct{}

	mu     sync.Mutex
	report ScrubReport
}

var errScrubRequested = errors.New("a requested scrub takes over")

// Scrub starts to read all tables from the disk and to check them, unless an earlier call is still doing so.
// Damage reports what it finds. The store also scrubs itself, more slowly, at least once a day.
func (s *Store) Scrub() {
	s.scrubber.mu.Lock()
	defer s.scrubber.mu.Unlock()
	if !s.scrubber.report.Running && !s.opts.Memory {
		s.scrubber.report = ScrubReport{Running: true}
		notify(s.scrubber.requested)
	}
}

// ScrubReport returns the state of the scrub that Scrub has started.
func (s *Store) ScrubReport() ScrubReport {
	s.scrubber.mu.Lock()
	defer s.scrubber.mu.Unlock()
	return s.scrubber.report
}

// scrubInBackground runs until the store is closed or has failed.
func (sc *scrubber) scrubInBackground(isNew bool) {
	s := sc.store
	defer s.wg.Done()
	wait := scrubDelay
	if isNew { // no scrub can be overdue, and the member may be busy copying its keys
		wait = scrubInterval
	}
	for !s.opts.Memory {
		requested := false
		select {
		case <-sc.requested:
			requested = true
		case <-time.After(wait):
		case <-s.running.Done():
			return
		}
		found, err := sc.scrub(requested, requested || wait != scrubDelay)
		if wait = scrubInterval; err != nil && err != errScrubRequested && s.running.Err() == nil {
			s.log.Warn("could not check all tables for damage; will retry", "error", err)
			wait = scrubRetry
		}
		if requested {
			sc.mu.Lock()
			sc.report = ScrubReport{Found: found, Err: err}
			sc.mu.Unlock()
		}
	}
}

// scrub checks all tables and returns the damaged files. With flush, it first writes the memtables out, so
// that no data depends on an old WAL, which only the next start would read.
func (sc *scrubber) scrub(requested, flush bool) (found []string, err error) {
	s := sc.store
	if err := s.acquire(); err != nil {
		return nil, err
	}
	defer s.release()
	if s.repairer.mu.TryLock() {
		s.repairer.removeRepairFiles()
		s.repairer.mu.Unlock()
	}
	if flush && !s.Damaged() && !s.Space().Full() {
		if err := s.flush(); err != nil {
			return nil, err
		}
	}
	tables, err := s.tables()
	// A member that is restarted during every scrub must not always skip the same tables.
	rand.Shuffle(len(tables), func(i, j int) { tables[i], tables[j] = tables[j], tables[i] })
	pace := sc.scrubPace(tables, requested)
	for _, t := range tables {
		switch failed := s.examine(&t, examination{patience: badSectorTime, pace: pace}); {
		case failed == errTableGone:
		case failed == errScrubRequested, errors.Is(failed, errDiskUnreadable), s.running.Err() != nil:
			return found, cmp.Or(failed, s.running.Err())
		case failed != nil:
			err = failed
		case t.fault != nil:
			found = append(found, t.file)
			s.damage.recordDamage(t)
		}
	}
	slices.Sort(found)
	return slices.Compact(found), cmp.Or(s.disk.err(), err)
}

// scrubPace returns the function that pauses a scrub of tables after each read.
func (sc *scrubber) scrubPace(tables []table, requested bool) func(bytes int) error {
	total := 0.0
	for _, t := range tables {
		total += float64(t.size)
	}
	rate := max(scrubRate, total/maxScrubTime.Seconds())
	if requested {
		rate = max(rate, requestedScrubRate)
	}
	return func(bytes int) error {
		if !requested && len(sc.requested) > 0 {
			return errScrubRequested
		}
		time.Sleep(time.Duration(float64(bytes) / rate * float64(time.Second)))
		return nil
	}
}
