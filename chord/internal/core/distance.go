package core

import (
	"cmp"
	"slices"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/proximity"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// updateDistances ranks the other members by their zones and the mesh's latest pings. A node's zone is the
// one in its settings, which takes effect before the ring adopts it, or else the one in the configuration.
// The caller must hold p.notifyMu.
func (p *Peers) updateDistances() {
	st := p.core.State()
	if st == nil {
		return
	}
	zone, members := p.core.Zone, st.Placement.Configuration().All()
	var others []proximity.Member
	p.mu.Lock()
	for _, m := range members {
		if m.ID == p.core.ID {
			zone = cmp.Or(zone, m.Zone)
			continue
		}
		other := proximity.Member{Node: m.ID.Node(), Zone: m.Zone}
		if s := p.all[other.Node]; s != nil {
			other.Zone, other.RTT = cmp.Or(s.zone, m.Zone), p.core.Mesh.LastRTT(other.Node)
		}
		others = append(others, other)
	}
	p.mu.Unlock()
	distances := p.proximity.Update(zone, others)
	p.distances.Store(&distances)
}

// Distances returns how near the other members are. It takes no lock. The caller must not modify the map.
func (p *Peers) Distances() register.Distances {
	if d := p.distances.Load(); d != nil {
		return *d
	}
	return nil
}

// SortByDistance sorts members so that this node comes first, followed by the nearest. Equally near members
// keep their order. It does not consider whether a member is usable or slow.
func (p *Peers) SortByDistance(members []ring.Node) {
	distances := p.Distances()
	distance := func(m ring.Node) int {
		if m == p.core.ID.Node() {
			return -1
		}
		return distances.Of(m)
	}
	slices.SortStableFunc(members, func(a, b ring.Node) int { return cmp.Compare(distance(a), distance(b)) })
}

// ZoneOf returns the zone that the incarnation start of a node has announced, which may be empty. It returns
// false unless that is the incarnation that gossip last reported. start is 0 for a node whose ID lasts for
// only one incarnation.
func (p *Peers) ZoneOf(id ring.ID, start uint64) (zone string, known bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	s := p.all[id.Node()]
	if s == nil || s.id != id || s.gossip == 0 || start != 0 && s.boot != start {
		return "", false
	}
	return s.zone, true
}
