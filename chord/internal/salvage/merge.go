package salvage

import (
	"iter"
	"slices"
	"strings"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
)

// replica is one directory's cell for a key. It is zero if the directory has none.
type replica struct {
	register.Cell
	invalid bool // it could not be decoded
}

// cells yields the directory's cells in [from, to), as if it had closed its votes.
func (d *directory) cells(from, to string, failed *error) iter.Seq2[string, replica] {
	return func(yield func(string, replica) bool) {
		first, _ := slices.BinarySearchFunc(d.voted, from, func(v votedCell, key string) int { return strings.Compare(v.key, key) })
		voted := d.voted[first:]
		votedBefore := func(end string) bool {
			for ; len(voted) > 0 && (end == "" || voted[0].key < end); voted = voted[1:] {
				if !yield(voted[0].key, replica{Cell: voted[0].cell}) {
					return false
				}
			}
			return true
		}
		for key, encoded := range d.Cells(from, to, failed) {
			cell, err := register.DecodeCell(encoded)
			if err != nil {
				cell = register.Cell{}
			}
			if !votedBefore(key) || !yield(key, replica{cell, err != nil}) {
				return
			}
		}
		votedBefore(to)
	}
}

// merge calls take for each key in [from, to) that any directory has. copies is parallel to s.dirs, and valid
// only until take returns.
func (s *salvager) merge(from, to string, take func(key string, copies []replica) error) (failed error) {
	heads := make([]struct {
		replica
		key  string
		ok   bool
		next func() (string, replica, bool)
	}, len(s.dirs))
	for i, d := range s.dirs {
		next, stop := iter.Pull2(d.cells(from, to, &failed))
		defer stop()
		heads[i].next = next
		heads[i].key, heads[i].replica, heads[i].ok = next()
	}
	for copies := make([]replica, len(s.dirs)); failed == nil; clear(copies) {
		key, found := "", false
		for i := range heads {
			if h := &heads[i]; h.ok && (!found || h.key < key) {
				key, found = h.key, true
			}
		}
		if !found {
			break
		}
		for i := range heads {
			for h := &heads[i]; h.ok && h.key == key; h.key, h.replica, h.ok = h.next() {
				if !h.Accepted.Less(copies[i].Accepted) { // a vote repeats its key
					copies[i] = h.replica
				}
			}
		}
		if err := take(key, copies); err != nil {
			return err
		}
	}
	return failed
}

// lookUp decides one key.
func (s *salvager) lookUp(key string) (decision, []replica, error) {
	copies := make([]replica, len(s.dirs))
	err := s.merge(key, key+"\x00", func(_ string, found []replica) error {
		copy(copies, found)
		return nil
	})
	return s.decide(key, copies), copies, err
}
