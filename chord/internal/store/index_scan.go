package store

import (
	"bytes"
	"context"
	"fmt"
	"strings"

	"github.com/cockroachdb/pebble/v2"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
)

// Held is a key that a session holds.
type Held struct{ Session, Key string }

// HeldOptions selects the keys that Store.Held returns.
type HeldOptions struct {
	// Session selects the keys of one session. If it is empty, all sessions are returned, ordered by the
	// length of their name and then by name.
	Session string
	// After is the exclusive start of the page.
	After Held
	// Limit is the maximum number of rows to examine, including stale ones. Zero means DefaultScanLimit.
	Limit int
}

// HeldPage is a page of held keys.
type HeldPage struct {
	Held []Held
	// Next is the cursor for the next page, if More is set.
	Next Held
	More bool
}

// Held returns a page of the keys whose cells refer to a session, either as the current holder or as the
// holder once an intent is applied. It does not check whether the session is alive. The results are durable
// when it returns, and include every cell that was durable when it was called. It fails in the same way as
// Scan.
func (s *Store) Held(ctx context.Context, opts HeldOptions) (HeldPage, error) {
	var page HeldPage
	lower, upper := []byte{tableHeld}, []byte{tableHeld + 1}
	if opts.Session != "" {
		lower = appendHeldPrefix(nil, opts.Session)
		upper = prefixEnd(lower)
	}
	if opts.After != (Held{}) {
		lower = maxBytes(lower, append(append(appendHeldPrefix(nil, opts.After.Session), opts.After.Key...), 0))
	}
	last, more, err := s.scanIndex(ctx, lower, upper, opts.Limit, func(row []byte) error {
		h, err := decodeHeld(row)
		page.Held = append(page.Held, h)
		return err
	})
	if err != nil {
		return HeldPage{}, fmt.Errorf("store: list held keys: %w", err)
	}
	if page.More = more; more {
		page.Next, err = decodeHeld(last)
	}
	return page, err
}

// ExpiringPage is a page of keys that have an expiry time.
type ExpiringPage struct {
	Keys []string
	// Next is the cursor for the next page, if More is set.
	Next string
	More bool
}

// Expiring returns a page of the keys above after whose cells have Expires set, including internal keys.
// limit is like HeldOptions.Limit, and the guarantees are the same as for Held.
func (s *Store) Expiring(ctx context.Context, after string, limit int) (ExpiringPage, error) {
	var page ExpiringPage
	lower := []byte{tableExpiring}
	if after != "" {
		lower = append(append(lower, after...), 0)
	}
	last, more, err := s.scanIndex(ctx, lower, []byte{tableExpiring + 1}, limit, func(row []byte) error {
		page.Keys = append(page.Keys, string(row[1:]))
		return nil
	})
	if err != nil {
		return ExpiringPage{}, fmt.Errorf("store: list expiring keys: %w", err)
	}
	if page.More = more; more {
		page.Next = string(last[1:])
	}
	return page, nil
}

// scanIndex examines up to limit rows of an index and calls f for those that are not stale. It returns the
// last row that it examined.
func (s *Store) scanIndex(ctx context.Context, lower, upper []byte, limit int, f func(row []byte) error) (last []byte, more bool, err error) {
	if limit <= 0 {
		limit = DefaultScanLimit
	}
	var stale [][]byte
	n := 0
	err = s.readRows(ctx, lower, upper, func(it *pebble.Iterator) (bool, error) {
		if n == limit {
			more = true
			return false, nil
		}
		n++
		last = append(last[:0], it.Key()...)
		old, err := s.isStale(last)
		switch {
		case err != nil:
		case !old:
			err = f(last)
		case len(stale) < maxStale:
			stale = append(stale, bytes.Clone(last))
		}
		return err == nil && it.Next(), err
	})
	if err != nil {
		return nil, false, err
	}
	s.pruneLater(stale)
	return last, more, nil
}

// ExpiringChanges is like Changes, but reports only sessions and cells with Expires set.
func (s *Store) ExpiringChanges(since uint64) (keys []string, counter uint64, ok bool) {
	return s.expiring.since(since, func(string) bool { return true })
}

// ExpiringChanged is like Changed, for the writes that ExpiringChanges reports.
func (s *Store) ExpiringChanged() <-chan struct{} { return s.expiring.next() }

// ExpiringCounter returns the current counter of ExpiringChanges.
func (s *Store) ExpiringCounter() uint64 { return s.expiring.current() }

// isExpiring reports whether ExpiringChanges includes a write.
func isExpiring(w *register.Write) bool {
	return w.Cell.Value.Expires > 0 || strings.HasPrefix(w.Key, register.SessionPrefix)
}

func maxBytes(a, b []byte) []byte {
	if bytes.Compare(a, b) < 0 {
		return b
	}
	return a
}
