package store

import (
	"bytes"
	"context"
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2"

	"github.com/chord-plugin/chord-plugin/chord/register"
)

// Skim is for those that go through all cells again and again, and are seldom interested in
// one: it makes nothing of a cell but what its encoding begins with.

// SkimOptions says what to skim.
type SkimOptions struct {
	// Prefix, After and Internal are those of ScanOptions. UpTo, unless empty, is the last key.
	Prefix, After, UpTo string
	Internal            bool
	// Limit is the most cells to look at; 0 is all.
	Limit int
}

// Skimmed is how far Skim came.
type Skimmed struct {
	// Looked is how many cells it has looked at, of which Next is the last key. More reports
	// that there are more after it.
	Looked int
	Next   string
	More   bool
	// Counter is that of ScanResult.
	Counter uint64
}

// ErrFull is what f returns to Skim for a cell that it has no room for: the page ends before.
var ErrFull = errors.New("the page is full")

// A Row is a cell that Skim stands on. It is f's until that returns.
type Row struct {
	register.Front
	Key  []byte
	cell []byte
}

// Cell returns the whole cell, whose data is f's until that returns.
func (r *Row) Cell() (register.Cell, error) { return register.DecodeCell(r.cell) }

// Size is how many bytes the whole cell takes.
func (r *Row) Size() int { return len(r.cell) }

// Brief returns the cell without what register.DecodeBrief leaves out.
func (r *Row) Brief() (register.Cell, error) { return register.DecodeBrief(r.cell) }

// Plain returns what register.DecodePlain does.
func (r *Row) Plain() (p register.Plain, plain bool, err error) { return register.DecodePlain(r.cell) }

// Skim calls f with the cells that Scan would return, in their order. An error of f says that
// a cell can not be decoded, and fails the store.
func (s *Store) Skim(ctx context.Context, opts SkimOptions, f func(row *Row) error) (Skimmed, error) {
	return s.skim(ctx, nil, opts, f)
}

// skim is Skim, of a cut unless that is nil.
func (s *Store) skim(ctx context.Context, cut *Cut, opts SkimOptions, f func(row *Row) error) (Skimmed, error) {
	res := Skimmed{Counter: s.changes.now()}
	lower, upper := cellBounds(opts.Prefix, opts.After, opts.Internal)
	if last := append(appendCellKey(nil, opts.UpTo), 0); opts.UpTo != "" && bytes.Compare(last, upper) < 0 {
		upper = last
	}
	var row Row
	var last []byte
	err := s.walkRows(ctx, cut, lower, upper, func(it *pebble.Iterator) (bool, error) {
		if res.More = opts.Limit > 0 && res.Looked == opts.Limit; res.More {
			return false, nil
		}
		value, err := it.ValueAndErr()
		if err != nil {
			return false, err
		}
		row.Key, row.cell = it.Key()[1:], value
		if row.Front, err = register.DecodeFront(value); err == nil {
			err = f(&row)
		}
		if err == ErrFull {
			res.More = true
			return false, nil
		}
		if err != nil {
			return false, fmt.Errorf("read %q: %w", row.Key, err)
		}
		res.Looked++
		last = append(last[:0], row.Key...)
		return it.Next(), nil
	})
	if err == nil && cut == nil {
		err = s.settled(ctx)
	}
	if err != nil {
		return Skimmed{}, fmt.Errorf("store: skim %q: %w", opts.Prefix, err)
	}
	res.Next = string(last)
	return res, nil
}
