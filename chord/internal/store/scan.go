package store

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/chord-plugin/chord-plugin/chord/internal/barrier"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
)

// The default page limits of Scan.
const (
	DefaultScanLimit = 1000
	DefaultScanBytes = 4 << 20
)

// cellOverhead is the size charged for a cell in addition to its key and data.
const cellOverhead = 64

// ctxCheckInterval is the number of cells that a scan reads between checks of its context.
const ctxCheckInterval = 256

// ScanOptions configures Scan.
type ScanOptions struct {
	// Prefix restricts the scan to keys with this prefix. Internal keys, whose first byte is 0, are omitted
	// unless Prefix starts with that byte.
	Prefix string
	// After is an exclusive lower bound. It need not be an existing key.
	After string
	// Limit is the maximum number of cells to examine, including those that Where rejects. Zero means
	// DefaultScanLimit.
	Limit int
	// Bytes limits the size of the keys and values in a page, except that the first cell always fits. Zero
	// means DefaultScanBytes.
	Bytes int
	// Values includes the data of the cells.
	Values bool
	// Internal includes internal keys when Prefix is empty.
	Internal bool
	// Time, if not zero, is an approximate time limit for the page. At least one cell is always examined.
	Time time.Duration
	// Where, if not nil, filters the cells.
	Where func(v *register.Value) bool
}

// KeyCell is a key and its cell.
type KeyCell struct {
	Key  string
	Cell register.Cell
}

// ScanResult is a page of cells, tombstones included.
type ScanResult struct {
	// Cells are sorted bytewise by key. The caller owns them.
	Cells []KeyCell
	// More reports whether there are more cells after Next, the last key examined.
	More bool
	Next string
	// Counter is the change counter from before the scan. Passing it to Changes yields every key whose
	// newest cell the scan may have missed.
	Counter uint64
}

// Scan reads a page of cells. The cells are a consistent snapshot, and are durable when Scan returns. It
// fails in the same way as Load.
func (s *Store) Scan(ctx context.Context, opts ScanOptions) (ScanResult, error) {
	res, err := s.scan(ctx, opts)
	if err != nil {
		return ScanResult{}, fmt.Errorf("store: scan: %w", err)
	}
	return res, nil
}

func (s *Store) scan(ctx context.Context, opts ScanOptions) (ScanResult, error) {
	if opts.Limit <= 0 {
		opts.Limit = DefaultScanLimit
	}
	if opts.Bytes <= 0 {
		opts.Bytes = DefaultScanBytes
	}
	res := ScanResult{Counter: s.changes.current()}
	if err := s.scanCells(ctx, opts, &res); err != nil {
		return ScanResult{}, err
	}
	if err := s.awaitDurable(ctx); err != nil {
		return ScanResult{}, err
	}
	return res, nil
}

// readRows iterates over rows, which are durable when it returns. The callback next handles the current
// row, advances the iterator, and reports whether to continue.
func (s *Store) readRows(ctx context.Context, lower, upper []byte, next func(it *pebble.Iterator) (bool, error)) error {
	if err := s.walkRows(ctx, nil, lower, upper, next); err != nil {
		return err
	}
	return s.awaitDurable(ctx)
}

// walkRows is like readRows but does not wait for durability. It reads from cut if that is not nil.
func (s *Store) walkRows(ctx context.Context, cut *Cut, lower, upper []byte, next func(it *pebble.Iterator) (bool, error)) error {
	if bytes.Compare(lower, upper) >= 0 {
		return ctx.Err()
	}
	if err := s.acquire(); err != nil {
		return err
	}
	defer s.release()
	if cut != nil && cut.snapshot == nil {
		return errCutClosed
	}
	it, err := s.newIter(cut, &pebble.IterOptions{LowerBound: lower, UpperBound: upper})
	if err != nil {
		return s.readError(err)
	}
	for n, ok := 0, it.First(); ok && err == nil; n++ {
		if n%ctxCheckInterval == 0 && ctx.Err() != nil {
			return errors.Join(ctx.Err(), it.Close())
		}
		ok, err = next(it)
	}
	return s.readError(errors.Join(err, it.Close()))
}

// awaitDurable waits until everything that an iterator has already returned is durable. Such a row was
// either durable already or part of the batch in flight when the iterator was created. That batch has
// either completed or is still the one in flight.
func (s *Store) awaitDurable(ctx context.Context) error {
	if durable := s.commits.inFlightDone(); durable != nil && barrier.Holds(barrier.ScanDurable) {
		select {
		case <-durable:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return s.disk.err()
}

// scanCells fills a page.
func (s *Store) scanCells(ctx context.Context, opts ScanOptions, res *ScanResult) error {
	lower, upper := cellBounds(opts.Prefix, opts.After, opts.Internal)
	if bytes.Compare(lower, upper) >= 0 {
		return ctx.Err()
	}
	if err := s.acquire(); err != nil {
		return err
	}
	defer s.release()
	it, err := s.newIter(nil, &pebble.IterOptions{LowerBound: lower, UpperBound: upper})
	if err != nil {
		s.disk.fail(err)
		return s.disk.err()
	}
	size, began := 0, time.Now()
	err = func() error {
		examined := 0
		for ok := it.First(); ok; ok = it.Next() {
			if examined%ctxCheckInterval == 0 && ctx.Err() != nil {
				return ctx.Err()
			}
			if examined >= opts.Limit || opts.Time > 0 && examined > 0 && time.Since(began) > opts.Time {
				res.More = true
				return nil
			}
			c, wanted, err := readCell(it, opts)
			if err != nil {
				return s.readError(s.cellError("read", c.Key, err))
			}
			size += len(c.Key) + c.Cell.Value.Size() + cellOverhead
			if size > opts.Bytes && len(res.Cells) > 0 {
				res.More = true
				return nil
			}
			examined++
			if res.Next = c.Key; wanted {
				if n := len(res.Cells); n == cap(res.Cells) {
					res.Cells = slices.Grow(res.Cells, max(n, 16)) // append would copy long pages too often
				}
				res.Cells = append(res.Cells, c)
			} else {
				size -= len(c.Key) + c.Cell.Value.Size() + cellOverhead
			}
		}
		return nil
	}()
	if e := it.Close(); e != nil && err == nil {
		err = s.readError(e)
	}
	if failed := s.disk.err(); failed != nil && ctx.Err() == nil {
		return failed
	}
	return err
}

// readCell returns a copy of the iterator's current cell, and whether it passes opts.Where.
func readCell(it *pebble.Iterator, opts ScanOptions) (c KeyCell, wanted bool, err error) {
	c.Key = string(it.Key()[1:])
	v, err := it.ValueAndErr()
	if err != nil {
		return c, false, err
	}
	if c.Cell, err = register.DecodeCell(v); err != nil {
		return c, false, err
	}
	wanted = opts.Where == nil || opts.Where(&c.Cell.Value)
	if opts.Values {
		c.Cell.Value.CloneData()
	} else {
		c.Cell.Value.DropData()
	}
	return c, wanted, nil
}

// cellBounds returns the inclusive lower and exclusive upper bound of a scan.
func cellBounds(prefix, after string, internal bool) (lower, upper []byte) {
	lower = appendCellKey(nil, prefix)
	upper = prefixEnd(lower)
	if prefix == "" && !internal {
		lower = append(lower, 1) // internal keys sort below this
	}
	if from := append(appendCellKey(nil, after), 0); after != "" && bytes.Compare(from, lower) > 0 {
		lower = from
	}
	return lower, upper
}

// prefixEnd returns the smallest key that is greater than every key with the prefix.
func prefixEnd(prefix []byte) []byte {
	upper := bytes.Clone(prefix)
	for i := len(upper) - 1; ; i-- { // terminates because the table byte is below 255
		if upper[i]++; upper[i] != 0 {
			return upper[:i+1]
		}
	}
}
