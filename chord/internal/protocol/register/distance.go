package register

import (
	"math"
	"slices"

	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// Distances ranks nodes by how near they are to this one. A lower number is nearer, and nodes with the same
// number are equally near. If it is nil, all nodes are equally near.
type Distances map[ring.Node]int

// Of returns the distance of a node. A node that is not listed is farther than all that are.
func (d Distances) Of(node ring.Node) int {
	if distance, ok := d[node]; ok {
		return distance
	}
	return math.MaxInt
}

// SetDistances replaces the distances of the other nodes. They affect only which owners are asked first, and
// timeouts. The shard retains the map and does not modify it.
func (s *Shard) SetDistances(d Distances) { s.selector.distances = d }

// SetNearby replaces the list of slow nodes that reads do not pass over, because they are slow only for
// nodes that are farther away. It does not affect the choice of a proposer, on which all nodes must agree.
// The shard retains the slice.
func (s *Shard) SetNearby(nearby []ring.Node) { s.selector.nearby = nearby }

// readable reports whether a read may ask a node first.
func (sel *ownerSelector) readable(node ring.Node) bool {
	return sel.usable(node) || slices.Contains(sel.nearby, node) && sel.responsive(node)
}

// farthestOwners returns the set of owners that are at least as far from this node as any member.
func (sel *ownerSelector) farthestOwners(g *ring.Group) (set uint16) {
	farthest := 0
	for _, distance := range sel.distances {
		farthest = max(farthest, distance)
	}
	for i, owner := range g.Owners() {
		if owner != sel.cfg.Self && sel.distances.Of(owner) >= farthest {
			set |= 1 << i
		}
	}
	return set
}

// nearestFirst returns the numbers of a group's owners, sorted by distance, in its first g.Len() elements.
// Equally near owners keep the order of the group, which spreads the load over them.
func (d Distances) nearestFirst(g *ring.Group) (order [ring.MaxGroup]uint8) {
	var sorted [ring.MaxGroup]int
	for i, o := range g.Owners() {
		distance, at := d.Of(o), i
		for ; at > 0 && sorted[at-1] > distance; at-- {
			sorted[at], order[at] = sorted[at-1], order[at-1]
		}
		sorted[at], order[at] = distance, uint8(i)
	}
	return order
}
