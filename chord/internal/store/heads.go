package store

import (
	"bytes"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
)

// The head of a cell is the cell without any data, and with only the newest write of each lineage. The store
// keeps the heads in a table of their own, so that a reader of names and ballots does not load values. Pebble
// cannot provide that: it separates only whole values from their keys, and hides values from block properties.
//
// A head is written and removed in the same batch as its cell. The heads of older cells are built in the
// background. Until they are complete, and while only they are damaged, readers get the cells instead.

const (
	// One step of a build reads about headStepBytes, while writes wait. The next step follows after
	// headPause times as long, but no sooner than minHeadPause.
	headStepBytes           = 512 << 10
	headPause, minHeadPause = 4, 10 * time.Millisecond
	// headRetry is the delay while the disk is full or a table is damaged.
	headRetry = time.Second
)

var headsBuiltKey = []byte{tableHeadsBuilt}

// headTable is the state of the heads. To change it, hold changeLog.writing.
type headTable struct {
	store *Store

	next     []byte // the row of the first cell that may have no head
	complete atomic.Bool
	discards atomic.Uint64
	wake     chan struct{}
}

// headOf returns the head of c.
func headOf(c register.Cell) register.Cell {
	tags, undo := c.Value.Tags, c.Value.Undo
	c.Value.DropData()
	c.Value.Lineage = c.Value.Lineage[:min(len(c.Value.Lineage), 1)]
	if undo != nil {
		head := headOf(*undo)
		c.Value.Tags, c.Value.Undo = tags, &head
	}
	return c
}

// write adds the effect of w on its key's head to b. It returns scratch for reuse.
func (h *headTable) write(b *pebble.Batch, scratch []byte, w *register.Write) ([]byte, error) {
	if w.Mark != nil {
		return scratch, nil
	}
	if scratch = append(append(scratch[:0], tableHead), w.Key...); w.Drop {
		return scratch, b.Delete(scratch, nil)
	}
	return setCell(b, scratch, headOf(w.Cell))
}

// withTable calls read with tableHead if the heads are wanted and usable, and otherwise with tableCell.
func (h *headTable) withTable(heads bool, read func(table byte) error) error {
	discards := h.discards.Load()
	if !heads || !h.complete.Load() || h.aloneDamaged() {
		return read(tableCell)
	}
	err := read(tableHead)
	if err == nil && h.discards.Load() != discards {
		return fmt.Errorf("a repair began during the read: %w", register.ErrUnreadable)
	}
	return err
}

// aloneDamaged reports whether heads are known to be lost, and no cell is.
func (h *headTable) aloneDamaged() bool {
	return h.store.damage.hasLost(headRows) && !h.store.damage.hasLost(cellRows)
}

// lostBallot returns the ballot of an unreadable cell, or zero if the heads do not show it. The caller must hold dbMu.
func (h *headTable) lostBallot(key string) register.Ballot {
	var head register.Front
	err := h.withTable(true, func(table byte) error {
		if table != tableHead {
			return nil
		}
		_, err := h.store.lookup(append([]byte{tableHead}, key...), func(row []byte) (err error) {
			head, err = register.DecodeFront(row)
			return err
		})
		return err
	})
	if err != nil {
		return register.Ballot{}
	}
	return head.Accepted
}

// intactKeys returns the keys that have a head in the holes of d. It returns false if the heads do not stay valid
// once the unreadable cells are dropped. The caller must hold dbMu and changeLog.writing.
func (h *headTable) intactKeys(d *Damage) (keys []string, ok bool) {
	if d.loses(headRows) {
		return nil, false
	}
	for _, hole := range d.lost {
		if !hole.overlaps(cellRows) {
			continue
		}
		hole = hole.clip(cellRows)
		lower, upper := []byte(hole.start), []byte(hole.end)
		inTable(tableHead, lower, upper)
		it, err := h.store.newIter(nil, &pebble.IterOptions{LowerBound: lower, UpperBound: upper})
		if err != nil {
			return nil, false
		}
		for it.First(); it.Valid(); it.Next() {
			keys = append(keys, string(it.Key()[1:]))
		}
		if h.store.readError(it.Close()) != nil {
			return nil, false
		}
	}
	for _, key := range keys {
		if _, found, _ := h.store.currentRow(appendCellKey(nil, key)); !found {
			return nil, false
		}
	}
	return keys, true
}

// inTable converts the bounds of a range of cells, in place, to those of the same keys in table.
func inTable(table byte, lower, upper []byte) {
	lower[0], upper[0] = table, table+(upper[0]-tableCell)
}

// load reads how far the heads have been built. b is the batch that increments the boot count.
func (h *headTable) load(b *pebble.Batch) error {
	h.wake = make(chan struct{}, 1)
	if h.store.identity.Boot == firstBoot { // There are no cells yet.
		h.complete.Store(true)
		return b.Set(headsBuiltKey, []byte{rowVersion}, nil)
	}
	h.next = []byte{tableCell}
	notify(h.wake)
	return h.store.forEachRow(tableHeadsBuilt, nil, func(_, row []byte) error {
		if len(row) == 0 || row[0] != rowVersion {
			return fmt.Errorf("invalid progress of the heads: %d bytes, not a row of version %d", len(row), rowVersion)
		}
		h.next = bytes.Clone(row[1:])
		h.complete.Store(len(h.next) == 0)
		return nil
	})
}

// discard durably removes all heads, and has them built again. The caller must hold changeLog.writing.
func (h *headTable) discard() error {
	h.complete.Store(false)
	h.discards.Add(1) // after complete, because withTable reads them in the opposite order
	h.next = []byte{tableCell}
	notify(h.wake)
	b := h.store.db.NewBatch()
	if err := errors.Join(b.Delete(headsBuiltKey, nil), b.DeleteRange([]byte(headRows.start), []byte(headRows.end), nil)); err != nil {
		return errors.Join(err, b.Close())
	}
	return h.store.apply(b)
}

// buildInBackground runs until the store is closed or has failed.
func (h *headTable) buildInBackground() {
	defer h.store.wg.Done()
	var again <-chan time.Time
	for {
		select {
		case <-h.wake:
		case <-again:
		case <-h.store.running.Done():
			return
		}
		switch start := time.Now(); {
		case h.complete.Load():
		case h.store.Damaged() || h.store.Space().Full() || h.lockAndBuild() != nil: // an error is damage, or has failed the store
			again = time.After(headRetry)
		default:
			again = time.After(max(minHeadPause, headPause*time.Since(start)))
		}
	}
}

func (h *headTable) lockAndBuild() error {
	if err := h.store.acquire(); err != nil {
		return err
	}
	defer h.store.release()
	h.store.changes.writing.Lock()
	defer h.store.changes.writing.Unlock()
	return h.build()
}

// build writes the heads of the next cells, together with its progress. The caller must hold dbMu, and
// changeLog.writing so that no cell changes.
func (h *headTable) build() error {
	b := h.store.db.NewBatch()
	next, err := h.addStep(b)
	if err == nil {
		err = b.Set(headsBuiltKey, append([]byte{rowVersion}, next...), nil)
	}
	if err = h.store.readError(err); err != nil {
		return errors.Join(err, b.Close())
	}
	if err := h.store.apply(b); err != nil {
		return err
	}
	h.next = next
	h.complete.Store(next == nil)
	return nil
}

// addStep adds the heads of one step to b. It returns the row at which the next step begins, or nil.
func (h *headTable) addStep(b *pebble.Batch) (next []byte, err error) {
	it, err := h.store.newIter(nil, &pebble.IterOptions{LowerBound: h.next, UpperBound: []byte(cellRows.end)})
	if err != nil {
		return nil, err
	}
	var row Row
	var scratch []byte
	size := 0
	add := func(row *Row) error {
		size += cellOverhead + len(row.Key) + row.Size()
		cell, err := row.Cell()
		if err == nil {
			scratch, err = h.write(b, scratch, &register.Write{Key: string(row.Key), Cell: cell})
		}
		return err
	}
	ok := it.First()
	for ; ok && err == nil && size < headStepBytes; ok = it.Next() {
		err = row.read(it, add)
	}
	if ok {
		next = bytes.Clone(it.Key())
	}
	return next, errors.Join(err, it.Close())
}
