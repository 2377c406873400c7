package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"
)

// A ring is replaced while its target has a mark (mark.go). Each node with a target looks there, and records in the ring
// what it has found. That tells the other nodes, and keeps the last answer in force while the target is out of reach.

const (
	// promotionJob names the promotionState in the ring.
	promotionJob = "promotion"
	// PromotionName stands for the marks where the HTTP API expects the name of a schedule to forget.
	PromotionName = "the promotion of a standby"
	// maxMarks bounds each list in the promotionState.
	maxMarks = 256
)

// promotionState is what a ring knows about its marks.
type promotionState struct {
	// By is the RingLabel of the ring that has replaced this one, or empty.
	By string `json:"by,omitempty"`
	// Found has the marks that By rests on.
	Found []foundMark `json:"found,omitempty"`
	// Forgotten has the IDs of the latest marks that no longer count. A node deletes those that it still finds.
	Forgotten []string `json:"seen,omitempty"`
	verdicts

	index uint64
}

// A foundMark is the ID of a mark, and a hash of the place that has it.
type foundMark struct {
	ID    string `json:"id"`
	Place string `json:"place"`
}

func readPromotion(ctx context.Context, jobs Jobs) (s promotionState, err error) {
	s.index, err = readJob(ctx, jobs, promotionJob, &s)
	return s, err
}

// ReadPromotion returns the RingLabel of the ring that has replaced this one, or "". The index changes with the ring's
// record of its marks.
func ReadPromotion(ctx context.Context, jobs Jobs) (by string, index uint64, _ error) {
	s, err := readPromotion(ctx, jobs)
	return s.By, s.index, err
}

// ForgetPromotion puts a replaced ring back into service, and reports whether it was replaced. It needs no target, because
// the next MarkFinder.Look deletes the files.
func ForgetPromotion(ctx context.Context, jobs Jobs) (wasReplaced bool, _ error) {
	err := changePromotion(ctx, jobs, func(s *promotionState) (bool, error) {
		wasReplaced = s.By != ""
		for _, m := range s.Found {
			if !slices.Contains(s.Forgotten, m.ID) {
				s.Forgotten = append(s.Forgotten, m.ID)
			}
		}
		s.Forgotten = s.Forgotten[max(0, len(s.Forgotten)-maxMarks):]
		changed := wasReplaced || s.Rival != nil
		s.By, s.Found, s.Rival = "", nil, nil
		return changed, nil
	})
	return wasReplaced, err
}

func changePromotion(ctx context.Context, jobs Jobs, edit func(*promotionState) (changed bool, _ error)) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	for try := 1; ; try++ {
		s, err := readPromotion(ctx, jobs)
		if err != nil {
			return err
		}
		if changed, err := edit(&s); err != nil || !changed {
			return err
		}
		err = writeJob(ctx, jobs, promotionJob, s, s.index)
		if !isConflict(err) || try == maxSwaps {
			return err
		}
	}
}

// MarkFinder looks for a ring's marks in the target of one node.
type MarkFinder struct {
	Jobs Jobs
	// Node is the name of this node, and Ring the RingLabel of its ring.
	Node, Ring string
	Store      Store
}

// ErrMarkStays means that a look has succeeded, except that it could not delete a mark that no longer counts.
var ErrMarkStays = errors.New("a mark that no longer counts could not be deleted")

// Look makes the ring's record agree with the target, and deletes the marks that no longer count.
func (f MarkFinder) Look(ctx context.Context) error {
	var spent []mark
	// The listing follows the read of the record, so that a stale listing cannot be written over a newer one.
	err := changePromotion(ctx, f.Jobs, func(s *promotionState) (changed bool, err error) {
		var valid []mark
		if valid, spent, err = f.sortMarks(ctx, s); err != nil {
			return false, err
		}
		return f.record(ctx, s, valid)
	})
	if err != nil {
		return err
	}
	for _, m := range spent {
		if err := f.Store.Remove(ctx, m.Name); err != nil {
			return fmt.Errorf("%w: %w", ErrMarkStays, err)
		}
	}
	return nil
}

// sortMarks lists the marks, and separates those that count from the others.
func (f MarkFinder) sortMarks(ctx context.Context, s *promotionState) (valid, spent []mark, _ error) {
	all, err := listMarks(ctx, f.Store, f.Ring)
	if err != nil || len(all) == 0 {
		return nil, nil, err
	}
	h, err := readHead(ctx, f.Jobs)
	if err != nil {
		return nil, nil, err
	}
	for _, m := range all {
		if s.counts(m, !h.Through.IsZero()) {
			valid = append(valid, m)
		} else {
			spent = append(spent, m)
		}
	}
	return valid, spent, nil
}

// counts reports whether a mark stops the ring.
func (s *promotionState) counts(m mark, hasIncrements bool) bool {
	switch {
	case slices.ContainsFunc(s.Found, func(found foundMark) bool { return found.ID == m.id() }):
		return true
	case slices.Contains(s.Forgotten, m.id()):
		return s.upholds(m)
	}
	return !s.hasOutlived(m, hasIncrements)
}

// record replaces what the ring knows about the marks in this target.
func (f MarkFinder) record(ctx context.Context, s *promotionState, valid []mark) (changed bool, _ error) {
	place := f.place()
	found := slices.DeleteFunc(slices.Clone(s.Found), func(old foundMark) bool {
		return old.Place == place && !slices.ContainsFunc(valid, func(m mark) bool { return m.id() == old.ID })
	})
	for _, m := range valid {
		if next := (foundMark{m.id(), place}); !slices.Contains(found, next) && len(found) < maxMarks {
			found, s.By = append(found, next), m.by
		}
	}
	if slices.Equal(found, s.Found) {
		return false, nil
	}
	if len(valid) == 0 {
		if isEmpty, err := f.isEmpty(ctx); isEmpty || err != nil { // Its volume may not be mounted.
			return false, err
		}
	}
	if s.Found = found; len(found) == 0 {
		s.By = ""
	}
	return true, nil
}

// place identifies the target. A bucket is the same at every node, but each may have its own directory at the same path.
func (f MarkFinder) place() string {
	location := f.Store.Path("")
	if IsURL(location) {
		return shortHash(location)
	}
	return shortHash(f.Node + " " + location)
}

func (f MarkFinder) isEmpty(ctx context.Context) (bool, error) {
	for _, err := range f.Store.Range(ctx, "", "") {
		return false, err
	}
	return true, nil
}
