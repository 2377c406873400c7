package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/backup/increment"
	"github.com/chord-plugin/chord-plugin/internal/backup/snapfile"
)

// A rebase makes the chain continue from a snapshot that is being saved.
//
// The mark goes back to before the snapshot's cut, so the next increment applies both to the snapshot and to the previous
// increment. A standby thus never needs the snapshot. That increment repeats all changes since the cut, and its size is
// limited, so a running chain moves on as soon as the cut is taken. Until the snapshot has been stored, or if it fails,
// the earlier increments lead to the new ones. Any other chain has to wait for the snapshot.
type rebase struct {
	chain *Chain
	// keys is the fingerprint of the snapshot's recipients.
	keys string
	// cursor is from before the cut, and continues is set if it is the chain's own.
	cursor    backend.Cursor
	continues bool
	// err is why the chain cannot continue from the snapshot.
	err error
}

// Rebase saves a snapshot of a series, and has the chain continue from it. No trouble with the chain costs the snapshot.
// It may be called while Run is running, and also without.
func (c *Chain) Rebase(ctx context.Context, series Series) (Saved, error) {
	r := &rebase{chain: c, keys: series.Recipients.fingerprint()}
	r.cursor, r.continues, r.err = c.cursorForRebase(ctx)
	series.rebase = r
	saved, err := series.Save(ctx)
	if err != nil {
		return saved, err
	}
	if r.err == nil {
		r.err = changeHead(ctx, c.Jobs, func(h *head) bool {
			h.Oldest = saved.oldestIncrement
			if h.Base == filepath.Base(saved.File) {
				h.Anchor = ""
			}
			return true
		})
	}
	if r.err != nil {
		saved.Warning = errors.Join(saved.Warning, fmt.Errorf("increments cannot continue from this snapshot: %w", r.err))
	}
	return saved, nil
}

// cursorForRebase returns the chain's cursor if the feed still accepts it, and otherwise a new one.
func (c *Chain) cursorForRebase(ctx context.Context) (_ backend.Cursor, continues bool, _ error) {
	h, err := readHead(ctx, c.Jobs)
	if err != nil {
		return "", false, err
	}
	ctx, cancel := context.WithTimeout(ctx, readTimeout) // A first cursor takes longer with more keys.
	defer cancel()
	if h.Base != "" {
		_, err := c.Ring.Changes(ctx, backend.ChangesQuery{Cursor: h.Mark.Cursor})
		if !endsChain(err) {
			return h.Mark.Cursor, true, nil
		}
	}
	first, err := c.Ring.Changes(ctx, backend.ChangesQuery{})
	if err != nil {
		return "", false, err
	}
	return first.Cursor, false, nil
}

// onCut moves a running chain to a snapshot that has yet to be stored. It leaves any trouble to onStored. r may be nil.
func (r *rebase) onCut(ctx context.Context, store Store, name string, info *snapfile.Info) {
	if r == nil || r.err != nil || !r.continues {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	checked, err := readHead(ctx, r.chain.Jobs)
	if err != nil || checked.Base == "" || checked.Keys != r.keys {
		return
	}
	if checked.Anchor == "" && checked.lastLink().Base != SnapshotID(checked.Base) {
		return // No increment leads away from that snapshot yet.
	}
	if missing, err := checked.missingIn(ctx, store); err != nil || missing != "" {
		return
	}
	_ = changeHead(ctx, r.chain.Jobs, func(h *head) bool {
		if h.Base != checked.Base {
			return false
		}
		anchor := cmp.Or(h.Anchor, h.Base)
		r.move(h, name, info)
		h.Anchor = anchor
		return true
	})
}

// onStored moves the chain to a snapshot that has been verified, unless it is there already. r may be nil.
func (r *rebase) onStored(ctx context.Context, saved *Saved) {
	if r == nil || r.err != nil {
		return
	}
	name, isThere := filepath.Base(saved.File), false
	err := changeHead(ctx, r.chain.Jobs, func(h *head) bool {
		isThere = h.Base == name
		r.move(h, name, saved.Info)
		if !r.continues {
			h.Last, h.Through = "", saved.Time
		}
		return !isThere
	})
	if !isThere {
		r.err = err
	}
}

// move makes a snapshot the base of a head.
func (r *rebase) move(h *head, name string, info *snapfile.Info) {
	h.Base, h.BaseTime, h.Anchor, h.Broken = name, info.Time, "", ""
	h.Keys, h.Mark, h.Writer = r.keys, increment.Mark{Cursor: r.cursor}, r.chain.Node
}
