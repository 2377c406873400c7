package register

import (
	"slices"

	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// placement is a ring.Placement that remembers the owner sets of the keys that were
// asked for last: every step of a change asks for that of its key, and working one
// out takes a hash an owner. It is not safe for concurrent use.
type placement struct {
	*ring.Placement
	recent, before map[string]ring.Group
	// around is this member and then those before it on the ring, where each owns every key; else empty.
	around ring.Group
}

const (
	// maxGroups bounds each of the two maps: when one is full, what is in the other
	// one is forgotten.
	maxGroups = 256
	// maxGroupKey is the longest key in bytes that is remembered.
	maxGroupKey = 256
)

func newPlacement(p *ring.Placement, self ring.Node) placement {
	q := placement{Placement: p, recent: map[string]ring.Group{}, before: map[string]ring.Group{}}
	if conf := p.Configuration(); !conf.Joint() && p.OwnsAll(self) {
		all := conf.Nodes()
		slices.Reverse(all)
		i := slices.Index(all, self)
		q.around = ring.NewGroup(slices.Concat(all[i:], all[:i])...)
	}
	return q
}

// readers returns the owners of a key in the order in which a read asks them. Where all own every
// key it is the same for all keys: reads that come together then share their packets, and take no hash.
func (p *placement) readers(key string) ring.Group {
	if p.around.Len() > 0 {
		return p.around
	}
	return p.Group(key)
}

// Group is that of ring.Placement.
func (p *placement) Group(key string) ring.Group {
	if g, ok := p.recent[key]; ok {
		return g
	}
	g, ok := p.before[key]
	if !ok {
		g = p.Placement.Group(key)
	}
	if len(key) > maxGroupKey {
		return g
	}
	if len(p.recent) == maxGroups {
		p.recent, p.before = p.before, p.recent
		clear(p.recent)
	}
	p.recent[key] = g
	return g
}
