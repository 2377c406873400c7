package health

import (
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/gossip"
	"github.com/chord-plugin/chord-plugin/internal/problem"
)

// Siblings are the members that one orchestrator runs behind one address, such as the pods of a StatefulSet. It sees
// nothing but their readiness: it sends callers to every ready sibling, and stops any one while all are ready.
//
// The rules in this file make only one side of a conflict unready, so that the address always leads somewhere.

// linkPatience is how long a starting member waits to learn whether its links are direct, relayed or broken.
const linkPatience = 15 * time.Second

type siblings struct {
	mu    sync.Mutex
	names []string
	// linksKnown is set once a starting member has stopped waiting for its links. A peer that crashes later looks the
	// same as one that has not answered yet, and must not make the survivors unready.
	linksKnown bool
	// rival is a sibling in the ring that this member gives way to, or nil.
	rival *gossip.ForeignNode
}

// SetSiblings sets the names of this member and its siblings. The first takes part in every bootstrap.
func (mon *Monitor) SetSiblings(names []string) {
	mon.siblings.mu.Lock()
	defer mon.siblings.mu.Unlock()
	mon.siblings.names = slices.Clone(names)
}

// notReadyAsSibling continues notReady for a member that can serve.
func (mon *Monitor) notReadyAsSibling(conf *ring.Configuration, live liveness) string {
	s := &mon.siblings
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.names) == 0 {
		return ""
	}
	if s.rival != nil {
		return "other pods are in an earlier ring"
	}
	if live.conditions[mon.core.ID] == core.Full && live.hasOnlyFullSpares(conf) {
		return "this member's " + mon.core.Medium(mon.core.ID.Node()) + " is full, so the ring cannot spare another member"
	}
	nodes := mon.core.Gossip.Members()
	if givesWayForRelay(conf, live, mon.core.Gossip.Self(), nodes, mon.indirectMembers(conf, live, nodes)) {
		return "this member has no direct link to another one, so the ring cannot spare a member"
	}
	return ""
}

// hasOnlyFullSpares reports whether the ring takes writes, but seems to have a member to spare only thanks to full ones.
func (l liveness) hasOnlyFullSpares(conf *ring.Configuration) bool {
	return conf.Covers(l.reliable) && slices.ContainsFunc(conf.Sides(), func(side *ring.Side) bool {
		return side.Margin(l.working) > 0 && side.Margin(l.reliable) == 0
	})
}

// indirectMembers returns the members that only a relay leads to, or may lead to. It does not wait for the condition
// Relayed, which takes seconds to establish: by then a rollout has stopped the relay. The caller must hold siblings.mu.
func (mon *Monitor) indirectMembers(conf *ring.Configuration, live liveness, nodes []gossip.Node) map[ring.ID]bool {
	indirect, dialing := map[ring.ID]bool{}, mon.core.Mesh.Dialing()
	starting := !mon.siblings.linksKnown && mon.core.Uptime() < linkPatience
	waiting := false
	for _, g := range nodes {
		if _, member := conf.Member(g.ID); !member {
			continue
		}
		condition, unlinked := live.conditions[g.ID], dialing[g.ID.Node()]
		silent := condition == core.Down || condition == core.Unreachable
		running := g.State == gossip.Alive || g.State == gossip.Suspect // A broken link makes a peer suspect.
		switch {
		case condition == core.Relayed, (condition == core.Healthy || condition == core.Full) && unlinked:
			indirect[g.ID] = true
		case starting && silent && running:
			indirect[g.ID], waiting = true, true
		}
	}
	mon.siblings.linksKnown = !waiting
	return indirect
}

// givesWayForRelay reports whether self must be unready because the ring seems to have a member to spare only thanks
// to a relay. Of the two ends of a broken link, the one that started later gives way. That is the one for which a
// rollout waits, and the member that has run longest always stays ready.
func givesWayForRelay(
	conf *ring.Configuration, live liveness, self gossip.Node, nodes []gossip.Node, indirect map[ring.ID]bool,
) bool {
	direct := func(m ring.Member) bool { return live.working(m) && !indirect[m.ID] }
	reached := func(m ring.Member) bool { return live.working(m) || indirect[m.ID] }
	needsRelay := slices.ContainsFunc(conf.Sides(), func(side *ring.Side) bool {
		return side.Margin(reached) > 0 && side.Margin(direct) <= 0
	})
	return needsRelay && slices.ContainsFunc(nodes, func(g gossip.Node) bool {
		earlier := g.Started < self.Started || (g.Started == self.Started && g.ID.Compare(self.ID) < 0)
		return indirect[g.ID] && earlier && conf.Sides()[0].Has(g.ID) // a joining member is not ready itself
	})
}

// updateRival decides whether this member's ring gives way to another ring among its siblings.
func (mon *Monitor) updateRival(conf *ring.Configuration, live liveness) {
	foreign := mon.core.Gossip.ForeignNodes()
	s := &mon.siblings
	s.mu.Lock()
	defer s.mu.Unlock()
	s.rival = findRival(conf, live, s.names, foreign, s.rival)
}

// findRival returns a sibling in a ring that conf must give way to, or nil. known is the previous result.
//
// Every bootstrap includes the first sibling, so the ring in which that one runs is the later of two. It gives way
// unless it has most of the siblings, or the other ring has not admitted its members and so cannot serve either.
func findRival(
	conf *ring.Configuration, live liveness, names []string, foreign []gossip.ForeignNode, known *gossip.ForeignNode,
) *gossip.ForeignNode {
	members := conf.All()
	if 2*len(members) > len(names) {
		return nil
	}
	// A node with the name of one of our members is not the sibling, or has only taken the place of a lost one.
	missing := func(name string) bool {
		ours := slices.ContainsFunc(members, func(m ring.Member) bool { return m.Name == name })
		return slices.Contains(names, name) && !ours
	}
	later := slices.ContainsFunc(members, func(m ring.Member) bool { return m.Name == names[0] && live.alive(m) })
	for _, node := range foreign {
		// Gossip keeps one example of each ring, which may next be a client or a restarting member.
		if known != nil && node.RingID == known.RingID && missing(known.Name) {
			return known
		}
		if later && missing(node.Name) && node.Role == gossip.RoleMember && node.Epoch > 0 && !node.Returning {
			return &node
		}
	}
	return nil
}

func (mon *Monitor) rivalProblems(conf *ring.Configuration) []problem.Problem {
	s := &mon.siblings
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.rival == nil {
		return nil
	}
	return []problem.Problem{problem.RivalRing.New("this pod is not ready, because %q is in an earlier ring (%s). "+
		"To join that ring, save a snapshot here if you need this ring's keys, "+
		"and then delete the volumes and pods of %s together",
		s.rival.Name, s.rival.RingID, strings.Join(conf.Names(), ", "))}
}
