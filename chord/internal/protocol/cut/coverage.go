package cut

import (
	"cmp"
	"slices"
	"sort"

	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// covers reports whether the members include a quorum of every key's owners.
func covers(conf *ring.Configuration, members []ring.Node) bool {
	present := setOf(members)
	return conf.Covers(func(m ring.Member) bool { return present[m.ID.Node()] })
}

// coveringPrefix returns the length of the shortest prefix of members that covers conf, or len(members) if
// there is none.
func coveringPrefix(conf *ring.Configuration, members []ring.Node) int {
	return sort.Search(len(members), func(n int) bool { return covers(conf, members[:n]) })
}

// groupByZone returns the members grouped by zone, with the zones in the order of their first members. A
// ring is covered without its last zone, so none of that zone's views has to be read.
func groupByZone(conf *ring.Configuration, members []ring.Node) []ring.Node {
	zones := map[ring.Node]string{}
	for _, side := range conf.Sides() {
		for _, m := range side.Members {
			zones[m.ID.Node()] = m.Zone
		}
	}
	first := map[string]int{}
	for i, m := range slices.Backward(members) {
		first[zones[m]] = i
	}
	grouped := slices.Clone(members)
	slices.SortStableFunc(grouped, func(a, b ring.Node) int { return cmp.Compare(first[zones[a]], first[zones[b]]) })
	return grouped
}

func setOf(members []ring.Node) map[ring.Node]bool {
	set := make(map[ring.Node]bool, len(members))
	for _, m := range members {
		set[m] = true
	}
	return set
}
