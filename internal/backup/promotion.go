package backup

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
)

// The promotion of a standby leaves a mark among the files of the ring that it replaces. That ring looks for marks when a
// node starts, after it has been unable to save, and once a minute. A mark stops the ring only if that has saved nothing
// since. A ring that has kept running reports the other one as its rival instead, so that a drill which has left a mark by
// mistake causes no outage.

const (
	markPrefix = "replaced-"
	// markSeparator follows the time and the optional tag in the name of a mark.
	markSeparator = "-by-"
	// maxMarkAhead is how far in the future a mark may be. A later one would stop the ring at any restart until then.
	maxMarkAhead = 5 * time.Minute
	// awaySlack is how much longer than two intervals a step may take before the node counts as having been away.
	awaySlack = 5 * time.Second
	// promotionJob names the promotionState in the ring.
	promotionJob = "promotion"
	// PromotionName stands for a Promotion where the HTTP API expects the name of a schedule to forget.
	PromotionName = "the promotion of a standby"
	// AliveWithin is the age of its last point below which a ring may still be running.
	AliveWithin = 2 * Heartbeat
)

var markPattern = regexp.MustCompile(`^` + markPrefix + `.+-\d{8}T\d{6}\.\d{3}Z(-[a-z2-7]+)?` + markSeparator)

// IsMark reports whether a file is the mark of a promotion. The prefix alone could also begin the name of a snapshot.
func IsMark(name string) bool { return markPattern.MatchString(name) }

// A Promotion is the replacement of a ring by its standby.
type Promotion struct {
	// By is the RingLabel of the standby. It is empty if there has been no promotion.
	By string    `json:"by,omitempty"`
	At time.Time `json:"at,omitzero"`
	// tag gives each attempt a mark of its own, which it can remove without affecting another attempt.
	tag string
}

// NewPromotion returns the promotion of a standby at this moment. lastSaved is the time of the other ring's last point,
// which limits the harm of a wrong clock on this machine.
func NewPromotion(by string, lastSaved time.Time) Promotion {
	silence := min(max(time.Since(lastSaved), 0), AliveWithin)
	return Promotion{By: by, At: lastSaved.Add(silence), tag: newTag()}
}

// MarkName returns the name of the mark for a ring. Only the name matters, so that an operator can create the file.
func (p Promotion) MarkName(ring string) string {
	attempt := p.At.UTC().Format(linkLayout)
	if p.tag != "" {
		attempt += "-" + p.tag
	}
	return markPrefix + ring + "-" + attempt + markSeparator + p.By
}

// Mark leaves the mark for a ring in its target.
func (p Promotion) Mark(ctx context.Context, s Store, ring string) error {
	write := func(w io.Writer) error {
		_, err := fmt.Fprintf(w, "The ring %s has replaced the ring %s, which admits no server when it returns.\n", p.By, ring)
		return err
	}
	return s.Put(ctx, p.MarkName(ring), true, write, func(io.Reader) error { return nil })
}

// A mark is a promotion as its target has it.
type mark struct {
	Promotion
	// id is a hash of the file's name, which a copy of the target keeps.
	id string
	// stored is when the target stored the mark, and no earlier than At. All promotions that replace a silent ring have the
	// same At, so only this shows which of them followed a dismissal.
	stored time.Time
}

// listMarks returns the marks for a ring, oldest first.
func listMarks(ctx context.Context, s Store, ring string) (found []mark, _ error) {
	prefix := markPrefix + ring + "-"
	files, err := s.List(ctx, prefix)
	for _, f := range files {
		attempt, by, _ := strings.Cut(strings.TrimPrefix(f.Name, prefix), markSeparator)
		stamp, _, _ := strings.Cut(attempt, "-")
		at, invalid := time.Parse(linkLayout, stamp) // The mark of a ring with a longer name fails here.
		if invalid != nil || by == "" || time.Until(at) >= maxMarkAhead {
			continue
		}
		m := mark{By: clip(by), At: at, id: shortHash(f.Name), stored: at}
		if f.Modified.After(at) && time.Until(f.Modified) < maxMarkAhead {
			m.stored = f.Modified
		}
		found = append(found, m)
	}
	slices.SortFunc(found, func(a, b mark) int { return cmp.Or(a.At.Compare(b.At), a.stored.Compare(b.stored)) })
	return found, err
}

// promotionState is what a ring knows about its replacement.
type promotionState struct {
	Promotion
	// Rival is a promotion that the ring has run through, and that therefore never stops it.
	Rival Promotion `json:"rival,omitzero"`
	// Dismissed is the time up to which marks do not count, because the operator has put the ring back into service.
	Dismissed time.Time `json:"dismissed,omitzero"`
	// Seen has the ID of each mark that the ring has found. A mark counts only once, whatever happens to its file's time.
	Seen []string `json:"seen,omitempty"`
}

// ReadPromotion returns the promotion that has replaced a ring, or zero.
func ReadPromotion(ctx context.Context, jobs Jobs) (Promotion, error) {
	var s promotionState
	_, err := readJob(ctx, jobs, promotionJob, &s)
	return s.Promotion, err
}

// ReadRival returns the promotion that a ring has run through, or zero.
func ReadRival(ctx context.Context, jobs Jobs) (Promotion, error) {
	var s promotionState
	_, err := readJob(ctx, jobs, promotionJob, &s)
	return s.Rival, err
}

// DismissPromotions makes a ring ignore the promotions so far.
func DismissPromotions(ctx context.Context, jobs Jobs) error {
	return changePromotion(ctx, jobs, func(s *promotionState) bool {
		*s = promotionState{Dismissed: time.Now(), Seen: s.Seen}
		return true
	})
}

func changePromotion(ctx context.Context, jobs Jobs, edit func(*promotionState) (changed bool)) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	for try := 1; ; try++ {
		var s promotionState
		index, err := readJob(ctx, jobs, promotionJob, &s)
		if err != nil || !edit(&s) {
			return err
		}
		err = writeJob(ctx, jobs, promotionJob, s, index)
		if !isConflict(err) || try == maxSwaps {
			return err
		}
	}
}

// checkPromotion looks for a mark if that is due, and records it in the ring. After the node has been away, it must succeed
// before the chain moves, because the ring would then only have a rival.
func (c *Chain) checkPromotion(ctx context.Context, h head, self *ringadmin.Status) error {
	wasAway := time.Since(c.succeeded) > 2*c.Interval+awaySlack
	isWatching := h.Base == "" || h.Writer == c.Node // A chain that has ended has no writer.
	isDue := wasAway || isWatching && time.Since(c.looked) > Heartbeat
	if !isDue || h.Through.IsZero() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	var found []mark // An abandoned call may set it at any time.
	err := c.Use(ctx, func(s Store) (err error) {
		found, err = listMarks(ctx, s, RingLabel(self.RingID, self.RingName))
		return err
	})
	if err != nil {
		return err
	}
	if len(found) > 0 {
		err := changePromotion(ctx, c.Jobs, func(s *promotionState) (changed bool) {
			for _, m := range found {
				if !slices.Contains(s.Seen, m.id) {
					hasStopped := wasAway && !m.At.Before(h.Through)
					s.record(m, hasStopped)
					changed = true
				}
			}
			return changed
		})
		if err != nil { // Not wrapped, because Run would take a conflict for success.
			return fmt.Errorf("record in the ring that %s has been promoted: %v", found[len(found)-1].By, err)
		}
	}
	c.looked = time.Now()
	return nil
}

// record adds a mark that the ring does not know yet. hasStopped means that the ring has saved nothing since.
func (s *promotionState) record(m mark, hasStopped bool) {
	s.Seen = append(s.Seen, m.id)
	counts := m.stored.After(s.Dismissed)
	switch {
	case counts && hasStopped:
		s.Promotion = m.Promotion
	case counts && s.By == "":
		s.Rival = m.Promotion
	}
}
