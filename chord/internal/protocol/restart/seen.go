package restart

import "fmt"

// Incarnation identifies one incarnation of a member. A later incarnation has a higher Boot.
type Incarnation struct {
	Boot    uint64
	Started uint64 // Unix milliseconds; distinguishes incarnations with the same Boot
}

// Seen is what one member knows of another member's incarnations.
type Seen struct {
	// Last is the latest admitted incarnation. Twice means that two incarnations had its Boot.
	Last  Incarnation
	Twice bool
	// Marks is the highest sum of marks that the member has announced.
	Marks uint64
}

// RecordIncarnation records an incarnation that was admitted.
func (s *Seen) RecordIncarnation(now Incarnation) {
	switch {
	case now.Boot > s.Last.Boot:
		s.Last, s.Twice = now, false
	case now.Boot == s.Last.Boot && now.Started != s.Last.Started:
		s.Twice = true
	}
}

// RecordMarks records the marks that the member has announced.
func (s *Seen) RecordMarks(marks uint64) { s.Marks = max(s.Marks, marks) }

// checkStale returns an error if the directory described by had is not the member's newest. now is the
// member's current incarnation.
func (s *Seen) checkStale(had DirState, now Incarnation) *StaleError {
	later := s.Last.Boot >= had.Boot && (s.Last != now || s.Twice)
	switch {
	case later && holds(ruleBoot):
		return &StaleError{Seen: s.Last.Boot}
	case s.Marks > had.Marks && holds(ruleMarks):
		return &StaleError{Seen: s.Last.Boot, LowerMarks: true}
	}
	return nil
}

// StaleError reports that a member's data directory is stale.
type StaleError struct {
	// Seen is the Boot that was seen. LowerMarks means that the directory's marks are lower than those announced.
	Seen       uint64
	LowerMarks bool
}

func (e *StaleError) Error() string {
	if e.LowerMarks {
		return "the member has announced higher marks"
	}
	return fmt.Sprintf("start number %d has already been seen", e.Seen)
}
