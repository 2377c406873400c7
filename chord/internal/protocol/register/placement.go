package register

import (
	"slices"

	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// placement is a ring.Placement that caches the owners of recently used keys. Every step of a change looks
// up the key's owners, and computing them costs one hash per owner. It is not safe for concurrent use.
type placement struct {
	*ring.Placement
	recent, before map[string]ring.Group
	// readOrder lists this member, followed by its predecessors on the ring, if every member owns every
	// key. Otherwise it is empty.
	readOrder ring.Group
	// neighbors lists the other members of this member's zone.
	neighbors []ring.Node
}

const (
	// maxGroups limits each of the cache's two generations. When the newer one is full, the older one is
	// discarded.
	maxGroups = 256
	// maxGroupKey is the length in bytes of the longest key that is cached.
	maxGroupKey = 256
)

func newPlacement(p *ring.Placement, self ring.Node) placement {
	q := placement{Placement: p, recent: map[string]ring.Group{}, before: map[string]ring.Group{}, neighbors: neighborsOf(p.Configuration(), self)}
	if conf := p.Configuration(); !conf.Joint() && p.OwnsAll(self) {
		all := conf.Nodes()
		slices.Reverse(all)
		i := slices.Index(all, self)
		q.readOrder = ring.NewGroup(slices.Concat(all[i:], all[:i])...)
	}
	return q
}

// readers returns the owners of a key in the order in which a read asks equally near ones. If every member
// owns every key, the order is the same for all keys, so concurrent reads share packets and need no hashing.
func (p *placement) readers(key string) ring.Group {
	if p.readOrder.Len() > 0 {
		return p.readOrder
	}
	return p.Group(key)
}

// Group is ring.Placement.Group with a cache.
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
