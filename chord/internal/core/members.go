package core

import (
	"slices"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/listing"
	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/gossip"
)

// Alive reports whether a member is this node or is alive.
func (c *Core) Alive(id ring.ID) bool { return id == c.ID || c.Peers.Alive(id.Node()) }

// Answers reports whether a node answers gossip's pings or, as when UDP is blocked, only the mesh.
func (c *Core) Answers(g *gossip.Node) bool {
	return g.State == gossip.Alive || g.State == gossip.Suspect && c.Peers.Alive(g.ID.Node())
}

// DownMembers returns the sorted names of the members that this node believes to be down.
func (c *Core) DownMembers(side *ring.Side) (names []string) {
	for _, m := range side.Members {
		if m.ID != c.ID && !c.Peers.Alive(m.ID.Node()) {
			names = append(names, m.Name)
		}
	}
	slices.Sort(names)
	return names
}

// OwnerRank returns this node's position among the owners of a key that appear to be up, or -1 if it is not
// an owner.
func (c *Core) OwnerRank(st *RingState, key string) int {
	g := st.Placement.Group(key)
	before := 0
	for _, o := range g.Owners() {
		if o == c.ID.Node() {
			return before
		}
		if c.Peers.Usable(o) {
			before++
		}
	}
	return -1
}

// QuorumReachable reports whether a quorum of a key's owners appears to be up.
func (c *Core) QuorumReachable(st *RingState, key string) bool {
	g := st.Placement.Group(key)
	var up uint16
	for i, o := range g.Owners() {
		if o == c.ID.Node() || c.Peers.Usable(o) {
			up |= 1 << i
		}
	}
	return g.Quorum(up)
}

// RingReachable reports whether a quorum of every key's owners appears to be up.
func (c *Core) RingReachable(st *RingState) bool {
	isUp := func(m ring.Node) bool { return m == c.ID.Node() || c.Peers.Usable(m) }
	return listing.Covering(st.Placement.Configuration())(isUp)
}

// ShortOfRoom reports whether a quorum of a key's owners needs one whose disk is full.
func (c *Core) ShortOfRoom(st *RingState, key string) bool {
	if len(*c.Peers.full.Load()) == 0 && !c.measuredFull() {
		return false
	}
	g := st.Placement.Group(key)
	var full, withRoom uint16
	for i, o := range g.Owners() {
		if c.Peers.Full(o) {
			full |= 1 << i
		} else if !c.Peers.Avoided(o) {
			withRoom |= 1 << i
		}
	}
	return full != 0 && !g.Quorum(withRoom)
}

// NameOf returns a member's name. It describes any other node as a client.
func (c *Core) NameOf(node ring.Node) string {
	if st := c.State(); st != nil {
		for _, m := range st.Placement.Configuration().All() {
			if m.ID.Node() == node {
				return m.Name
			}
		}
	}
	for _, g := range c.Gossip.Members() { // this node may not be in the ring yet
		if g.ID.Node() == node && g.Role == gossip.RoleMember {
			return g.Name
		}
	}
	return "client " + node.String()
}
