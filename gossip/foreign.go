package gossip

import (
	"context"
	"maps"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/ring"
)

const (
	// maxForeignRings bounds the number of other rings that are remembered.
	maxForeignRings = 8
	// foreignTTL is how long a ring is remembered after it was last seen.
	foreignTTL = 5 * time.Minute
)

// ForeignNode is a node of another ring.
type ForeignNode struct {
	Node
	// Seed means that the node was found at one of this node's seeds.
	Seed     bool
	lastSeen time.Time
}

// addForeign records a node of another ring. The caller must hold g.mu.
func (g *Gossip) addForeign(n *Node) {
	now := time.Now()
	for id, s := range g.foreign {
		if now.Sub(s.lastSeen) > foreignTTL {
			delete(g.foreign, id)
		}
	}
	before, known := g.foreign[n.RingID]
	if !known && len(g.foreign) >= maxForeignRings {
		return
	}
	s := ForeignNode{Node: *n, lastSeen: now}
	for _, addr := range g.seedAddrs {
		s.Seed = s.Seed || addr == n.GossipAddr
	}
	if before.Seed && !s.Seed { // a seed is the more useful example
		before.lastSeen = now
		s = before
	}
	g.foreign[n.RingID] = s
}

// ForeignNodes returns one node of each other ring that was recently seen, whichever side made contact.
func (g *Gossip) ForeignNodes() []ForeignNode {
	g.mu.Lock()
	defer g.mu.Unlock()
	maps.DeleteFunc(g.foreign, func(_ ring.RingID, s ForeignNode) bool { return g.hasJoined(s.Node) })
	var all []ForeignNode
	for _, s := range g.foreign {
		if time.Since(s.lastSeen) <= foreignTTL && s.RingID != g.self.RingID {
			all = append(all, s)
		}
	}
	slices.SortFunc(all, func(a, b ForeignNode) int { return ring.ID.Compare(a.ID, b.ID) })
	return all
}

// hasJoined reports whether a node of another ring has since become a live one of this ring. Any other node of its former
// ring is recorded again at its next contact. The caller must hold g.mu.
func (g *Gossip) hasJoined(former Node) bool {
	for _, e := range g.table.nodes {
		if e.GossipAddr == former.GossipAddr && e.State == Alive && e.RingID == g.self.RingID && e.RingID != "" {
			return true
		}
	}
	return false
}

// resolveSeeds resolves the host names of the seeds. A name for several nodes resolves to another node than this
// one, which would otherwise seem to have no seeds.
func (g *Gossip) resolveSeeds(lookup lookupFunc) {
	g.mu.Lock()
	own := g.advertise.ip
	g.mu.Unlock()
	var lookups sync.WaitGroup // A hung name server would otherwise delay the round by one timeout per seed.
	defer lookups.Wait()
	for _, seed := range g.seeds {
		lookups.Go(func() {
			var nodes []net.IP
			preferOthers := func(_ context.Context, host string) ([]net.IP, error) {
				ips, err := lookup(g.ctx, host) // Close must not wait for DNS.
				nodes = slices.DeleteFunc(slices.Clone(ips), func(ip net.IP) bool { return (ip.To4() == nil) != (own.To4() == nil) })
				other := slices.IndexFunc(nodes, func(ip net.IP) bool { return !ip.Equal(own) })
				if other >= 0 && slices.ContainsFunc(ips, own.Equal) {
					ips = nodes[other : other+1]
				}
				return ips, err
			}
			addr, err := resolveWith(preferOthers, "seed", seed)
			g.mu.Lock()
			defer g.mu.Unlock()
			delete(g.seedNodes, seed)
			if err != nil {
				delete(g.seedAddrs, seed)
				return
			}
			g.seedAddrs[seed] = addr.String()
			for _, ip := range nodes {
				g.seedNodes[seed] = append(g.seedNodes[seed], hostPort{ip, addr.port}.String())
			}
		})
	}
}

// UnreachableSeeds returns the seeds at which no live node is known, excluding this node's own address.
// unknown lists those among them whose names do not resolve. Both are empty until the seeds have been
// contacted once.
func (g *Gossip) UnreachableSeeds() (silent, unknown []string) {
	select {
	case <-g.seedsTried:
	default:
		return nil, nil
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	have := map[string]bool{g.self.GossipAddr: true}
	for _, e := range g.table.nodes {
		if !e.State.gone() {
			have[e.GossipAddr] = true
		}
	}
	for _, seed := range g.seeds {
		addr, ok := g.seedAddrs[seed]
		if !ok {
			unknown = append(unknown, seed)
		}
		if !have[addr] {
			silent = append(silent, seed)
		}
	}
	return silent, unknown
}
