package gossip

import (
	"math/rand/v2"
	"slices"
	"time"
)

// rejoinLoop finds missing members only once per rejoin interval, because a join is expensive and blocks on
// an unreachable address. In between, each probe round pings the addresses of a few missing members,
// and joins at once where anything responds. That is the case when a partition has healed, or when the
// member has restarted and cannot reach its seeds.

// reconnectPings bounds the pings that a node sends to missing members in one probe round. It is also about
// how many pings each of them gets per round, from all nodes together.
const reconnectPings = 4

// reconnectTargets picks the suspect or dead members to ping in this round. The caller must hold g.mu.
func (g *Gossip) reconnectTargets(now time.Time) (targets []Node) {
	if g.leaving {
		return nil
	}
	for _, e := range g.table.nodes {
		missing := e.Role == RoleMember && (e.State == Suspect || e.State == Dead)
		// An overloaded node becomes suspect again and again, which must not cause a join each time.
		recent := now.Sub(e.contacted) < g.interval && (e.State == Suspect || e.contacted.After(e.changed))
		if missing && !recent && rand.IntN(g.table.liveCount()+1) < reconnectPings && !g.addrReused(e) {
			if targets = append(targets, e.Node); len(targets) == reconnectPings {
				break // the order of the map varies, so every member gets its turn
			}
		}
	}
	return targets
}

// addrReused reports whether a known node has taken over the address of a missing one. The caller must hold
// g.mu.
func (g *Gossip) addrReused(missing *entry) bool {
	sameAddr := func(n Node) bool { return n.GossipAddr == missing.GossipAddr }
	for _, e := range g.table.nodes {
		if e.State == Alive && sameAddr(e.Node) {
			return true
		}
	}
	return sameAddr(g.self) || slices.ContainsFunc(missing.waiting, sameAddr)
}

// reconnect joins the address of a missing member if any node responds there.
func (g *Gossip) reconnect(n *Node) {
	if !g.pingAddr(n.GossipAddr, "") || n.State == Suspect && g.pingTwice(n) {
		return // still unreachable, or it was only slow
	}
	g.mu.Lock()
	if e, ok := g.table.nodes[n.ID]; ok {
		e.contacted = time.Now()
	}
	g.mu.Unlock()
	g.invite(*n)
	// From the first exchange, each side learns that it was declared dead, and refutes that. The second one
	// delivers the refutations, which gossip would not send to a dead node.
	for range 2 {
		if _, err := g.list.Load().Join([]string{n.GossipAddr}); err != nil {
			g.log.Trace("could not reconnect to a missing member", "name", n.Name, "addr", n.GossipAddr, "error", err)
			return
		}
	}
}
