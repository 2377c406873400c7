package ringsim

import (
	"slices"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/proximity"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// layouts lists the initial number of members in each zone. Consecutive seeds use consecutive layouts. Their
// number is prime, so that each meets every other choice that is derived from the seed.
var layouts = [...][]int{
	{3, 3, 3}, {5, 2, 2}, {2, 2, 1}, {3, 1, 1}, {2, 2, 2}, {4, 4, 1}, {2, 1, 1},
	{3, 3}, {1, 1, 1}, {3, 2, 2}, {3, 2, 1, 1}, {3, 2}, {4, 3, 3},
}

// zoneNames has one more name than any layout has zones, so that a node can open a new zone.
var zoneNames = [...]string{"a", "b", "c", "d", "e"}

// zoneState is the state of a run with Options.Zones.
type zoneState struct {
	layout []int
	// adopting means that the ring begins without zones, and that no node has the setting yet.
	adopting bool
	// outage is the outage in progress, or nil.
	outage *outage
	// reapAfter is the run's usual value of Sim.reapAfter, which the final outage may override.
	reapAfter time.Duration
	// removals holds the members whose removal was requested, and confirmed the epochs in which the
	// operator confirmed a change.
	removals  map[ring.ID]bool
	confirmed map[uint64]bool
}

// chooseZones chooses the layout of a run with zones. It sets the replica count of the first
// configuration, and returns the number of members.
func (s *Sim) chooseZones(first *ring.Configuration) (members int) {
	k := s.kernel
	s.zones = &zoneState{
		layout: layouts[s.seed%uint64(len(layouts))], adopting: s.reconfigure && k.Chance(0.3),
		reapAfter: s.reapAfter, removals: map[ring.ID]bool{}, confirmed: map[uint64]bool{},
	}
	first.New.Replicas = []int{3, 4, 5, 5, 5, 5}[k.Rand.IntN(6)]
	if s.votes != nil {
		s.zones.layout, first.New.Replicas = s.votes.chooseLayout(), ring.MaxReplicas
	}
	for _, size := range s.zones.layout {
		members += size
	}
	return members
}

// place puts the node with index i into a zone. The first nodes fill the layout, and the others go to random
// zones.
func (s *Sim) place(n *node, i int) {
	n.zone = s.randomZone()
	for zone, size := range s.zones.layout {
		if 0 <= i && i < size {
			n.zone = zoneNames[zone]
		}
		i -= size
	}
	if !s.zones.adopting {
		n.zoneSetting = n.zone
	}
}

// randomZone returns one of the layout's zones, or occasionally an additional one.
func (s *Sim) randomZone() string {
	zones := len(s.zones.layout)
	if s.kernel.Chance(0.1) {
		return zoneNames[zones]
	}
	return zoneNames[s.kernel.Rand.IntN(zones)]
}

// nodesIn returns the nodes that run in a zone, including clients and nodes that are down.
func (s *Sim) nodesIn(zone string) []*node {
	return slices.DeleteFunc(slices.Clone(s.nodes), func(n *node) bool { return n.zone != zone })
}

// mustSurvive reports whether a side has to work without the members for which down returns true. The loss
// of one zone is judged without ring.Side.Covers, so that a fault in that predicate cannot excuse itself.
func mustSurvive(side *ring.Side, down func(ring.Member) bool) bool {
	hit := 0
	zones := side.Zones()
	for _, z := range zones {
		if slices.ContainsFunc(z.Members, down) {
			hit++
		}
	}
	if hit == 1 && min(len(zones), side.Replicas) >= ring.MinZones {
		return true
	}
	return side.Covers(func(m ring.Member) bool { return !down(m) })
}

// zonesInForce reports whether the side has each member in the zone in which it runs.
func (s *Sim) zonesInForce(side *ring.Side) bool {
	return !slices.ContainsFunc(side.Members, func(m ring.Member) bool {
		n := s.network.nodes[m.ID.Node()]
		return n != nil && n.zone != m.Zone
	})
}

// rankMembers tells the shard which members are in the node's own zone, so that reads ask them first.
func (n *node) rankMembers() {
	if n.zoneSetting == "" {
		return
	}
	var others []proximity.Member
	for _, m := range n.sim.nodes {
		if m != n && m.disk != nil {
			others = append(others, proximity.Member{Node: m.id, Zone: m.zoneSetting})
		}
	}
	n.shard.SetDistances(new(proximity.Tracker).Update(n.zoneSetting, others))
}
