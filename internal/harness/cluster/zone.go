package cluster

// SplitZone returns the members that are in a zone, and the others.
func SplitZone(members []*Member, zone string) (inside, outside []*Member) {
	for _, m := range members {
		if m.Zone == zone {
			inside = append(inside, m)
		} else {
			outside = append(outside, m)
		}
	}
	return inside, outside
}
