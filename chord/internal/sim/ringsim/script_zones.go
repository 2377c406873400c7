package ringsim

import (
	"slices"
	"strings"

	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// scriptZones are the names of the zones in a script.
var scriptZones = [...]string{"east", "west", "north"}

// assignZones puts members into zones, whose sizes are listed in layout.
func assignZones(members []ring.Member, layout string) {
	for zone, size := range strings.Split(layout, "+") {
		for range number(size) {
			members[0].Zone, members = scriptZones[zone], members[1:]
		}
	}
}

// planZones adds the NODE:ZONE pairs in list to a plan.
func (s *Script) planZones(p *ring.Plan, list string) {
	p.Zones = map[ring.ID]string{}
	for pair := range strings.SplitSeq(list, ",") {
		name, zone, _ := strings.Cut(pair, ":")
		p.Zones[s.node(name).full] = zone
	}
	for i, m := range p.Join {
		p.Join[i].Zone = p.Zones[m.ID]
	}
}

// zoneMembers returns the names of a zone's members in the newest configuration, separated by commas.
func (s *Script) zoneMembers(zone string) string {
	var names []string
	for _, m := range s.placement.Configuration().New.Members {
		if m.Zone == zone {
			names = append(names, s.name(m.ID.Node()))
		}
	}
	slices.Sort(names)
	return strings.Join(names, ",")
}

// expandZones replaces each zone in a comma-separated list with its members.
func (s *Script) expandZones(list string) string {
	names := strings.Split(list, ",")
	for i, name := range names {
		if slices.Contains(scriptZones[:], name) {
			names[i] = s.zoneMembers(name)
		}
	}
	return strings.Join(names, ",")
}

// printZones prints the members of each zone, if the newest configuration has zones.
func (s *Script) printZones() {
	for _, z := range s.placement.Configuration().New.Zones() {
		s.printf("%s: %s", z.Name, s.zoneMembers(z.Name))
	}
}
