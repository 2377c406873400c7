//go:build nodesim

package invariant

import (
	"cmp"
	"slices"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/store"
)

// This file requires that the change log and the indexes of a store omit none of its cells.

// A logEntry is a write, with its number in the change log.
type logEntry struct {
	*version
	number uint64
}

// logged returns a member's writes after one position of its log, up to another.
func (n *incarnation) logged(after, upTo uint64) []logEntry {
	count := func(upTo uint64) int {
		i, _ := slices.BinarySearchFunc(n.log, upTo+1, func(e logEntry, number uint64) int { return cmp.Compare(e.number, number) })
		return i
	}
	return n.log[count(after):count(max(after, upTo))]
}

// Changes checks the keys that a store reports to a listing.
func (m *Monitor) Changes(s *store.Store, prefix, after string, since uint64) func(*[]string, *uint64, *bool) {
	return func(keys *[]string, counter *uint64, ok *bool) {
		n := m.nodeOf(s)
		if n == nil || !*ok {
			return
		}
		for _, e := range n.logged(since, *counter) {
			matches := inPage(e.key, &store.SkimOptions{Prefix: prefix, After: after}, &store.Skimmed{})
			if matches && !slices.Contains(*keys, e.key) {
				m.failf("the recent changes of %s omit %v", n, e.version)
			}
		}
	}
}

// ReadLog checks a page of the change log.
func (m *Monitor) ReadLog(s *store.Store, opts store.LogOptions) func(*store.LogPage, *error) {
	return func(page *store.LogPage, err *error) {
		n := m.nodeOf(s)
		if n == nil || *err != nil {
			return
		}
		rest := page.Entries
		for _, e := range n.logged(opts.After.Number, page.Next.Number) {
			if e.ballot.IsZero() || opts.Match != nil && !opts.Match(e.key) {
				continue
			}
			i := slices.IndexFunc(rest, func(got store.LogEntry) bool { return got.Key == e.key && got.Ballot == e.ballot })
			if i < 0 {
				m.failf("the change log of %s omits %v", n, e.version)
			}
			rest = rest[i+1:]
		}
	}
}

// keysWhere returns the keys whose values have passed a test ever since a read began.
func (n *incarnation) keysWhere(began int, test func(*register.Value) bool) (keys []string) {
	for key, c := range n.copies {
		if !c.mayBeLost && !slices.ContainsFunc(c.since(began), func(s state) bool { return !test(&s.value) }) {
			keys = append(keys, key)
		}
	}
	return keys
}

// Held checks a page of a session's keys.
func (m *Monitor) Held(s *store.Store, opts store.HeldOptions) func(*store.HeldPage, *error) {
	began := m.published
	return func(page *store.HeldPage, err *error) {
		n := m.nodeOf(s)
		if n == nil || *err != nil || opts.Session == "" {
			return
		}
		isHeld := func(v *register.Value) bool {
			now, then := v.HolderSessions()
			return now == opts.Session || then == opts.Session
		}
		for _, key := range n.keysWhere(began, isHeld) {
			inRange := key > opts.After.Key && (!page.More || key <= page.Next.Key)
			if inRange && !slices.Contains(page.Held, store.Held{Session: opts.Session, Key: key}) {
				m.failf("%s omits %q from the keys of the session %s", n, key, opts.Session)
			}
		}
	}
}
