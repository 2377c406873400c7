package store

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
)

// A damaged table hides the older cells below it: a read cannot tell whether the table had a newer one. If the damage
// hits the table's index, that goes for every key between its first and its last. The heads can tell, so an older
// cell that has the ballot of its head is the current one.

// hiddenBatchBytes is how much RewriteHidden writes at a time, while other writes wait.
const hiddenBatchBytes = 512 << 10

// RewriteHidden writes the cells in the holes of d again that are intact and current, but unreadable. Repair would
// drop them. It also writes to a full disk, unless the space is critical.
func (s *Store) RewriteHidden(d Damage) error {
	if err := s.rewriteHidden(&d); err != nil {
		return fmt.Errorf("store: rewrite the cells that damage hides: %w", err)
	}
	return nil
}

func (s *Store) rewriteHidden(d *Damage) error {
	if err := s.acquire(); err != nil {
		return err
	}
	defer s.release()
	pin, err := s.db.NewIter(nil) // keeps compactions from removing the files
	if err != nil {
		return err
	}
	defer pin.Close()
	tables, err := s.tables()
	if err != nil {
		return err
	}
	h := &hiddenCells{store: s, holes: d.lost}
	for _, t := range tables {
		if !t.overlaps(cellRows) || !slices.ContainsFunc(d.lost, t.overlaps) {
			continue
		}
		err := s.examine(&t, examination{visit: h.add})
		if err = cmp.Or(h.err, err); err != nil {
			return err
		}
	}
	return h.write()
}

// hiddenCells collects the cells that tables have for unreadable keys.
type hiddenCells struct {
	store *Store
	holes []span
	// found holds the cells that have not been compared with their heads yet, and size counts their bytes.
	found []foundCell
	size  int
	// err is the first error of a write.
	err error
}

type foundCell struct {
	row, value []byte
	accepted   register.Ballot
}

func (h *hiddenCells) add(row, value []byte) {
	at := span{string(row), string(row) + "\x00"}
	if h.err != nil || !at.overlaps(cellRows) || !slices.ContainsFunc(h.holes, at.overlaps) {
		return
	}
	front, err := register.DecodeFront(value)
	if err != nil || front.Accepted.IsZero() {
		return // The row is deleted or overwritten.
	}
	_, err = h.store.lookup(row, func([]byte) error { return nil }) // The cell cache may evict the row at any time.
	if !errors.Is(err, register.ErrUnreadable) {
		return
	}
	h.found = append(h.found, foundCell{bytes.Clone(row), bytes.Clone(value), front.Accepted})
	h.size += len(row) + len(value)
	if h.size >= hiddenBatchBytes {
		h.err = h.write()
	}
}

// write durably writes those of the found cells that are current.
func (h *hiddenCells) write() error {
	s, found := h.store, h.found
	h.found, h.size = nil, 0
	if len(found) == 0 {
		return nil
	}
	s.changes.writing.Lock()
	defer s.changes.writing.Unlock()
	found = slices.DeleteFunc(found, func(c foundCell) bool { return s.heads.lostBallot(string(c.row[1:])) != c.accepted })
	if len(found) == 0 {
		return nil
	}
	if s.MeasureSpace().critical() {
		return ErrNoSpace
	}
	b := s.db.NewBatch()
	for _, c := range found {
		if err := b.Set(c.row, c.value, nil); err != nil {
			return errors.Join(err, b.Close())
		}
	}
	return s.apply(b)
}
