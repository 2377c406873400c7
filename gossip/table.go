package gossip

import (
	"slices"
	"strings"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// The limits of a table.
const (
	// MaxNodes bounds the number of live nodes. Additional nodes are refused.
	MaxNodes = 4096
	// MaxGone bounds the dead and left nodes that are remembered.
	MaxGone = 256
	// keepGone is how long they are remembered.
	keepGone = 24 * time.Hour
	// maxWaiting bounds the returning incarnations that are remembered behind a live one.
	maxWaiting = 4
)

// entry is the state of another node.
type entry struct {
	Node
	// leaving means that the node announced that it is leaving, so its death is not a failure.
	leaving bool
	// spared means that memberlist has declared the node dead, but this package has not; see spare.go.
	spared bool
	// changed is when State last changed, and pinged is when the node was last pinged.
	changed, pinged time.Time
	// contacted is when reconnect last joined the node's address.
	contacted time.Time
	// waiting holds the returning incarnations that yield to this one, most recently seen last. memberlist
	// reports each only once, so they are kept until this one dies.
	waiting []Node
}

// addWaiting records an incarnation that yields to the entry's, if it is returning.
func (e *entry) addWaiting(n Node) {
	if e.removeWaiting(&n); n.Returning {
		e.waiting = append(e.waiting[max(0, len(e.waiting)+1-maxWaiting):], n)
	}
}

// hasMovedFrom reports whether n is a previous address of the entry's incarnation, or of a waiting one.
func (e *entry) hasMovedFrom(n *Node) bool {
	return e.movedFrom(n) || slices.ContainsFunc(e.waiting, func(w Node) bool { return w.movedFrom(n) })
}

func (e *entry) removeWaiting(n *Node) {
	e.waiting = slices.DeleteFunc(e.waiting, func(w Node) bool { return w.sameIncarnation(n) })
}

// table holds the latest incarnation of every other node, by ID. Its update methods report whether there is
// a change to notify listeners of.
type table struct {
	nodes map[ring.ID]*entry
	gone  int
}

func newTable() *table { return &table{nodes: map[ring.ID]*entry{}} }

// liveCount returns the number of nodes that are not gone.
func (t *table) liveCount() int { return len(t.nodes) - t.gone }

// set records a node that has joined or updated its metadata.
func (t *table) set(n Node, now time.Time) bool {
	e, ok := t.nodes[n.ID]
	switch {
	case !ok:
		e = &entry{}
		t.nodes[n.ID] = e
	case e.hasMovedFrom(&n):
		return false
	case e.State.gone() && e.Boot > n.Boot && !e.Returning:
		return false // an earlier incarnation
	case e.State.gone():
		t.gone--
	case e.sameIncarnation(&n):
	case n.yieldsTo(&e.Node):
		e.addWaiting(n)
		return false // the current incarnation may still be alive
	default:
		e.addWaiting(e.Node)
	}
	e.removeWaiting(&n)
	n.State = Alive
	if e.sameIncarnation(&n) && e.State == Suspect && !n.movedFrom(&e.Node) {
		n.State = Suspect // a metadata update does not count as an ack
	}
	if e.State != n.State || !e.sameIncarnation(&n) {
		e.changed = now
	}
	if !e.sameIncarnation(&n) {
		e.leaving = false
	}
	e.Node, e.spared = n, false
	return true
}

// markDead records that memberlist has declared an incarnation dead. If a returning incarnation is waiting
// behind it, that one takes its place, and is suspect until it responds to a ping.
func (t *table) markDead(n *Node, now time.Time) bool {
	e, ok := t.nodes[n.ID]
	if !ok || e.hasMovedFrom(n) {
		return false
	}
	if e.removeWaiting(n); !e.sameIncarnation(n) || e.State.gone() {
		return false
	}
	e.State, e.changed = Dead, now
	if e.leaving {
		e.State = Left
	}
	t.gone++
	for _, next := range slices.Backward(e.waiting) {
		if t.set(next, now) {
			e.State = Suspect
			break
		}
	}
	return true
}

// returning returns the incarnations that are waiting behind a suspect one.
func (t *table) returning() (nodes []Node) {
	for _, e := range t.nodes {
		if e.State == Suspect && len(e.waiting) > 0 {
			nodes = append(nodes, e.waiting[len(e.waiting)-1])
		}
	}
	return nodes
}

// markLeaving records an incarnation's leave intent. isNew reports whether the intent was unknown until
// now.
func (t *table) markLeaving(id ring.ID, boot uint64) (isNew, changed bool) {
	e, ok := t.nodes[id]
	if !ok || e.Boot != boot || e.leaving {
		return false, false
	}
	e.leaving = true
	if e.State == Dead {
		e.State = Left
		return true, true
	}
	return true, false
}

// recordPing records whether an incarnation responded to a ping.
func (t *table) recordPing(n *Node, acked bool, now time.Time) bool {
	e, ok := t.nodes[n.ID]
	if !ok || !e.sameIncarnation(n) || e.movedFrom(n) || e.State.gone() {
		return false
	}
	s := Suspect
	if acked {
		s = Alive
	}
	if e.State == s {
		return false
	}
	e.State, e.changed = s, now
	return true
}

// remove forgets a node that has moved to another ring, and returns its last state.
func (t *table) remove(id ring.ID) (Node, bool) {
	e, ok := t.nodes[id]
	if !ok {
		return Node{}, false
	}
	if e.State.gone() {
		t.gone--
	}
	delete(t.nodes, id)
	e.State = Left
	return e.Node, true
}

// trim forgets nodes that have been gone for too long, and then any in excess of MaxGone. Clients go first,
// because they never return under the same ID, followed by the nodes that have been gone longest.
func (t *table) trim(now time.Time) {
	if t.gone == 0 {
		return
	}
	var gone []*entry
	for id, e := range t.nodes {
		if !e.State.gone() {
			continue
		}
		if now.Sub(e.changed) > keepGone {
			delete(t.nodes, id)
			t.gone--
			continue
		}
		gone = append(gone, e)
	}
	if len(gone) <= MaxGone {
		return
	}
	slices.SortFunc(gone, func(a, b *entry) int {
		if a.Role != b.Role {
			if a.Role == RoleClient {
				return -1
			}
			return 1
		}
		return a.changed.Compare(b.changed)
	})
	for _, e := range gone[:len(gone)-MaxGone] {
		delete(t.nodes, e.ID)
		t.gone--
	}
}

// findNameHolder returns another live node with n's name at a different address. A node at the same address
// must be gone, because two processes cannot bind the same port.
func (t *table) findNameHolder(n *Node) (Node, bool) {
	for _, e := range t.nodes {
		if e.Name == n.Name && e.ID != n.ID && e.State == Alive && e.GossipAddr != n.GossipAddr {
			return e.Node, true
		}
	}
	return Node{}, false
}

// nextToPing returns up to limit live nodes and marks them as pinged. It prefers those that have gone
// longest without being pinged or heard from; see Config.Silence. Recently heard nodes are included only to
// make up basePings, toward which suspects do not count. Without UDP, they would otherwise take every turn.
func (t *table) nextToPing(limit int, now time.Time, silence func(ring.Node) (time.Duration, bool)) []Node {
	type turn struct {
		*entry
		since time.Time
		heard bool
	}
	var all []turn
	for _, e := range t.nodes {
		if e.State.gone() {
			continue
		}
		next := turn{entry: e, since: e.pinged}
		if silence != nil && e.State != Suspect { // only a ping clears a suspect
			if long, known := silence(e.ID.Node()); known {
				if next.heard = long < recentWindow; long < now.Sub(e.pinged) {
					next.since = now.Add(-long)
				}
			}
		}
		all = append(all, next)
	}
	slices.SortFunc(all, func(a, b turn) int { return a.since.Compare(b.since) })
	var nodes []Node
	suspects := 0
	for _, next := range all {
		if len(nodes) == limit || len(nodes)-suspects >= basePings && next.heard {
			continue
		}
		next.pinged, nodes = now, append(nodes, next.Node)
		if next.State == Suspect {
			suspects++
		}
	}
	return nodes
}

// hasSuspects reports whether any node is Suspect.
func (t *table) hasSuspects() bool {
	for _, e := range t.nodes {
		if e.State == Suspect {
			return true
		}
	}
	return false
}

// list returns all nodes plus the ones given, sorted by name and then by ID.
func (t *table) list(more ...*Node) []Node {
	order := append(make([]*Node, 0, len(t.nodes)+len(more)), more...) // sort pointers, because a Node is large
	for _, e := range t.nodes {
		order = append(order, &e.Node)
	}
	slices.SortFunc(order, func(a, b *Node) int {
		if c := strings.Compare(a.Name, b.Name); c != 0 {
			return c
		}
		return a.ID.Compare(b.ID)
	})
	nodes := make([]Node, len(order))
	for i, n := range order {
		nodes[i] = *n
	}
	return nodes
}
