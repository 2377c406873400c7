package register

import (
	"slices"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// ownerSelector holds what a shard believes about the members, and selects owners by it: which one should propose,
// which to ask first, and which to wait for. zone.go, distance.go and space.go have its methods for those subjects.
//
// Safety does not depend on it. Every belief may be wrong or outdated, because only replies count toward a quorum. A
// wrong one costs time, or fails an operation that could have succeeded.
//
// Invariants:
//
//   - A node without an entry in peers is reachable and not avoided. Only setReachable changes whether a node is
//     reachable. A timeout only makes it avoided, until its next reply and for at most Config.Avoid.
//   - The predicates are nested: a usable node is readable, a readable one is responsive, and a responsive one is
//     reachable.
//   - At most one zone is silent, and it is not the zone that this member had when the suspicion began.
//   - The primary does not depend on distances or nearby, which differ from node to node. Nodes that believe the same
//     about the owners therefore select the same one, if any is usable.
type ownerSelector struct {
	// cfg, now and placement point into the shard. The selector changes none of them, apart from the placement's cache.
	cfg       *Config
	now       *Now
	placement *placement

	peers     map[ring.Node]peer
	silent    silentZone
	slow      []ring.Node // see Shard.SetSlow
	nearby    []ring.Node // see Shard.SetNearby
	distances Distances   // see Shard.SetDistances
	disks     Disks       // see Shard.SetDisks
}

// peer records why a node should not be asked first.
type peer struct {
	unreachable bool
	avoid       time.Duration // the node is avoided until this time
}

// setReachable records the verdict of the transport and the failure detector. The node is no longer avoided.
func (sel *ownerSelector) setReachable(node ring.Node, up bool) {
	if up {
		delete(sel.peers, node)
	} else {
		sel.peers[node] = peer{unreachable: true}
	}
}

// avoid stops choosing an unresponsive node for Config.Avoid, and suspects its zone.
func (sel *ownerSelector) avoid(node ring.Node) {
	p := sel.peers[node]
	p.avoid = sel.now.Mono + sel.cfg.Avoid
	sel.peers[node] = p
	sel.suspectZoneOf(node)
}

// observeReply stops avoiding a node that has answered, and suspecting its zone.
func (sel *ownerSelector) observeReply(from ring.Node) {
	if p := sel.peers[from]; p.avoid > 0 {
		p.avoid = 0
		sel.peers[from] = p
	}
	if sel.inSilentZone(from) {
		sel.silent = silentZone{}
	}
}

func (sel *ownerSelector) isReachable(node ring.Node) bool { return !sel.peers[node].unreachable }

func (sel *ownerSelector) isSlow(node ring.Node) bool { return slices.Contains(sel.slow, node) }

// responsive reports whether a node is reachable and not avoided. The others take a member with a full disk for
// unreachable, so it judges itself alike.
func (sel *ownerSelector) responsive(node ring.Node) bool {
	if node == sel.cfg.Self && sel.disks.Full {
		return false
	}
	p := sel.peers[node]
	return !p.unreachable && p.avoid <= sel.now.Mono
}

// usable reports whether a node is responsive and not slow. Such nodes are asked first.
func (sel *ownerSelector) usable(node ring.Node) bool {
	return sel.responsive(node) && !sel.isSlow(node)
}

// reachable returns the set of owners that are believed to be reachable.
func (sel *ownerSelector) reachable(g *ring.Group) (up uint16) {
	for i, o := range g.Owners() {
		if sel.isReachable(o) {
			up |= 1 << i
		}
	}
	return up
}

// slowOwners returns the set of owners that are much slower than the majority.
func (sel *ownerSelector) slowOwners(g *ring.Group) (set uint16) {
	for i, o := range g.Owners() {
		if sel.isSlow(o) {
			set |= 1 << i
		}
	}
	return set
}

// quorumUsable reports whether a quorum of owners is believed to be reachable. If not, a round begins with
// a Prepare, which leaves nothing indeterminate if it fails.
func (sel *ownerSelector) quorumUsable(g *ring.Group) bool { return g.Quorum(sel.reachable(g)) }

// primary returns the first usable owner, or this node if there is none.
func (sel *ownerSelector) primary(g *ring.Group) ring.Node { return sel.primaryExcept(g, nil) }

// primaryExcept is like primary, but passes over some owners. An owner knows before the others that it is slow or
// full, and until they do, it would hand back every change that they send it.
func (sel *ownerSelector) primaryExcept(g *ring.Group, except []ring.Node) ring.Node {
	eligible := func(owner ring.Node) bool { return sel.usable(owner) && !slices.Contains(except, owner) }
	for _, owner := range g.Owners() {
		if eligible(owner) && !sel.inSilentZone(owner) {
			return owner
		}
	}
	for _, owner := range g.Owners() {
		if eligible(owner) {
			return owner
		}
	}
	return sel.cfg.Self
}
