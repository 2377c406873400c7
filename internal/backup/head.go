package backup

import (
	"context"
	"errors"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/backup/increment"
	"github.com/chord-plugin/chord-plugin/internal/base/phrase"
)

const (
	// chainJob is the name of the head in the ring.
	chainJob = "snapshot-chain"
	// The pause between two snapshots for a broken chain doubles from minRequestPause to maxRequestPause.
	minRequestPause = 30 * time.Second
	maxRequestPause = 30 * time.Minute
)

// head is the end of the chain of increments. The nodes replace it by compare-and-set.
type head struct {
	// Base is the name of the newest snapshot, and BaseTime its snapfile.Info.Time. Base is empty while the chain waits
	// for a snapshot, and Broken then says why, unless there has never been a chain.
	Base     string    `json:"base,omitempty"`
	BaseTime time.Time `json:"base_time,omitzero"`
	Broken   string    `json:"broken,omitempty"`
	// Anchor is set until Base has been verified. It names the last snapshot that was, from which the increments also lead
	// here.
	Anchor string `json:"anchor,omitempty"`
	// Keys is the Recipients.fingerprint of that snapshot. One key must decrypt it and all its increments.
	Keys string `json:"keys,omitempty"`
	// Last is the name of the newest increment, which may belong to an earlier snapshot. The next one begins at Mark.
	Last string         `json:"last,omitempty"`
	Mark increment.Mark `json:"mark,omitzero"`
	// Writer is the node that has last advanced the chain.
	Writer string `json:"writer,omitempty"`
	// The target has every write that was acknowledged before Through. Its oldest increment is from Oldest.
	Through time.Time `json:"through,omitzero"`
	Oldest  time.Time `json:"oldest,omitzero"`
	// Requested is when a broken chain has last made a snapshot due. It may do so again after Pause.
	Requested time.Time     `json:"requested,omitzero"`
	Pause     time.Duration `json:"pause,omitempty"`

	index uint64
}

func readHead(ctx context.Context, jobs Jobs) (h head, err error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	h.index, err = readJob(ctx, jobs, chainJob, &h)
	return h, err
}

// write replaces the head that h was read as.
func (h head) write(ctx context.Context, jobs Jobs) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	return writeJob(ctx, jobs, chainJob, h, h.index)
}

// changeHead applies edit to the current head, unless that returns false. It then fails with Conflict.
func changeHead(ctx context.Context, jobs Jobs, edit func(*head) bool) error {
	for try := 1; ; try++ {
		h, err := readHead(ctx, jobs)
		if err != nil {
			return err
		}
		if !edit(&h) {
			return backend.ErrConflict
		}
		err = h.write(ctx, jobs)
		if !isConflict(err) || try == maxSwaps {
			return err
		}
	}
}

// isAt reports whether the same increment follows both heads.
func (h head) isAt(other head) bool {
	return h.Base == other.Base && h.Last == other.Last && h.Mark == other.Mark && h.Through.Equal(other.Through)
}

func (h head) lastLink() Link {
	last, _ := ParseLink(h.Last) // zero if there is none
	return last
}

// missingIn returns the path of the snapshot, or of an increment since then, that a store lacks. It returns "" if the
// store has them all.
func (h head) missingIn(ctx context.Context, s Store) (path string, _ error) {
	last, start := h.lastLink(), SnapshotID(h.Base)
	end := AfterSnapshot(start)
	snapshots, err := s.List(ctx, h.Base)
	switch {
	case err == nil && len(snapshots) == 0 && h.Anchor != "":
		start, end = SnapshotID(h.Anchor), ""
		snapshots, err = s.List(ctx, h.Anchor)
	case err == nil && len(snapshots) > 0 && last.Base != start:
		return "", nil
	}
	if err != nil || len(snapshots) == 0 {
		return s.Path(h.Base), err
	}
	byTag := map[string]Link{}
	after, before := IncrementRange(last.Ring, start, end)
	for f, err := range s.Range(ctx, after, before) {
		if err != nil {
			return "", err
		}
		link, _ := ParseLink(f.Name) // No tag is empty.
		byTag[link.Tag] = link
	}
	for name, tag := h.Last, last.Tag; ; {
		link, present := byTag[tag]
		switch {
		case !present:
			return s.Path(name), nil
		case link.Number == 1 && link.Base == start:
			return "", nil
		}
		delete(byTag, tag) // so that no names can form a cycle
		name, tag = link.ParentPattern(), link.Parent
	}
}

// ended returns the head of a chain that only a snapshot can continue.
func (h head) ended(reason string) head {
	h.Base, h.Anchor, h.Last, h.Mark, h.Broken = "", "", "", increment.Mark{}, clip(reason)
	return h
}

// requestSnapshot makes a snapshot due for a chain that has ended, unless one is on its way.
func (c *Chain) requestSnapshot(ctx context.Context, h head) error {
	since := time.Since(h.Requested).Abs()
	if since < h.Pause && c.hasRequested { // A restart ends the pause, because it may have corrected a setting.
		return nil
	}
	schedule, err := (&Schedule{Jobs: c.Jobs}).read(ctx)
	if err != nil {
		return err
	}
	c.hasRequested = true
	if schedule.Saved.IsZero() || !schedule.FoundEmpty.IsZero() || schedule.Saving != "" || schedule.Restore != schedule.lastRestore {
		return nil
	}
	if since > 2*maxRequestPause {
		h.Pause = 0
	}
	h.Requested, h.Pause = time.Now(), min(max(2*h.Pause, minRequestPause), maxRequestPause)
	if err := h.write(ctx, c.Jobs); err != nil {
		return err
	}
	return MarkRestore(ctx, c.Jobs)
}

// endsChain reports whether an error of the feed means that a cursor will never work again.
func endsChain(err error) bool {
	code := backend.CodeOf(err)
	return code == backend.TooOld || code == backend.Invalid
}

// withoutRemedy returns the text of an error that ends the chain. The feed's remedy is for its other readers.
func withoutRemedy(err error) string {
	reason, ok := errors.AsType[phrase.CursorError](err)
	if !ok {
		return err.Error()
	}
	return reason.Error()
}
