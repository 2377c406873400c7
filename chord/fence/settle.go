package fence

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/chord-plugin/chord-plugin/chord/register"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// settler merges the listings of the members that installed an attempt, which contain the cells that
// concern the lock. It settles every key for which those members do not all hold the same cell. A cell that
// all of them hold is chosen, because they include a majority of the key's owners.
//
// If the members support checksums, the settler lists only the buckets that differ.
type settler struct {
	r         Ring
	p         *ring.Placement
	e         register.FenceEntry
	by        []ring.Node // members that installed the attempt
	parts     []int       // buckets to list; nil means all
	cursors   []cursor
	unsettled []string // keys to settle
}

// cursor holds the unprocessed part of one member's listing.
type cursor struct {
	cells []Held
	more  bool
	after string
}

// memberError is the error of a request to one member.
type memberError struct {
	error
	member ring.Node
}

func (e *memberError) Unwrap() error { return e.error }

func (s *settler) run() error {
	if s.r.Sums() {
		if err := s.compare(); err != nil || len(s.parts) == 0 {
			return err
		}
	}
	s.cursors = make([]cursor, len(s.by))
	for i := range s.cursors {
		s.cursors[i].more = true
	}
	for {
		if err := s.fill(); err != nil {
			return err
		}
		key, ok := s.first()
		if !ok {
			return s.settle()
		}
		if s.take(key) {
			s.unsettled = append(s.unsettled, key)
		}
		if len(s.unsettled) == maxSettle {
			if err := s.settle(); err != nil {
				return err
			}
		}
	}
}

// compare finds the buckets in which the members differ.
func (s *settler) compare() error {
	sums := make([][]Sum, len(s.by))
	err := s.r.Each(len(s.by), func(i int) error {
		for len(sums[i]) < register.FencedParts {
			epoch, some, err := s.r.Sum(s.by[i], s.by, len(sums[i]))
			switch {
			case err != nil:
				return &memberError{err, s.by[i]}
			case epoch != s.p.Configuration().Epoch:
				return errRetry
			case len(some) == 0 || len(some) > register.FencedParts-len(sums[i]):
				return fmt.Errorf("received %d checksums after the first %d of %d", len(some), len(sums[i]), register.FencedParts)
			}
			sums[i] = append(sums[i], some...)
		}
		return nil
	})
	if err == nil {
		s.parts = differingParts(sums)
	}
	return err
}

// before compares keys in the order of the listings, which is by bucket first if only some buckets are
// listed.
func (s *settler) before(a, b string) bool {
	if s.parts == nil {
		return a < b
	}
	return cmp.Or(cmp.Compare(register.FencedPart(a), register.FencedPart(b)), cmp.Compare(a, b)) < 0
}

// list fetches a member's next page.
func (s *settler) list(member ring.Node, after string) (Page, error) {
	if s.parts == nil {
		return s.r.List(member, s.e.Key, after)
	}
	return s.r.ListParts(member, s.e.Key, s.parts, after)
}

// fill fetches the next page for every exhausted cursor.
func (s *settler) fill() error {
	return s.r.Each(len(s.cursors), func(i int) error {
		for l := &s.cursors[i]; len(l.cells) == 0 && l.more; {
			page, err := s.list(s.by[i], l.after)
			if err != nil {
				return &memberError{err, s.by[i]}
			}
			if page.Epoch != s.p.Configuration().Epoch {
				return errRetry
			}
			if page.More && l.after != "" && !s.before(l.after, page.Next) {
				return fmt.Errorf("invalid page: it ends at %q but starts after %q", page.Next, l.after)
			}
			*l = cursor{cells: page.Cells, more: page.More, after: page.Next}
		}
		return nil
	})
}

// first returns the smallest key among all cursors.
func (s *settler) first() (key string, ok bool) {
	for i := range s.cursors {
		if c := s.cursors[i].cells; len(c) > 0 && (!ok || s.before(c[0].Key, key)) {
			key, ok = c[0].Key, true
		}
	}
	return key, ok
}

// take removes a key from the cursors, and reports whether the owners among those members hold different
// cells.
func (s *settler) take(key string) (differ bool) {
	g := s.p.Group(key)
	var accepted []register.Ballot
	owners := 0
	for i, member := range s.by {
		l := &s.cursors[i]
		listed := len(l.cells) > 0 && l.cells[0].Key == key
		if g.Index(member) >= 0 {
			owners++
			if listed {
				accepted = append(accepted, l.cells[0].Accepted)
			}
		}
		if listed {
			l.cells = l.cells[1:]
		}
	}
	if len(accepted) == 0 {
		return false // only former owners listed the key
	}
	return len(accepted) < owners || slices.ContainsFunc(accepted, func(b register.Ballot) bool { return b != accepted[0] })
}

func (s *settler) settle() error {
	keys := s.unsettled
	s.unsettled = nil
	return s.r.Each(len(keys), func(i int) error { return s.r.Settle(keys[i], s.e) })
}
