package backup

import (
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
)

// The promotion of a standby leaves a mark among the files of the ring that it replaces. That ring looks for marks when a
// node starts, and after it has been unable to save. A mark counts only if the ring has saved nothing since. So a ring that
// keeps running through a drill is never stopped, even if the drill has left a mark, and needs to do nothing about it.

const (
	markPrefix = "replaced-"
	// markSeparator follows the time in the name of a mark.
	markSeparator = "-by-"
	// maxMarkAhead is how far in the future a mark may be. A later one would stop the ring at any restart until then.
	maxMarkAhead = 5 * time.Minute
	// promotionJob names the promotionState in the ring.
	promotionJob = "promotion"
	// PromotionName stands for a Promotion where the HTTP API expects the name of a schedule to forget.
	PromotionName = "the promotion of a standby"
	// AliveWithin is the age of its last point below which a ring may still be running.
	AliveWithin = 2 * Heartbeat
)

// A Promotion is the replacement of a ring by its standby.
type Promotion struct {
	// By is the RingLabel of the standby. It is empty if there has been no promotion.
	By string    `json:"by,omitempty"`
	At time.Time `json:"at,omitzero"`
}

// NewPromotion returns the promotion of a standby at this moment. lastSaved is the time of the other ring's last point,
// which limits the harm of a wrong clock on this machine.
func NewPromotion(by string, lastSaved time.Time) Promotion {
	silence := min(max(time.Since(lastSaved), 0), AliveWithin)
	return Promotion{By: by, At: lastSaved.Add(silence)}
}

// MarkName returns the name of the mark for a ring. Only the name matters, so that an operator can create the file.
func (p Promotion) MarkName(ring string) string {
	return markPrefix + ring + "-" + p.At.UTC().Format(linkLayout) + markSeparator + p.By
}

// Mark leaves the mark for a ring in its target.
func (p Promotion) Mark(ctx context.Context, s Store, ring string) error {
	write := func(w io.Writer) error {
		_, err := fmt.Fprintf(w, "The ring %s has replaced the ring %s, which admits no server when it returns.\n", p.By, ring)
		return err
	}
	return s.Put(ctx, p.MarkName(ring), true, write, func(io.Reader) error { return nil })
}

// lastPromotion returns the latest mark for a ring, or zero.
func lastPromotion(ctx context.Context, s Store, ring string) (last Promotion, _ error) {
	prefix := markPrefix + ring + "-"
	marks, err := s.List(ctx, prefix)
	for _, f := range marks {
		stamp, by, _ := strings.Cut(strings.TrimPrefix(f.Name, prefix), markSeparator)
		at, invalid := time.Parse(linkLayout, stamp) // The mark of a ring with a longer name fails here.
		if invalid == nil && by != "" && at.After(last.At) && time.Until(at) < maxMarkAhead {
			last = Promotion{By: clip(by), At: at}
		}
	}
	return last, err
}

// promotionState is what a ring knows about its replacement.
type promotionState struct {
	Promotion
	// Dismissed is the time up to which marks do not count, because the operator has put the ring back into service.
	Dismissed time.Time `json:"dismissed,omitzero"`
}

// ReadPromotion returns the promotion that has replaced a ring, or zero.
func ReadPromotion(ctx context.Context, jobs Jobs) (Promotion, error) {
	var s promotionState
	_, err := readJob(ctx, jobs, promotionJob, &s)
	return s.Promotion, err
}

// DismissPromotions makes a ring ignore the promotions so far.
func DismissPromotions(ctx context.Context, jobs Jobs) error {
	return changePromotion(ctx, jobs, func(s *promotionState) {
		dismissed := time.Now()
		if s.At.After(dismissed) {
			dismissed = s.At
		}
		*s = promotionState{Dismissed: dismissed}
	})
}

func changePromotion(ctx context.Context, jobs Jobs, edit func(*promotionState)) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	for try := 1; ; try++ {
		var before promotionState
		index, err := readJob(ctx, jobs, promotionJob, &before)
		if err != nil {
			return err
		}
		after := before
		edit(&after)
		if after == before {
			return nil
		}
		err = writeJob(ctx, jobs, promotionJob, after, index)
		if !isConflict(err) || try == maxSwaps {
			return err
		}
	}
}

// checkPromotion records in the ring if it has been away, and a mark is newer than its head. It must succeed before the
// chain moves, which makes the mark void. A chain that has ended neither moves nor uses the target, so it looks regularly,
// and dismisses what it finds while it is not away.
func (c *Chain) checkPromotion(ctx context.Context, h head, self *backend.Status) error {
	wasAway := time.Since(c.succeeded) > overdueAfter(c.Interval)
	isDue := wasAway || h.Base == "" && time.Since(c.looked) > Heartbeat
	if !isDue || h.Through.IsZero() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	var last Promotion // An abandoned call may set it at any time.
	err := c.Use(ctx, func(s Store) (err error) {
		last, err = lastPromotion(ctx, s, RingLabel(self.RingID, self.RingName))
		return err
	})
	if err != nil {
		return err
	}
	if !last.At.Before(h.Through) {
		if err := c.recordPromotion(ctx, last, wasAway); err != nil { // Not wrapped, because Run would take a conflict for success.
			return fmt.Errorf("record in the ring that %s has been promoted: %v", last.By, err)
		}
	}
	c.looked = time.Now()
	return nil
}

func (c *Chain) recordPromotion(ctx context.Context, p Promotion, wasAway bool) error {
	return changePromotion(ctx, c.Jobs, func(s *promotionState) {
		switch {
		case !p.At.After(s.Dismissed):
		case wasAway:
			s.Promotion = p
		case s.By == "":
			s.Dismissed = p.At
		}
	})
}
