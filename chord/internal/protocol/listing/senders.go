package listing

import (
	"slices"

	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// maxPreferring is the size of the largest ring to which PreferZone applies. The result names most members
// and is sent to all of them, so the traffic that it adds grows with the square of the ring.
const maxPreferring = 64

// SendsData reports whether member is the first owner of key that is not down, and should therefore send the
// data. If all owners are believed to be down, each of them sends it.
func SendsData(p *ring.Placement, member ring.Node, key string, down []ring.Node) bool {
	g := p.Group(key)
	for _, o := range g.Owners() {
		if !slices.Contains(down, o) {
			return o == member
		}
	}
	return g.Index(member) >= 0
}

// PreferZone returns the members to pass to SendsData as down, so that all data comes from one zone. That
// is possible if no member of the zone is down and the other zones cannot hold all copies of any key, as in
// every ring with three zones. Otherwise it returns down.
func PreferZone(conf *ring.Configuration, zone string, down []ring.Node) []ring.Node {
	side := &conf.New
	if conf.Joint() || len(side.Members) > maxPreferring || !side.ZoneAware() {
		return down
	}
	var outside []ring.Node
	copiesOutside := 0 // at most
	for _, z := range side.Zones() {
		if z.Name == zone {
			if slices.ContainsFunc(z.Members, func(m ring.Member) bool { return slices.Contains(down, m.ID.Node()) }) {
				return down
			}
			continue
		}
		copiesOutside += min(len(z.Members), side.Faults())
		for _, m := range z.Members {
			outside = append(outside, m.ID.Node())
		}
	}
	if copiesOutside >= side.Copies() {
		return down
	}
	return outside
}
