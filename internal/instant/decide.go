package instant

import (
	"errors"
	"fmt"
	"slices"

	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// errNoQuorum: the views that are read differ, and there are more.
var errNoQuorum = errors.New("no quorum of these views agrees")

// decide returns what a key held; nil for nothing.
func (m *merge) decide(key string) (*cell, error) {
	if !slices.ContainsFunc(m.streams, func(s *stream) bool { return s.held != m.streams[0].held }) {
		return m.streams[0].held, nil // a quorum of the owners is among them, whoever those are
	}
	g := m.Placement().Group(key)
	var held [ring.MaxGroup]*cell
	all := make([]*cell, 0, ring.MaxGroup) // what the owners had, those with nothing left out
	var none uint16
	for _, s := range m.streams {
		switch i := g.Index(s.member); {
		case i < 0:
		case s.held == nil:
			none |= 1 << i
		default:
			held[i], all = s.held, append(all, s.held)
		}
	}
	if len(all) == 0 || g.Quorum(none) {
		return nil, nil // what a minority has was never chosen, or is not theirs any more
	}
	slices.SortFunc(all, func(a, b *cell) int { return b.Accepted.Compare(a.Accepted) })
	best := all[0]
	switch chosen := slices.IndexFunc(all, func(c *cell) bool { return quorum(&g, held[:], c) }); {
	case !holds(ruleBecame):
	case chosen >= 0:
		best = all[chosen]
	case len(m.streams) < len(m.members):
		return nil, errNoQuorum
	case none == 0 && !slices.ContainsFunc(all, func(c *cell) bool { return c.write() != best.write() }):
		m.UnderWay = true
	default:
		m.UnderWay = true
		var err error
		if best, err = m.became(key, all); best == nil {
			return nil, err
		}
	}
	for _, c := range all { // any that has the data
		if c.write() == best.write() && c.whole() {
			return c, nil
		}
	}
	return best, nil
}

// quorum reports whether a quorum of the owners had accepted the write of a cell.
func quorum(g *ring.Group, held []*cell, c *cell) bool {
	var same uint16
	for i, h := range held {
		if h != nil && h.Accepted == c.Accepted {
			same |= 1 << i
		}
	}
	return g.Quorum(same)
}

// became returns the first of the cells whose write has taken effect, nil if none has.
func (x *Reading) became(key string, all []*cell) (*cell, error) {
	now, err := x.Now(key)
	if err != nil {
		return nil, fmt.Errorf("a change of %q was under way, and what became of it is not to be had: %w", key, err)
	}
	if len(now.Lineage) == 0 && !x.Fresh() {
		return nil, fmt.Errorf("a change of %q was under way, and nobody knows any more what became of it: %w", key, ErrLost)
	}
	for _, c := range all {
		if now.Holds(c.write()) {
			return c, nil
		}
	}
	return nil, nil
}
