package soak

import (
	"math/bits"
	"slices"

	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/internal/harness/cluster"
)

// spare returns how many more members may fail, whichever they are, given that the ring's size may change
// by each of the amounts in by. Members that are down count as failed, even if the ring has already removed
// them.
func (s *soak) spare(by ...int) int {
	tolerated := maxMembers
	for _, side := range s.possibleSides(by) {
		tolerated = min(tolerated, side.Margin(s.notDown))
	}
	return max(tolerated, 0)
}

// spareZones returns the zones that have running members and may fail, under the same conditions as spare.
func (s *soak) spareZones(by ...int) []string {
	sides := s.possibleSides(by)
	return slices.DeleteFunc(slices.Clone(zones), func(zone string) bool {
		needed := func(side ring.Side) bool {
			return !side.Covers(func(m ring.Member) bool { return m.Zone != zone && s.notDown(m) })
		}
		return len(s.upIn(zone)) == 0 || slices.ContainsFunc(sides, needed)
	})
}

func (s *soak) notDown(member ring.Member) bool {
	return !slices.ContainsFunc(s.in(down), func(m *cluster.Member) bool { return m.Name == member.Name })
}

// possibleSides returns every list of members that can result from a change of the ring's size by one of the
// given amounts. What a ring with zones tolerates depends on which members join or leave.
func (s *soak) possibleSides(by []int) (sides []ring.Side) {
	current := slices.Concat(s.in(up), s.in(down))
	for _, d := range by {
		for _, joiners := range subsets(s.in(out), max(d, 0)) {
			for _, leavers := range subsets(s.in(up), max(-d, 0)) {
				side := ring.Side{Replicas: ring.MaxReplicas}
				for _, m := range slices.Concat(except(current, leavers...), joiners) {
					side.Members = append(side.Members, ring.Member{Name: m.Name, Zone: m.Zone})
				}
				sides = append(sides, side)
			}
		}
	}
	return sides
}

// subsets returns all ways to choose n of the members.
func subsets(members []*cluster.Member, n int) (all [][]*cluster.Member) {
	for chosen := range uint(1) << len(members) {
		if bits.OnesCount(chosen) != n {
			continue
		}
		var subset []*cluster.Member
		for i, m := range members {
			if chosen>>i&1 == 1 {
				subset = append(subset, m)
			}
		}
		all = append(all, subset)
	}
	return all
}
