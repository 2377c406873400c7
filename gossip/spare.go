package gossip

import "time"

// Without UDP, memberlist keeps a node alive only through its pings over TCP. If one of those is late, the node's
// refutation does not arrive in time, and memberlist declares it dead. A node that is still heard on another channel
// (see Config.Silence) is spared: it stays suspect, and rejoinLoop contacts it until memberlist takes it back.

// sparedSilence is how long a spared node may be silent. A node asks its suspects more often than that.
const sparedSilence = 3 * time.Second

// heardElsewhere reports whether a node has recently been heard on the other channel, and since it became suspect. If
// another incarnation is waiting, that may be the one that was heard. The caller must hold g.mu.
func (g *Gossip) heardElsewhere(e *entry, now time.Time) bool {
	if g.silence == nil || e.State != Suspect || e.leaving || len(e.waiting) > 0 {
		return false
	}
	silence, known := g.silence(e.ID.Node())
	return known && silence < min(sparedSilence, now.Sub(e.changed))
}

// spare reports whether a node that memberlist has declared dead stays suspect. The caller must hold g.mu.
func (g *Gossip) spare(n *Node, now time.Time) bool {
	e, ok := g.table.nodes[n.ID]
	if !ok || !e.sameIncarnation(n) || e.hasMovedFrom(n) {
		return false
	}
	e.spared = g.heardElsewhere(e, now)
	return e.spared
}

// reviewSpared marks the spared nodes as dead that have fallen silent, because memberlist will not report them again.
// The caller must hold g.mu.
func (g *Gossip) reviewSpared(now time.Time) {
	for _, e := range g.table.nodes {
		if !e.spared || e.State != Suspect || g.heardElsewhere(e, now) {
			continue
		}
		e.spared = false
		dead := e.Node
		g.table.markDead(&dead, now)
		g.notify(dead.ID)
	}
}
