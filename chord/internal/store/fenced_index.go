package store

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// The fenced index lists the cells that were written with fences, or that may have replaced such a cell,
// with the ballot at which each was accepted. Members compare these rows to bring a fence into force, so
// the index must be exact. Unlike the rows of the other indexes, a row is removed in the same batch that
// changes its cell.
//
// Members first compare the totals of all parts, which the committer keeps up to date. A total that is not
// known is computed on demand.

// pageTime is the approximate time limit for reading one page of the fenced index, so that a page completes
// no matter how slow the disk is.
const pageTime = time.Second

// fencedIndex is the in-memory state of the index.
type fencedIndex struct {
	store *Store

	// any is set if the index has, or has had, any rows.
	any atomic.Bool
	// Only the committer uses these: the rows that the in-flight batch changes, and the resulting change to
	// each part's total.
	wrote   map[string]fencedRow
	changes map[int]*fencedTotal

	mu    sync.Mutex
	parts [register.FencedParts]fencedPart
}

// fencedRow is a row's ballot and whether the row exists.
type fencedRow struct {
	accepted register.Ballot
	exists   bool
}

// fencedTotal is a row count and the XOR of the rows' hashes.
type fencedTotal struct {
	rows int
	hash register.FencedHash
}

func (t *fencedTotal) add(o *fencedTotal) {
	t.rows += o.rows
	t.hash.Add(&o.hash)
}

// change accounts for a row that is added (by = 1) or removed (by = -1).
func (t *fencedTotal) change(key string, r fencedRow, by int) {
	if r.exists {
		h := register.HashFenced([]byte(key), r.accepted)
		t.add(&fencedTotal{by, h})
	}
}

type fencedPart struct {
	total fencedTotal
	known bool
	// begun counts the batches that have changed the part. changing is set while one of them is in flight.
	begun    uint64
	changing bool
}

const partBytes = 2

func appendFencedKey[Key string | []byte](dst []byte, key Key) []byte {
	dst = binary.BigEndian.AppendUint16(append(dst, tableFenced), uint16(register.FencedPart(key)))
	return append(dst, key...)
}

func appendAccepted(dst []byte, b register.Ballot) []byte {
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(dst, b.Time), uint64(b.Node))
}

func decodeAccepted(row, value []byte) (b register.Ballot, err error) {
	if len(row) < 1+partBytes || len(value) != 16 {
		return b, fmt.Errorf("%w: invalid fenced index row (key of %d bytes, value of %d bytes)", ErrDamaged, len(row), len(value))
	}
	b.Time = binary.BigEndian.Uint64(value)
	b.Node = ring.Node(binary.BigEndian.Uint64(value[8:]))
	return b, nil
}

// setFenced adds a cell's index row to b, if the cell needs one.
func setFenced(b *pebble.Batch, key string, c *register.Cell) error {
	if !c.Value.Fenced() {
		return nil
	}
	return b.Set(appendFencedKey(nil, key), appendAccepted(nil, c.Accepted), nil)
}

// update updates the index row of key in the committer's batch to match its new cell. If c is nil, it
// removes the row.
func (x *fencedIndex) update(b *pebble.Batch, key string, c *register.Cell) error {
	var now fencedRow
	if c != nil && c.Value.Fenced() {
		now = fencedRow{c.Accepted, true}
		x.any.Store(true)
	}
	if !x.any.Load() {
		return nil
	}
	was, err := x.currentRow(key)
	lost := errors.Is(err, register.ErrUnreadable)
	if !lost && (err != nil || was == now) {
		return err
	}
	x.wrote[key] = now
	part := register.FencedPart(key)
	d := x.changes[part]
	if d == nil {
		d = &fencedTotal{}
		x.changes[part] = d
		x.mu.Lock()
		x.parts[part].begun++
		x.parts[part].changing = true
		x.mu.Unlock()
	}
	if lost {
		x.mu.Lock()
		x.parts[part].known = false
		x.mu.Unlock()
	}
	d.change(key, was, -1)
	d.change(key, now, 1)
	if !now.exists {
		return b.Delete(appendFencedKey(nil, key), nil)
	}
	x.store.unflushed.Add(1)
	return setFenced(b, key, c)
}

// currentRow returns the index row of key, including the changes made so far in the committer's
// batch.
func (x *fencedIndex) currentRow(key string) (r fencedRow, err error) {
	if r, ok := x.wrote[key]; ok {
		return r, nil
	}
	if c, _, known, err := x.store.cachedCell(key); known {
		if c.Value.Fenced() {
			r = fencedRow{c.Accepted, true}
		}
		return r, err
	}
	row := appendFencedKey(nil, key)
	_, err = x.store.lookup(row, func(b []byte) (err error) {
		r.accepted, err = decodeAccepted(row, b)
		r.exists = true
		return err
	})
	return r, err
}

// publish applies the changes of a written batch to the totals.
func (x *fencedIndex) publish() {
	if len(x.changes) == 0 {
		return
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	for part, d := range x.changes {
		p := &x.parts[part]
		p.total.add(d)
		p.changing = false
	}
	clear(x.changes)
	clear(x.wrote)
}

// load checks whether the index has rows. If it does, countInBackground counts them.
func (x *fencedIndex) load() error {
	x.wrote, x.changes = map[string]fencedRow{}, map[int]*fencedTotal{}
	it, err := x.store.db.NewIter(&pebble.IterOptions{LowerBound: []byte{tableFenced}, UpperBound: []byte{tableFenced + 1}})
	if err != nil {
		return err
	}
	x.any.Store(it.First() || it.Error() != nil)
	for i := range x.parts {
		x.parts[i].known = !x.any.Load()
	}
	return unlessUnreadable(x.store.readError(it.Close()))
}

// countInBackground computes the totals in advance, so that bringing a fence into force does not have to wait for
// them.
func (x *fencedIndex) countInBackground(ctx context.Context) {
	defer x.store.wg.Done()
	for from, err := 0, error(nil); err == nil && from < register.FencedParts; {
		from, err = x.totals(ctx, from, func(int, *register.FencedHash) {}) // a later caller gets the error
	}
}

// FencedTotals calls f for each part with the XOR of the hashes of the rows that Fenced would report.
// Paging and durability are as for Fenced.
func (s *Store) FencedTotals(ctx context.Context, from int, f func(part int, total *register.FencedHash)) (next int, err error) {
	return s.fenced.totals(ctx, from, f)
}

func (x *fencedIndex) totals(ctx context.Context, from int, f func(part int, total *register.FencedHash)) (next int, err error) {
	x.mu.Lock()
	parts := x.parts // copied before the rows are read
	x.mu.Unlock()
	next = register.FencedParts
	var unknown []int
	for part := from; part < register.FencedParts; part++ {
		if !parts[part].known {
			unknown = append(unknown, part)
		}
	}
	if len(unknown) > 0 {
		if next, err = x.sum(ctx, unknown, &parts); err != nil {
			return 0, fmt.Errorf("store: sum the fenced index: %w", err)
		}
	} else if err := x.store.awaitDurable(ctx); err != nil {
		return 0, err
	}
	for part := from; part < next; part++ {
		f(part, &parts[part].total.hash)
	}
	return next, nil
}

// sum computes the totals of the unknown parts for about pageTime, and returns the first part that it
// did not reach.
func (x *fencedIndex) sum(ctx context.Context, unknown []int, parts *[register.FencedParts]fencedPart) (next int, err error) {
	end := time.Now().Add(pageTime)
	for _, part := range unknown {
		parts[part].total = fencedTotal{}
	}
	next = register.FencedParts
	i := 0
	err = x.read(ctx, fencedFrom(unknown[0]), func(it *pebble.Iterator) (bool, error) {
		value, err := it.ValueAndErr()
		if err != nil {
			return false, err
		}
		row := it.Key()
		accepted, err := decodeAccepted(row, value)
		if err != nil {
			return false, err
		}
		part := int(binary.BigEndian.Uint16(row[1:]))
		if part > unknown[i] {
			for i < len(unknown) && unknown[i] < part {
				i++
			}
			switch {
			case i == len(unknown):
				return false, nil
			case time.Now().After(end):
				next = unknown[i]
				return false, nil
			case part < unknown[i]:
				return it.SeekGE(fencedFrom(unknown[i])), nil
			}
		}
		h := register.HashFenced(row[1+partBytes:], accepted)
		parts[part].total.add(&fencedTotal{1, h})
		return it.Next(), nil
	})
	if err != nil {
		return 0, err
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	for _, part := range unknown {
		// Concurrent writes may or may not be in this total, so keep it only if there were none.
		if was, is := &parts[part], &x.parts[part]; part < next && !was.changing && was.begun == is.begun {
			is.total, is.known = was.total, true
		}
	}
	return next, nil
}

// rows returns the approximate number of rows.
func (x *fencedIndex) rows() (n uint64) {
	x.mu.Lock()
	defer x.mu.Unlock()
	for i := range x.parts {
		if p := &x.parts[i]; p.known {
			n += uint64(p.total.rows)
		}
	}
	return n
}

// fencedFrom returns the lower bound of a part's rows.
func fencedFrom(part int) []byte {
	return binary.BigEndian.AppendUint16([]byte{tableFenced}, uint16(part))
}

// Fenced calls f with the key and accepted ballot of every cell that is Fenced, starting at part from. It
// always finishes a part, and stops at the first part boundary after about a second. It returns the first
// part that it did not read, or register.FencedParts if it read all. Everything it reports is durable when
// it returns. The key is valid only until f returns.
func (s *Store) Fenced(ctx context.Context, from int, f func(key []byte, accepted register.Ballot)) (next int, err error) {
	end := time.Now().Add(pageTime)
	next = register.FencedParts
	at := from
	err = s.fenced.read(ctx, fencedFrom(from), func(it *pebble.Iterator) (bool, error) {
		row := it.Key()
		value, err := it.ValueAndErr()
		if err != nil {
			return false, err
		}
		accepted, err := decodeAccepted(row, value)
		if err != nil {
			return false, err
		}
		if part := int(binary.BigEndian.Uint16(row[1:])); part != at {
			if at = part; time.Now().After(end) {
				next = part
				return false, nil
			}
		}
		f(row[1+partBytes:], accepted)
		return it.Next(), nil
	})
	if err != nil {
		return 0, fmt.Errorf("store: read the fenced index: %w", err)
	}
	return next, nil
}

// FencedCells returns a page of the cells that are Fenced and match where, without their data. parts must
// be sorted. Cells are ordered by part and then by key, and start after the key after. FencedCells examines
// at least one cell and at most limit, and stops after about a second. It fails in the same way as Scan.
func (s *Store) FencedCells(ctx context.Context, parts []int, after string, limit int, where func(v *register.Value) bool) (page ScanResult, err error) {
	end := time.Now().Add(pageTime)
	if after != "" {
		at := register.FencedPart(after)
		for len(parts) > 0 && parts[0] < at {
			parts = parts[1:]
		}
	}
	if len(parts) == 0 {
		return page, ctx.Err()
	}
	lower := fencedFrom(parts[0])
	if after != "" {
		lower = maxBytes(lower, append(appendFencedKey(nil, after), 0))
	}
	examined := 0
	err = s.fenced.read(ctx, lower, func(it *pebble.Iterator) (bool, error) {
		row := it.Key()
		if len(row) < 1+partBytes {
			return false, ErrDamaged
		}
		part := int(binary.BigEndian.Uint16(row[1:]))
		for parts[0] < part {
			if parts = parts[1:]; len(parts) == 0 {
				return false, nil
			}
		}
		if parts[0] > part {
			return it.SeekGE(fencedFrom(parts[0])), nil
		}
		if examined == limit || examined > 0 && time.Now().After(end) {
			page.More = true
			return false, nil
		}
		examined++
		c := KeyCell{Key: string(row[1+partBytes:])}
		page.Next = c.Key
		wanted := false
		_, err := s.lookup(appendCellKey(nil, c.Key), func(b []byte) (err error) {
			if c.Cell, err = register.DecodeCell(b); err == nil {
				wanted = where(&c.Cell.Value)
				c.Cell.Value.DropData()
			}
			return err
		})
		if wanted {
			page.Cells = append(page.Cells, c)
		}
		return err == nil && it.Next(), err
	})
	if err != nil {
		return ScanResult{}, fmt.Errorf("store: read fenced cells: %w", err)
	}
	return page, nil
}

// read iterates over the rows of the index.
func (x *fencedIndex) read(ctx context.Context, lower []byte, next func(it *pebble.Iterator) (bool, error)) error {
	return x.store.readRows(ctx, lower, []byte{tableFenced + 1}, next)
}
