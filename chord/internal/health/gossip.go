package health

import (
	"fmt"
	"net"
	"slices"
	"strings"

	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/gossip"
	"github.com/chord-plugin/chord-plugin/internal/problem"
)

// udpChecks is how many checks in a row must find that a member answers only on the mesh. A busy machine misses a few
// of gossip's pings too.
const udpChecks = 10

// meshOnlyMembers returns the members that answer on a direct connection of the mesh, but not to gossip's pings.
func (mon *Monitor) meshOnlyMembers() (ids []ring.ID) {
	for _, g := range mon.core.Gossip.Members() {
		_, connected := mon.core.Peers.Silence(g.ID.Node())
		if g.Role == gossip.RoleMember && g.State == gossip.Suspect && connected && mon.core.Answers(&g) {
			ids = append(ids, g.ID)
		}
	}
	return ids
}

// gossipProblems describes what keeps this node from gossiping with its ring.
func (mon *Monitor) gossipProblems() (all []problem.Problem) {
	for _, s := range mon.core.Gossip.ForeignNodes() {
		where := "is contacting this node"
		if s.Seed {
			where = "is a seed of this node"
		}
		all = append(all, problem.ForeignRing.About(string(s.RingID), "node %q at %s %s but belongs to another ring (%s), "+
			"and rings never merge. Check the seeds of both nodes", s.Name, s.GossipAddr, where, s.RingID))
	}
	if mon.core.Gossip.KeysDiffer() {
		all = append(all, mon.describeOtherKey())
	}
	return append(all, mon.udpProblems()...)
}

// describeOtherKey describes a node with another gossip key, of which gossip can read nothing. It is probably of this
// node's ring if the mesh reaches that ring, or if it is a seed of a node that has no ring yet.
func (mon *Monitor) describeOtherKey() problem.Problem {
	st := mon.core.State()
	reachesRing := st != nil && slices.ContainsFunc(st.Placement.Configuration().Nodes(), mon.core.Mesh.Connected)
	if reachesRing || mon.core.Gossip.Self().RingID == "" {
		return problem.GossipKeyMismatch.New("this node cannot gossip with the others, because the gossip keys differ. " +
			"Configure the same secret or gossip_key on all nodes")
	}
	return problem.GossipKeyUnknown.New("a node at the address of a seed or a member has another gossip key; " +
		"the log names the address. Either another ring has taken that address, or secret or gossip_key is wrong there or here")
}

func (mon *Monitor) udpProblems() []problem.Problem {
	ids := mon.meshOnly.atLeast(udpChecks)
	if len(ids) == 0 {
		return nil
	}
	var members, ports []string
	for _, g := range mon.core.Gossip.Members() {
		blocked := slices.Contains(ids, g.ID)
		if blocked {
			members = append(members, fmt.Sprintf("%s (%s)", g.Name, g.GossipAddr))
		}
		if blocked || g.ID == mon.core.ID { // The answers arrive at this node's port.
			_, port, _ := net.SplitHostPort(g.GossipAddr)
			ports = append(ports, port)
		}
	}
	slices.Sort(ports)
	return []problem.Problem{problem.UDPBlocked.New("members answer over TCP, but not over UDP: %s. They still serve. "+
		"Open UDP port %s between the nodes, in both directions",
		strings.Join(members, ", "), strings.Join(slices.Compact(ports), " and "))}
}
