package fence

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// settler merges the listings of the members that installed an attempt, which contain the cells that
// concern the lock. It settles every key for which those members do not all hold the same cell. A cell that
// all of them hold is chosen, because they include a majority of the key's owners.
//
// The settler lists only the buckets whose checksums differ.
type settler struct {
	r         Ring
	p         *ring.Placement
	e         register.FenceEntry
	by        []ring.Node // members that installed the attempt
	parts     []int       // buckets to list
	cursors   []cursor
	unsettled []string // keys to settle
	// behind counts, by member, the keys of which most owners hold another cell.
	behind map[ring.Node]int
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

// excludes reports whether the next attempt should count the member as missing.
func (e *memberError) excludes() bool {
	return errors.Is(e.error, register.ErrUnreadable) || errors.Is(e.error, errFarBehind)
}

// errFarBehind means that an attempt is much faster without a member.
var errFarBehind = errors.New("the member has missed too many writes")

func (s *settler) run() error {
	if err := s.compare(); err != nil || len(s.parts) == 0 {
		return err
	}
	s.behind = map[ring.Node]int{}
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
			if err := s.checkBehind(); err != nil {
				return err
			}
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

// before compares keys in the order of the listings, which is by bucket first.
func (s *settler) before(a, b string) bool {
	return cmp.Or(cmp.Compare(register.FencedPart(a), register.FencedPart(b)), cmp.Compare(a, b)) < 0
}

// fill fetches the next page for every exhausted cursor.
func (s *settler) fill() error {
	return s.r.Each(len(s.cursors), func(i int) error {
		for l := &s.cursors[i]; len(l.cells) == 0 && l.more; {
			page, err := s.r.ListParts(s.by[i], s.e.Key, s.parts, l.after)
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
	var owners []ring.Node
	var accepted []register.Ballot // zero for an owner that has not listed the key
	for i, member := range s.by {
		var held Held
		if l := &s.cursors[i]; len(l.cells) > 0 && l.cells[0].Key == key {
			held, l.cells = l.cells[0], l.cells[1:]
		}
		if g.Index(member) >= 0 {
			owners = append(owners, member)
			accepted = append(accepted, held.Accepted)
		}
	}
	holders := map[register.Ballot]int{}
	for _, b := range accepted {
		holders[b]++
	}
	for i, member := range owners {
		if 2*holders[accepted[i]] < len(owners) {
			s.behind[member]++
		}
	}
	return len(holders) > 1
}

// checkBehind returns errFarBehind for a member that has exceeded maxBehind, if the others cover the ring.
func (s *settler) checkBehind() error {
	for i, member := range s.by {
		if s.behind[member] <= maxBehind {
			continue
		}
		others := slices.Concat(s.by[:i], s.by[i+1:])
		if checkCovered(s.p.Configuration(), others) == nil {
			return &memberError{errFarBehind, member}
		}
	}
	return nil
}

func (s *settler) settle() error {
	keys := s.unsettled
	s.unsettled = nil
	return s.r.Each(len(keys), func(i int) error { return s.r.Settle(keys[i], s.e) })
}
