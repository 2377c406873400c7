package gossip

import (
	"fmt"
	"sync"
	"time"

	metrics "github.com/armon/go-metrics"
	"github.com/hashicorp/memberlist"
)

// ConflictError means that another live node has this node's name or identity and takes precedence. This
// node should stop, because no other node will admit it.
type ConflictError struct {
	// Node is the other node.
	Node Node
	// SameID means that the other node has this node's identity, so both run on the same data directory or
	// on copies of one. The other node keeps running; see Node.Returning and Node.Boot.
	SameID bool
}

func (e *ConflictError) Error() string {
	if e.SameID {
		return fmt.Sprintf("duplicate node identity %s: another process, %q at %s, runs with it and takes precedence; one of the two data directories is a copy. Give each node its own data directory and never copy one", e.Node.ID.Short(), e.Node.Name, e.Node.GossipAddr)
	}
	return fmt.Sprintf("the name %q is taken by node %s at %s; give this node a different name", e.Node.Name, e.Node.ID.Short(), e.Node.GossipAddr)
}

// maxRivals bounds the number of tracked rivals. Any others are ignored until they are seen again.
const maxRivals = 8

// rival is a node that appears to have this node's name or identity and to take precedence. It may be long
// dead, because news of a death takes time to spread, so it is pinged before a conflict is reported.
type rival struct {
	node   Node
	sameID bool
	first  time.Time // when it was first mentioned
	last   time.Time // when it was last mentioned
	misses int       // number of probes that it has missed
}

func (r *rival) key() string { return r.node.listName() + " " + r.node.GossipAddr }

// takesPrecedence reports whether a wins a name conflict with b. All nodes must reach the same result,
// whichever they saw first. A node with a configuration wins over one without, then the earlier start wins,
// then the lower ID.
func takesPrecedence(a, b *Node) bool {
	if (a.Epoch > 0) != (b.Epoch > 0) {
		return a.Epoch > 0
	}
	if a.Started != b.Started {
		return a.Started < b.Started
	}
	return a.ID.Compare(b.ID) < 0
}

// checkConflict returns an error if another live node holds n's name or identity. The caller must hold
// g.mu.
func (g *Gossip) checkConflict(n *Node) error {
	self := &g.self
	switch {
	case n.ID == self.ID && self.movedFrom(n):
		return fmt.Errorf("%w: %s is a previous address of this node", ErrRefused, n.GossipAddr)
	case n.ID == self.ID && n.Boot < self.Boot && n.GossipAddr == self.GossipAddr:
		return fmt.Errorf("%w: %s is a previous incarnation of this node", ErrRefused, n.listName())
	case n.ID == self.ID && !self.yieldsTo(n):
		g.warnDuplicate(n)
		return fmt.Errorf("%w: %s at %s is another incarnation of this node and must yield", ErrRefused, n.listName(), n.GossipAddr)
	case n.ID == self.ID:
		g.addRival(n, true) // a real conflict only if it still responds
		if n.Boot < self.Boot {
			return fmt.Errorf("%w: %s is a previous incarnation of this node", ErrRefused, n.listName())
		}
		return &ConflictError{Node: *n, SameID: true}
	case n.Name == self.Name:
		if n.GossipAddr == self.GossipAddr {
			return fmt.Errorf("%w: %s is a previous node at this node's address", ErrRefused, n.ID.Short())
		}
		if takesPrecedence(n, self) {
			g.addRival(n, false)
			return &ConflictError{Node: *n}
		}
		return g.refuseName(n, self)
	}
	if holder, ok := g.table.findNameHolder(n); ok && takesPrecedence(&holder, n) {
		return g.refuseName(n, &holder)
	}
	return nil
}

// refuseName returns the error for a node whose name is taken, and logs it at most once a minute per name.
func (g *Gossip) refuseName(n, holder *Node) error {
	metrics.IncrCounterWithLabels([]string{"gossip", "refused", "name"}, 1, g.labels)
	if g.limits.allow("name "+n.Name, time.Now()) {
		g.log.Warn("refused a node: its name is taken", "name", n.Name, "id", n.ID.Short(), "addr", n.GossipAddr,
			"holder", holder.ID.Short(), "holder_addr", holder.GossipAddr)
	}
	return fmt.Errorf("%w: the name %q of %s at %s is taken by %s at %s", ErrRefused, n.Name, n.ID.Short(), n.GossipAddr, holder.ID.Short(), holder.GossipAddr)
}

// warnDuplicate logs, at most once a minute, that another process has this node's identity and must stop.
// The caller must hold g.mu.
func (g *Gossip) warnDuplicate(n *Node) {
	if n.Returning && g.limits.allow("second life", time.Now()) {
		g.log.Warn("another process was started with a copy of this node's data directory; this node keeps running", "addr", n.GossipAddr, "boot", n.Boot)
	}
}

// addRival records a rival to be probed. The caller must hold g.mu.
func (g *Gossip) addRival(n *Node, sameID bool) {
	now := time.Now()
	r := &rival{node: *n, sameID: sameID, first: now, last: now}
	if old := g.rivals[r.key()]; old != nil {
		r.first, r.misses = old.first, old.misses
	} else if len(g.rivals) >= maxRivals {
		return
	}
	g.rivals[r.key()] = r
}

// NotifyConflict implements memberlist.ConflictDelegate. It is called when two addresses claim the same
// memberlist name, that is, the same ID and incarnation.
func (h delegate) NotifyConflict(_, other *memberlist.Node) {
	if !h.g.isOwnName(other.Name) {
		return // the nodes involved resolve it themselves
	}
	n, err := decodePeer(other)
	if err != nil {
		return // forged: a copy of this node would have valid metadata
	}
	h.g.mu.Lock()
	defer h.g.mu.Unlock()
	if !h.g.self.yieldsTo(&n) {
		h.g.warnDuplicate(&n)
		return
	}
	h.g.addRival(&n, true)
}

// CheckConflicts checks whether any known rival is alive. A rival is a node that appears to have this node's
// name or identity and to take precedence. If one is alive, CheckConflicts reports it once on Conflict, and
// returns the error on every call.
//
// It probes each rival at most rivalProbes times, with two pings per probe. In the background, rivals are
// probed for as long as other nodes mention them.
func (g *Gossip) CheckConflicts() error {
	for range rivalProbes {
		if err := g.probeRivals(rivalProbes); err != nil {
			return err
		}
	}
	return nil
}

// rivalProbes is the number of missed probes after which CheckConflicts considers a rival gone.
const rivalProbes = 2

// probeRivals probes the rivals that have missed fewer than maxMisses probes.
func (g *Gossip) probeRivals(maxMisses int) error {
	var wg sync.WaitGroup
	g.mu.Lock()
	for key, r := range g.rivals {
		switch {
		case !g.yieldsToRival(r):
			delete(g.rivals, key)
		case r.misses < maxMisses:
			wg.Go(func() { g.probeRival(key, r.node) })
		}
	}
	g.mu.Unlock()
	wg.Wait()
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.conflict != nil {
		return g.conflict
	}
	return nil
}

// yieldsToRival reports whether a rival still takes precedence. This node may have been admitted or joined
// a ring since the rival was recorded. The caller must hold g.mu.
func (g *Gossip) yieldsToRival(r *rival) bool {
	if r.sameID {
		return g.self.yieldsTo(&r.node)
	}
	return !g.ringsDiffer(&r.node) && takesPrecedence(&r.node, &g.self)
}

// probeRival probes the rival stored under key.
func (g *Gossip) probeRival(key string, n Node) {
	alive := g.pingTwice(&n)
	g.mu.Lock()
	defer g.mu.Unlock()
	r := g.rivals[key]
	switch {
	case g.conflict != nil || r == nil || !g.yieldsToRival(r):
	case alive, r.last.Sub(r.first) > g.profile.grace:
		g.conflict = &ConflictError{Node: r.node, SameID: r.sameID}
		g.conflict.Node.State = Alive
		g.conflicts <- g.conflict // never blocks: it is sent only once
	case time.Since(r.last) > g.profile.grace:
		delete(g.rivals, key) // no node mentions it anymore
	default:
		r.misses++
	}
}
