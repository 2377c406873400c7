package store

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"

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

// Bytes returns the cell as register.AppendCell wrote it, which is f's until that returns.
func (r *Row) Bytes() []byte { return r.cell }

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
		err := row.read(it, f)
		if err == ErrFull {
			res.More = true
			return false, nil
		}
		if err != nil {
			return false, err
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

// Pick is Skim of some keys, of which i says which one a row has. It leaves out those without
// a cell, and is fastest where they are in order. Unlike Load it remembers only which have none.
func (s *Store) Pick(ctx context.Context, keys []string, f func(i int, row *Row) error) error {
	if len(keys) == 0 {
		return nil
	}
	writes := s.recent.allWrites()
	lower, upper := appendCellKey(nil, slices.Min(keys)), append(appendCellKey(nil, slices.Max(keys)), 0)
	var row Row
	var want []byte
	i, picked, there := -1, len(keys), make([]bool, len(keys))
	err := s.readRows(ctx, lower, upper, func(it *pebble.Iterator) (bool, error) {
		i++
		more := i+1 < len(keys)
		if want = appendCellKey(want[:0], keys[i]); !advance(it, want, i > 0 && keys[i-1] < keys[i]) {
			return more, it.Error() // the next seek would forget it
		}
		there[i] = true
		err := row.read(it, func(row *Row) error { return f(i, row) })
		if err == ErrFull {
			picked = i
			return false, nil
		}
		return more, err
	})
	if err != nil {
		return fmt.Errorf("store: pick %d keys: %w", len(keys), err)
	}
	if err := s.use(); err != nil { // Close hands the cache to the next store
		return fmt.Errorf("store: pick %d keys: %w", len(keys), err)
	}
	defer s.release()
	for i, key := range keys[:picked] {
		if !there[i] { // a member that copies cells loads each of these keys next
			s.recent.learn(key, nil, writes[ShardOf(key, recentParts)])
		}
	}
	return nil
}

// advance moves an iterator to the first row from want on, and reports whether that is it. With
// onward it was moved to a key before want last. Most often the row is then that one or the next.
func advance(it *pebble.Iterator, want []byte, onward bool) bool {
	before := func() bool { return it.Valid() && bytes.Compare(it.Key(), want) < 0 }
	if onward && before() {
		it.Next()
	}
	if !onward || before() {
		it.SeekGE(want)
	}
	return it.Valid() && bytes.Equal(it.Key(), want)
}

// read calls f with the row that an iterator stands on.
func (r *Row) read(it *pebble.Iterator, f func(row *Row) error) (err error) {
	r.Key = it.Key()[1:]
	if r.cell, err = it.ValueAndErr(); err != nil {
		return err
	}
	if r.Front, err = register.DecodeFront(r.cell); err == nil {
		err = f(r)
	}
	if err != nil && err != ErrFull {
		return fmt.Errorf("read %q: %w", r.Key, err)
	}
	return err
}
