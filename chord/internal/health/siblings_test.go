package health

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/gossip"
)

// TestRelaysNeverEmptyTheService tries every set of broken links. The oldest member stays ready, and while all are
// ready, a quorum is left after any of them stops.
func TestRelaysNeverEmptyTheService(t *testing.T) {
	for _, zones := range []string{"---", "----", "-----"} {
		conf, n := layout(zones), len(zones)
		var nodes []gossip.Node
		for i := range n {
			nodes = append(nodes, gossip.Node{ID: memberID(i), Started: uint64(i)})
		}
		for links := range 1 << (n * (n - 1) / 2) {
			broken := func(a, b int) bool { return a != b && links>>(max(a, b)*(max(a, b)-1)/2+min(a, b))&1 == 1 }
			allReady := true
			for self := range n {
				indirect := map[ring.ID]bool{}
				for other := range n {
					indirect[memberID(other)] = broken(self, other)
				}
				if givesWayForRelay(conf, liveness{}, nodes[self], nodes, indirect) {
					require.NotZero(t, self, "%d members, links %b", n, links)
					allReady = false
				}
			}
			for stopped := 0; allReady && stopped < n; stopped++ {
				require.True(t, quorumRemains(conf, stopped, broken), "%d members, links %b, m%d stops", n, links, stopped)
			}
		}
	}
}

// quorumRemains reports whether the running members that reach each other, also through relays, include a quorum.
func quorumRemains(conf *ring.Configuration, stopped int, broken func(a, b int) bool) bool {
	for start := range conf.New.Members {
		reached := map[ring.ID]bool{}
		var visit func(int)
		visit = func(i int) {
			if i == stopped || reached[memberID(i)] {
				return
			}
			reached[memberID(i)] = true
			for next := range conf.New.Members {
				if !broken(i, next) {
					visit(next)
				}
			}
		}
		visit(start)
		if conf.Covers(func(m ring.Member) bool { return reached[m.ID] }) {
			return true
		}
	}
	return false
}

func TestFullMembersHoldUpARolloutOnlyWhileWritesDependOnIt(t *testing.T) {
	for _, tc := range []struct {
		zones string
		full  int
		want  bool
	}{{"---", 1, true}, {"---", 2, false}, {"---", 3, false}, {"-----", 1, false}, {"-----", 2, true}, {"--", 1, false}, {"-", 1, false}} {
		live := liveness{dependent: map[ring.ID]bool{}}
		for i := range tc.full {
			live.dependent[memberID(i)] = true
		}
		require.Equal(t, tc.want, live.hasOnlyFullSpares(layout(tc.zones)), tc)
	}
}

func TestFindRival(t *testing.T) {
	member := gossip.Node{Name: "m2", RingID: "other", Role: gossip.RoleMember, Epoch: 1}
	returning, client, namesake := member, member, member
	returning.Returning, client.Role, namesake.Name = true, gossip.RoleClient, "m1"
	for name, c := range map[string]struct {
		siblings    int
		down        []int
		other       gossip.Node
		known, want bool
	}{
		"a later ring":                    {siblings: 5, other: member, want: true},
		"half of the siblings":            {siblings: 4, other: member, want: true},
		"most of the siblings":            {siblings: 3, other: member},
		"the first sibling is elsewhere":  {siblings: 5, other: member, down: []int{0}},
		"the other ring cannot serve":     {siblings: 5, other: returning},
		"a client":                        {siblings: 5, other: client},
		"a namesake of a member":          {siblings: 5, other: namesake},
		"the known rival restarts":        {siblings: 5, other: returning, known: true, want: true},
		"the known rival was scaled away": {siblings: 2, other: member, known: true},
	} {
		var names []string
		for i := range c.siblings {
			names = append(names, fmt.Sprint("m", i))
		}
		var known *gossip.ForeignNode
		if c.known {
			known = &gossip.ForeignNode{Node: member}
		}
		rival := findRival(layout("--"), liveness{down: memberSet(c.down...)}, names, []gossip.ForeignNode{{Node: c.other}}, known)
		require.Equal(t, c.want, rival != nil, name)
	}
}
