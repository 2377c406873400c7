package store

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
)

// Skim serves callers that repeatedly go through all cells but rarely need a whole one. It decodes only the
// front of each cell.

// SkimOptions configures Skim.
type SkimOptions struct {
	// Prefix, After and Internal are as in ScanOptions. UpTo, if not empty, is an inclusive upper bound.
	Prefix, After, UpTo string
	Internal            bool
	// Limit is the maximum number of cells to examine. Zero means no limit.
	Limit int
	// Heads allows rows that have no data and only the newest write of each lineage. The cost of the call then
	// does not depend on the size of the values. A Cut ignores it.
	Heads bool
}

// Skimmed reports how far Skim got.
type Skimmed struct {
	// Looked is the number of cells examined, and Next is the key of the last one. More reports whether
	// there are cells after it.
	Looked int
	Next   string
	More   bool
	// Counter is as in ScanResult.
	Counter uint64
}

// ErrFull is returned by a Skim callback to end the page before the current cell.
var ErrFull = errors.New("the page is full")

// A Row is the current cell of a Skim. It is valid only until the callback returns.
type Row struct {
	register.Front
	Key  []byte
	cell []byte

	skipTo string
}

// SkipTo makes Skim pass over the cells below key without reading them.
func (r *Row) SkipTo(key string) { r.skipTo = key }

// Cell decodes the whole cell. Its data is valid only until the callback returns.
func (r *Row) Cell() (register.Cell, error) { return register.DecodeCell(r.cell) }

// Bytes returns the cell as encoded by register.AppendCell. The slice is valid only until the callback
// returns.
func (r *Row) Bytes() []byte { return r.cell }

// Size returns the encoded size of the cell.
func (r *Row) Size() int { return len(r.cell) }

// Brief decodes the cell with register.DecodeBrief.
func (r *Row) Brief() (register.Cell, error) { return register.DecodeBrief(r.cell) }

// Plain decodes the cell with register.DecodePlain.
func (r *Row) Plain() (p register.Plain, plain bool, err error) { return register.DecodePlain(r.cell) }

// Skim calls f for each cell that Scan would return, in order. An error from f other than ErrFull means
// that the cell cannot be decoded, and fails the store.
func (s *Store) Skim(ctx context.Context, opts SkimOptions, f func(row *Row) error) (Skimmed, error) {
	return s.skim(ctx, nil, opts, f)
}

// skim implements Skim. It reads from cut if that is not nil.
func (s *Store) skim(ctx context.Context, cut *Cut, opts SkimOptions, f func(row *Row) error) (Skimmed, error) {
	res := Skimmed{Counter: s.changes.current()}
	lower, upper := cellBounds(opts.Prefix, opts.After, opts.Internal)
	if last := append(appendCellKey(nil, opts.UpTo), 0); opts.UpTo != "" && bytes.Compare(last, upper) < 0 {
		upper = last
	}
	var row Row
	var last []byte
	next := func(it *pebble.Iterator) (bool, error) {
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
		if row.skipTo > string(row.Key) {
			return it.SeekGE(append([]byte{it.Key()[0]}, row.skipTo...)), nil
		}
		return it.Next(), nil
	}
	err := s.heads.withTable(opts.Heads && cut == nil, func(table byte) error {
		inTable(table, lower, upper)
		return s.walkRows(ctx, cut, lower, upper, next)
	})
	if err == nil && cut == nil {
		err = s.awaitDurable(ctx)
	}
	if err != nil {
		return Skimmed{}, fmt.Errorf("store: skim: %w", err)
	}
	res.Next = string(last)
	return res, nil
}

// Pick is like Skim for a list of keys, and passes f the index of each row's key. It skips keys that have
// no cell, and is fastest if keys is sorted. Unlike Load, it caches only the absence of a cell.
func (s *Store) Pick(ctx context.Context, keys []string, f func(i int, row *Row) error) error {
	return s.pick(ctx, tableCell, keys, f)
}

// PickHeads is like Pick, with rows as for SkimOptions.Heads.
func (s *Store) PickHeads(ctx context.Context, keys []string, f func(i int, row *Row) error) error {
	return s.heads.withTable(true, func(table byte) error { return s.pick(ctx, table, keys, f) })
}

func (s *Store) pick(ctx context.Context, table byte, keys []string, f func(i int, row *Row) error) error {
	if len(keys) == 0 {
		return nil
	}
	writes := s.cache.versions()
	lower, upper := appendCellKey(nil, slices.Min(keys)), append(appendCellKey(nil, slices.Max(keys)), 0)
	inTable(table, lower, upper)
	var row Row
	var want []byte
	i, picked, exists := -1, len(keys), make([]bool, len(keys))
	err := s.readRows(ctx, lower, upper, func(it *pebble.Iterator) (bool, error) {
		i++
		more := i+1 < len(keys)
		if want = append(append(want[:0], table), keys[i]...); !advance(it, want, i > 0 && keys[i-1] < keys[i]) {
			return more, it.Error() // the next seek would clear the error
		}
		exists[i] = true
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
	if err := s.acquire(); err != nil { // Close hands the cache to the next store
		return fmt.Errorf("store: pick %d keys: %w", len(keys), err)
	}
	defer s.release()
	for i, key := range keys[:picked] {
		if !exists[i] && table == tableCell { // a member that copies cells loads each of these keys next
			s.cache.fill(key, nil, writes[ShardOf(key, cellCacheStripes)])
		}
	}
	return nil
}

// advance moves an iterator to the first row at or after want, and reports whether that row is want. onward
// means that the previous target was below want. The row is then usually the current one or the next.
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

// read calls f with the iterator's current row.
func (r *Row) read(it *pebble.Iterator, f func(row *Row) error) (err error) {
	r.Key = it.Key()[1:]
	if r.cell, err = it.ValueAndErr(); err != nil {
		return err
	}
	if r.Front, err = register.DecodeFront(r.cell); err == nil {
		err = f(r)
	}
	if err != nil && err != ErrFull {
		return fmt.Errorf("read a key: %w", err)
	}
	return err
}
