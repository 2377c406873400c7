package gossip

import (
	"math"
	"sync"
	"time"

	"github.com/chord-plugin/chord-plugin/internal/base/tick"
)

const (
	// maxPings bounds the nodes pinged in one round. idlePings is the bound while idle.
	maxPings, idlePings = 8, 2
	// basePings is the number of pings in a round when all nodes were heard from recently, so that a large
	// ring costs no more than a ring of five. The mesh hears from each peer every five seconds.
	basePings    = 4
	recentWindow = 6 * time.Second
	// idleInterval is the minimum time between two checks while idle, and every idleRounds-th check sends
	// pings.
	idleInterval = time.Second
	idleRounds   = 5
)

// probeLoop pings the other nodes and marks a node Suspect if it misses two pings.
//
// memberlist has its own suspect state, shared among all nodes, but does not expose it: Node.State is
// filled in only for NotifyMerge. The state here is local to each node, which suits its purpose of choosing
// the nodes to send requests to first. A round lasts one probe interval and covers up to maxPings nodes,
// longest silent first. memberlist's own probing runs alongside and decides which nodes are dead.
//
// A node that is unreachable over UDP stays suspect even if TCP would reach it.
//
// While no operation is waiting for other nodes, rounds are infrequent and small. A returning node always
// counts as busy, because it waits for every node that it considers alive.
func (g *Gossip) probeLoop() {
	var schedule probeSchedule
	t := time.NewTimer(g.profile.list.ProbeInterval)
	defer t.Stop()
	for {
		select {
		case <-t.C:
		case <-g.ctx.Done():
			return
		}
		var due []Node
		g.mu.Lock()
		pings, next := schedule.next(g.busy == nil || g.busy() || g.self.Returning || g.table.hasSuspects(), g.profile.list.ProbeInterval)
		if pings > 0 {
			due = g.table.nextToPing(pings, time.Now(), g.silence)
		}
		g.reviewSpared(time.Now())
		g.table.trim(time.Now())
		for _, n := range g.reconnectTargets(time.Now()) {
			g.wg.Go(func() { g.reconnect(&n) })
		}
		g.mu.Unlock()
		var wg sync.WaitGroup
		for _, n := range due {
			wg.Go(func() { g.probe(&n) })
		}
		wg.Go(func() {
			// The error is reported on Conflict, and Join also returns it.
			_ = g.probeRivals(math.MaxInt)
		})
		wg.Wait()
		t.Reset(tick.Until(next))
	}
}

// probeSchedule decides when probeLoop wakes up and when it pings.
type probeSchedule struct {
	idleChecks int // checks since the node was last busy
}

// next returns how many nodes to ping now, and the delay until the next check.
func (p *probeSchedule) next(busy bool, interval time.Duration) (pings int, next time.Duration) {
	if busy {
		p.idleChecks = 0
		return maxPings, interval
	}
	if p.idleChecks++; p.idleChecks%idleRounds == 0 {
		pings = idlePings
	}
	return pings, max(interval, idleInterval)
}

// pingTwice pings a node and retries once, because a single packet may be lost.
func (g *Gossip) pingTwice(n *Node) bool {
	for range 2 {
		if g.ping(n) {
			return true
		}
	}
	return false
}

// probe pings a node, with one retry, and records and returns the result.
func (g *Gossip) probe(n *Node) bool {
	acked := g.pingTwice(n)
	if g.ctx.Err() == nil { // during shutdown, a failure is not the node's fault
		g.recordPing(n, acked)
	}
	return acked
}

// OtherIncarnation returns the admitted incarnation of n's ID, if it differs from n, has a different address, and
// responds to a ping now.
func (g *Gossip) OtherIncarnation(n *Node) (Node, bool) {
	g.mu.Lock()
	e, ok := g.table.nodes[n.ID]
	ok = ok && e.State == Alive && !e.Returning && !e.sameIncarnation(n) && e.GossipAddr != n.GossipAddr
	var other Node
	if ok {
		other = e.Node
	}
	g.mu.Unlock()
	return other, ok && g.probe(&other)
}

// recordPing records the result of a ping sent by this package or by memberlist.
func (g *Gossip) recordPing(n *Node, acked bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.table.recordPing(n, acked, time.Now()) {
		g.notify(n.ID)
	}
}
