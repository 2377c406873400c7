package bootstrap

import (
	"context"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"

	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/gossip"
)

// Only gossip says that a member keeps its data in memory, and it does not mention dead members to a newcomer. Nodes
// therefore tell each other what they know about such members.

// askedPeers is how many nodes are asked at a time.
const askedPeers = 3

// A MemoryMember is a member that keeps its data in memory.
type MemoryMember struct {
	ID ring.ID
	// GossipAddr and Started are those of gossip.Node.
	GossipAddr string
	Started    uint64
	// Ended means that its process is known to have ended. That it does not answer is not enough.
	Ended bool
}

// MissingReply is what a node knows about the members of its ring that may never return.
type MissingReply struct {
	Members []MemoryMember
	// GaveUp means that the node has given up the ring as lost.
	GaveUp bool
}

// memoryMembers holds the members of the node's configuration that are known to be in memory.
type memoryMembers struct {
	mu    sync.Mutex
	known map[ring.ID]MemoryMember
}

// update adds what other nodes have reported, and what gossip shows in nodes. It returns all that is known about conf.
func (k *memoryMembers) update(conf *ring.Configuration, reported []MemoryMember, nodes []gossip.Node) map[ring.ID]MemoryMember {
	k.mu.Lock()
	defer k.mu.Unlock()
	all := slices.Concat(slices.Collect(maps.Values(k.known)), reported)
	for _, g := range nodes {
		if g.Memory {
			all = append(all, MemoryMember{ID: g.ID, GossipAddr: g.GossipAddr, Started: g.Started, Ended: g.State == gossip.Left})
		}
	}
	k.known = map[ring.ID]MemoryMember{}
	for _, m := range all {
		_, member := conf.Member(m.ID)
		if member {
			m.Ended = m.Ended || k.known[m.ID].Ended || slices.ContainsFunc(nodes, m.isSucceededBy)
			k.known[m.ID] = m
		}
	}
	return k.known
}

// isSucceededBy reports whether a later node has run at the member's address. Two processes cannot bind the same port.
func (m MemoryMember) isSucceededBy(g gossip.Node) bool {
	return g.GossipAddr == m.GossipAddr && g.ID != m.ID && g.Started > m.Started
}

// MemoryMembers returns the members of conf that are known to be in memory. The caller must not modify the result.
func (b *Bootstrapper) MemoryMembers(conf *ring.Configuration) map[ring.ID]MemoryMember {
	return b.inMemory.update(conf, nil, b.core.Gossip.Members())
}

func (b *Bootstrapper) onMissing() *MissingReply {
	reply := &MissingReply{GaveUp: b.gaveUp.Load()}
	conf := b.knownConfiguration()
	if conf != nil {
		reply.Members = slices.Collect(maps.Values(b.MemoryMembers(conf)))
	}
	return reply
}

// knownConfiguration returns the node's configuration, even if that is only stored so far, or nil.
func (b *Bootstrapper) knownConfiguration() *ring.Configuration {
	st := b.core.State()
	if st == nil {
		return b.self.Configuration
	}
	return st.Placement.Configuration()
}

// askMissing asks nodes about the members of conf, which may be nil. It reports whether one of them has given up the ring.
func (b *Bootstrapper) askMissing(conf *ring.Configuration, nodes ...gossip.Node) (gaveUp bool) {
	var asked []ring.Node
	for _, g := range nodes {
		if !strings.HasPrefix(g.Version, "0.7.") { // That release does not know the call.
			asked = append(asked, g.ID.Node())
		}
	}
	replies := core.CallEach(b.core.Context(), asked, core.MemberTimeout, func(ctx context.Context, node ring.Node) (reply MissingReply, err error) {
		err = b.core.Mesh.Call(ctx, node, core.CallMissing, struct{}{}, &reply)
		return reply, err
	})
	for _, reply := range replies {
		gaveUp = gaveUp || reply.GaveUp
		if conf != nil {
			b.inMemory.update(conf, reply.Members, nil)
		}
	}
	return gaveUp
}

// somePeers returns a random few of the connected nodes of this node's ring.
func (b *Bootstrapper) somePeers() []gossip.Node {
	self := b.core.Gossip.Self()
	peers := slices.DeleteFunc(b.core.Gossip.Members(), func(g gossip.Node) bool {
		return g.ID == self.ID || g.RingID != self.RingID || !b.core.Mesh.Connected(g.ID.Node())
	})
	rand.Shuffle(len(peers), func(i, j int) { peers[i], peers[j] = peers[j], peers[i] })
	return peers[:min(len(peers), askedPeers)]
}

// askAboutStrangers asks the node from which conf came about its members, unless gossip lists all of them in nodes.
func (b *Bootstrapper) askAboutStrangers(conf *ring.Configuration, from gossip.Node, nodes []gossip.Node) {
	stranger := func(m ring.Member) bool {
		return !slices.ContainsFunc(nodes, func(g gossip.Node) bool { return g.ID == m.ID })
	}
	if slices.ContainsFunc(conf.All(), stranger) {
		b.askMissing(conf, from)
	}
}
