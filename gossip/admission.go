package gossip

import (
	"errors"
	"fmt"
	"net"
	"time"

	metrics "github.com/armon/go-metrics"
	"github.com/hashicorp/memberlist"

	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// delegate implements memberlist's callbacks. Most of them run under memberlist's lock, so they may acquire
// Gossip.mu but must not call memberlist.
//
// Admission is checked in two places. NotifyMerge sees the other side's whole node list during a join, and
// fails the join with a reason. NotifyAlive sees every node that any message mentions, at any time. It is
// the check that keeps rings apart, because a node that it refuses is never gossiped further.
//
// A node without a ring adopts the ring of the first node that it admits (see discovery.go; unless SetRing
// later sets another). A node therefore cannot bridge two rings: it announces the ring that it has adopted,
// and the other ring then refuses it.
type delegate struct{ g *Gossip }

// ErrRefused is wrapped by the error from Join when admission fails because the other side belongs to
// another ring or is not a chord-plugin node.
var ErrRefused = errors.New("gossip refused")

// decodePeer converts memberlist's record of a node to a Node.
func decodePeer(p *memberlist.Node) (Node, error) {
	n, err := decodeMeta(p.Meta)
	if err != nil {
		return n, err
	}
	if len(p.Addr) != net.IPv4len && len(p.Addr) != net.IPv6len {
		return n, fmt.Errorf("invalid IP address of %d bytes", len(p.Addr))
	}
	n.GossipAddr = p.Address()
	n.moves = movesOf(p.Name)
	if n.listName() != p.Name {
		return n, fmt.Errorf("node name %.80q does not match its metadata, which gives %q", p.Name, n.listName())
	}
	return n, nil
}

// NotifyAlive implements memberlist.AliveDelegate. Returning an error keeps the node out.
func (h delegate) NotifyAlive(p *memberlist.Node) error {
	g := h.g
	if g.isOwnName(p.Name) {
		return nil // this node; a copy of it elsewhere goes to NotifyConflict
	}
	n, err := decodePeer(p)
	if err != nil {
		return g.refuseInvalid(p, err)
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.ringsDiffer(&n) {
		g.dropNode(n)
		return g.refuseOtherRing(&n)
	}
	if g.transport.isBlocked(p.Name) && (n.RingID == "" || n.RingID != g.self.RingID) {
		// memberlist still holds and gossips the node's metadata from before it changed rings.
		return fmt.Errorf("%w: %s has moved to another ring", ErrRefused, p.Name)
	}
	if err := g.checkDiscovery(&n); err != nil {
		return err
	}
	if err := g.checkConflict(&n); err != nil {
		return err
	}
	if _, known := g.table.nodes[n.ID]; !known && g.table.liveCount() >= MaxNodes {
		if g.limits.allow("full", time.Now()) {
			g.log.Error("refused a node: node limit reached", "limit", MaxNodes, "name", n.Name, "addr", n.GossipAddr)
		}
		return fmt.Errorf("%w: more than %d nodes", ErrRefused, MaxNodes)
	}
	g.adoptRing(&n)
	g.transport.unblock(n.GossipAddr)
	return nil
}

// NotifyMerge implements memberlist.MergeDelegate. Returning an error aborts the join.
func (h delegate) NotifyMerge(peers []*memberlist.Node) error {
	g := h.g
	g.mu.Lock()
	defer g.mu.Unlock()
	if err := g.checkJoin(peers); err != nil {
		return err
	}
	var ours, theirs *Node
	for _, p := range peers {
		if p.Name == g.listName || p.State == memberlist.StateDead || p.State == memberlist.StateLeft {
			continue
		}
		n, err := decodePeer(p)
		if err != nil {
			if len(peers) == 1 {
				return g.refuseInvalid(p, err)
			}
			continue // NotifyAlive will refuse this node
		}
		if g.ringsDiffer(&n) { // name conflicts with another ring do not matter
			theirs = &n
			g.addForeign(&n)
			g.dropNode(n)
			continue
		}
		if g.checkDiscovery(&n) != nil {
			continue // NotifyAlive will refuse this node
		}
		if err := g.checkConflict(&n); err != nil {
			if conflict := (*ConflictError)(nil); errors.As(err, &conflict) && p.State == memberlist.StateAlive {
				return err // no node will admit this one
			}
			continue // NotifyAlive will refuse this node
		}
		switch {
		case n.RingID != "" && g.self.RingID == "" && ours != nil && ours.RingID != n.RingID:
			err := fmt.Errorf("%w: the peer lists nodes of two rings, %s (%s) and %s (%s)", ErrRefused, ours.RingID, ours.GossipAddr, n.RingID, n.GossipAddr)
			if g.limits.allow("two rings", time.Now()) {
				g.log.Warn("refused a join", "error", err)
			}
			return err
		case n.RingID != "":
			ours = &n
		}
	}
	// A node that has just changed rings may still list nodes of its previous ring.
	if theirs != nil && ours == nil {
		return g.refuseOtherRing(theirs)
	}
	return nil
}

// checkJoin returns an error if the peers include a ring that this node must not join, or are all refused. It
// precedes the search for conflicts, because the names in other rings do not matter. The caller must hold g.mu.
func (g *Gossip) checkJoin(peers []*memberlist.Node) error {
	var ringErr, nodeErr error
	admitted := false
	for _, p := range peers {
		n, err := decodePeer(p)
		if err != nil || p.Name == g.listName || p.State == memberlist.StateDead || p.State == memberlist.StateLeft {
			continue
		}
		switch err := g.checkDiscovery(&n); {
		case err == nil:
			admitted = true
		case n.RingID != "":
			ringErr = err
		default:
			nodeErr = err
		}
	}
	if ringErr != nil || admitted {
		return ringErr
	}
	return nodeErr
}

// ringsDiffer reports whether n and this node belong to different rings. The caller must hold g.mu.
func (g *Gossip) ringsDiffer(n *Node) bool {
	return g.self.RingID != "" && n.RingID != "" && g.self.RingID != n.RingID
}

// refuseOtherRing returns the error for a node of another ring, and logs it at most once a minute per ring.
// The caller must hold g.mu.
func (g *Gossip) refuseOtherRing(n *Node) error {
	g.addForeign(n)
	metrics.IncrCounterWithLabels([]string{"gossip", "refused", "ring"}, 1, g.labels)
	if g.limits.allow("ring "+string(n.RingID), time.Now()) {
		g.log.Warn("refused a node of another ring; rings never merge, so check the seeds of both",
			"ring", g.self.RingID, "addr", g.self.GossipAddr, "name", g.self.Name,
			"other_ring", n.RingID, "other_addr", n.GossipAddr, "other_name", n.Name)
	}
	return fmt.Errorf("%w: this node, %s at %s, belongs to ring %s; %s at %s belongs to ring %s",
		ErrRefused, g.self.Name, g.self.GossipAddr, g.self.RingID, n.Name, n.GossipAddr, n.RingID)
}

// refuseInvalid returns the error for a node with unreadable metadata, and logs it at most once a minute
// per address.
func (g *Gossip) refuseInvalid(p *memberlist.Node, err error) error {
	metrics.IncrCounterWithLabels([]string{"gossip", "refused", "meta"}, 1, g.labels)
	if g.limits.allow("meta "+p.Address(), time.Now()) {
		g.log.Warn("refused a node with unreadable metadata: not a chord-plugin node, or an incompatible version", "addr", p.Address(), "error", err)
	}
	return fmt.Errorf("%w: node at %s: %w", ErrRefused, p.Address(), err)
}

// adoptRing adopts n's ring if this node has none. The caller must hold g.mu.
func (g *Gossip) adoptRing(n *Node) {
	if g.self.RingID != "" || n.RingID == "" {
		return
	}
	g.log.Info("discovered a ring", "ring", n.RingID, "from", n.Name, "addr", n.GossipAddr)
	g.setRingLocked(n.RingID, 0)
}

// setRingLocked sets this node's ring. announceLoop then notifies the other nodes. The caller must hold
// g.mu.
func (g *Gossip) setRingLocked(id ring.RingID, epoch uint64) {
	g.ringChanged = g.ringChanged || g.self.RingID != id
	g.self.RingID, g.self.Epoch = id, epoch
	g.announce()
	if _, refused := g.discovery.refusals[id]; refused {
		g.wakeRejoin()
	}
}

// announceRingChange notifies every node directly if this node's ring has changed, and then drops the nodes
// of other rings. Gossip alone is not enough, because nodes that refuse this node do not relay its updates
// to each other.
func (g *Gossip) announceRingChange() {
	g.mu.Lock()
	moved := g.ringChanged
	g.ringChanged = false
	nodes := g.table.list()
	msg, err := encodeNotice(&g.self)
	g.mu.Unlock()
	if !moved || err != nil {
		return // SetRing and adoptRing only set valid values
	}
	g.sendAll(nodes, msg)
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, e := range g.table.nodes {
		if g.ringsDiffer(&e.Node) {
			g.dropNode(e.Node)
		}
	}
}

// handleNotice drops a node that reports that it now belongs to another ring, or handles an invitation.
func (g *Gossip) handleNotice(n Node) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.handleInvitation(&n)
	if e, ok := g.table.nodes[n.ID]; ok && e.sameIncarnation(&n) && g.ringsDiffer(&n) {
		n.GossipAddr = e.GossipAddr
		_ = g.refuseOtherRing(&n) // called only to log
		g.dropNode(n)
	}
}

// AckPayload implements memberlist.PingDelegate. Every ack to a memberlist probe carries the node's current
// ring ID. A node that has changed rings is therefore detected within one probe round, even by nodes that
// it does not know.
func (h delegate) AckPayload() []byte {
	h.g.mu.Lock()
	defer h.g.mu.Unlock()
	return []byte(h.g.self.RingID)
}

// NotifyPingComplete implements memberlist.PingDelegate.
func (h delegate) NotifyPingComplete(p *memberlist.Node, rtt time.Duration, payload []byte) {
	n, err := decodePeer(p)
	if err != nil {
		return // NotifyAlive has refused and logged it
	}
	h.g.transport.distances.record(n.GossipAddr, rtt)
	h.g.recordPing(&n, true)
	if id := ring.RingID(payload); isRingID(id) {
		n.RingID = id
		h.g.handleNotice(n)
	}
}

// sendAll sends msg once to each live node, on a best-effort basis.
func (g *Gossip) sendAll(nodes []Node, msg []byte) {
	for _, n := range nodes {
		if !n.State.gone() && g.ctx.Err() == nil {
			_ = g.list.Load().SendToAddress(memberlist.Address{Addr: n.GossipAddr, Name: n.listName()}, msg)
		}
	}
}

// dropNode forgets a node that is no longer in the same ring, and stops sending to it until it has
// forgotten this node too. The caller must hold g.mu.
func (g *Gossip) dropNode(n Node) {
	e, ok := g.table.nodes[n.ID]
	if !ok || !e.sameIncarnation(&n) {
		return // it was never admitted
	}
	g.transport.block(e.listName(), e.GossipAddr, time.Now().Add(g.profile.blockFor))
	if left, ok := g.table.remove(n.ID); ok {
		g.liveCount.Store(int64(g.table.liveCount()))
		g.events.add(left)
	}
}

// updateNode records the metadata of a node that NotifyAlive has admitted.
func (g *Gossip) updateNode(p *memberlist.Node) {
	n, err := decodePeer(p)
	if err != nil {
		return // NotifyAlive has refused and logged it
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if n.ID == g.self.ID || g.ringsDiffer(&n) {
		return
	}
	g.warnLoopback(n.GossipAddr)
	if g.table.set(n, time.Now()) {
		g.notify(n.ID)
	}
}

// markDead records the death of a node, unless it is spared.
func (g *Gossip) markDead(n *Node) {
	g.mu.Lock()
	defer g.mu.Unlock()
	now := time.Now()
	if g.spare(n, now) {
		return
	}
	if g.table.markDead(n, now) {
		g.notify(n.ID)
		g.table.trim(now)
	}
}

// isOwnName reports whether name is this node's current name in memberlist.
func (g *Gossip) isOwnName(name string) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return name == g.listName
}

// notify queues an event for a node and updates the count of live nodes. The caller must hold g.mu.
func (g *Gossip) notify(id ring.ID) {
	g.liveCount.Store(int64(g.table.liveCount()))
	if e, ok := g.table.nodes[id]; ok {
		g.events.add(e.Node)
	}
}

// NodeMeta implements memberlist.Delegate.
func (h delegate) NodeMeta(limit int) []byte {
	h.g.mu.Lock()
	defer h.g.mu.Unlock()
	b, err := encodeMeta(&h.g.self)
	if err != nil || len(b) > limit {
		// updateSelf validates every change, and TestMetaFits checks the limit.
		panic(fmt.Sprintf("gossip: meta of %d bytes, limit %d: %v", len(b), limit, err))
	}
	return b
}

// udpAddr resolves the address of a node.
func udpAddr(addr string) (*net.UDPAddr, error) {
	a, err := resolve("peer's", addr)
	if err != nil {
		return nil, err
	}
	return &net.UDPAddr{IP: a.ip, Port: a.port}, nil
}
