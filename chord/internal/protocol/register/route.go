package register

import (
	"slices"

	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// This file chooses the node that proposes an operation.
//
// Any node may propose, but concurrent proposers preempt each other's rounds and leave changes indeterminate.
// The changes to a contended key therefore meet at its primary: the first owner that is responsive. Most keys
// have one writer at a time, though, and an owner can change such a key in one round trip (offer.go). An
// owner therefore proposes for its own callers, and for the nodes nearest to it, until it notices another
// proposer. It then hands the waiting changes over to the primary. In a ring without offers, all changes go
// to the primary.

// maxForwards is the number of times that an operation is forwarded before its origin proposes it itself.
const maxForwards = 3

// proposer returns the node that should propose an operation, which may be this node.
func (s *Shard) proposer(o *op) ring.Node {
	self := s.cfg.Self
	if o.force || o.byOld { // a Forward cannot carry these options
		return self
	}
	if o.origin != 0 && o.change.writes() { // the window was granted to this node alone
		return self
	}
	g := s.placement.Group(o.key)
	// If no quorum seems reachable, no other node can do better, and a failed Prepare from this node leaves
	// nothing indeterminate.
	if o.indeterminate || o.forwards >= maxForwards || !s.selector.quorumUsable(&g) {
		return self
	}
	if o.origin != 0 && g.Owner(0) != self { // or a read could be forwarded in a loop
		return self
	}
	if to := s.shortcut(o, &g); to != 0 {
		return to
	}
	if o.origin != 0 {
		return self
	}
	return s.selector.primaryExcept(&g, o.handedBack)
}

// shortcut returns an owner that is a better proposer for an operation than the primary, or 0.
func (s *Shard) shortcut(o *op, g *ring.Group) ring.Node {
	available := func(node ring.Node) bool { return s.selector.readable(node) && !s.selector.inSilentZone(node) }
	forwarded := s.forwarded[o.key]
	switch {
	case !o.change.writes():
		// A round at any other node would preempt the one that is writing the key.
		p := s.acceptor.explicit[o.key]
		if s.latency.isRecent(p.Time) && g.Index(p.Node) >= 0 && (p.Node == s.cfg.Self || available(p.Node)) {
			return p.Node
		}
	case s.cfg.Cells != nil && g.Index(s.cfg.Self) >= 0:
		if q := s.queues[o.key]; len(forwarded) == 0 && !s.hasSlowDisk() && (q == nil || !q.contended) {
			return s.cfg.Self
		}
	case o.forwards > 0: // an owner has handed it back, or was unreachable
	case len(forwarded) > 0:
		if to := forwarded[len(forwarded)-1].to; available(to) {
			return to
		}
	default:
		order := s.selector.distances.nearestFirst(g)
		for _, i := range order[:g.Len()] {
			if owner := g.Owner(int(i)); available(owner) {
				return owner
			}
		}
	}
	return 0
}

// hasSlowDisk reports whether this node's disk is much slower than the others. Its rounds would keep theirs waiting.
func (s *Shard) hasSlowDisk() bool { return s.latency.syncTime > 0 && s.selector.isSlow(s.cfg.Self) }

// showsContention reports whether the lineage of v has a recent write that another node proposed, for a
// caller at any node but origin.
func (s *Shard) showsContention(v *Value, origin ring.Node) bool {
	for _, p := range v.Lineage {
		if p.Op.IsZero() || !s.latency.isRecent(p.Write.Time) {
			break
		}
		if p.Write.Node != s.cfg.Self && p.Op.Node != origin {
			return true
		}
	}
	return false
}

// primaryRetryTrips is how many round trips a primary needs to learn of a rejection, back off and try again.
const primaryRetryTrips = 4

// observeOutbid notes that this owner has rejected a request because it has promised a higher ballot. If a recent
// writer has thus preempted the key's primary, the owner hands changes over and refuses votes until the primary has
// had time to retry. A distant primary would otherwise lose every round to a busy writer that is near a quorum. That
// writer would never see the contention, because lost rounds leave nothing in the lineage.
func (s *Shard) observeOutbid(from ring.Node, key string, promised Ballot) {
	if from == s.cfg.Self {
		return
	}
	s.expectRetry(from, key)
	if g := s.placement.Group(key); from != s.selector.primary(&g) || !s.latency.isRecent(promised.Time) {
		return
	}
	if s.preempted[key] == nil {
		s.preempted[key] = &timer{}
	}
	until := s.now.Mono + primaryRetryTrips*s.latency.pings.farthest
	s.timers.set(s.preempted[key], until, func() { delete(s.preempted, key) })
}

// handOver passes the waiting changes of a contended key to its primary. cell is this node's cell, which
// serves only as a hint. Indeterminate changes stay until this node has resolved them.
func (s *Shard) handOver(q *queue, cell *Cell) {
	if len(q.ops) == 0 {
		return
	}
	q.contended = q.contended || s.preempted[q.key] != nil || s.showsContention(&cell.Value, q.ops[0].id.Node)
	if !q.contended {
		return
	}
	g := s.placement.Group(q.key)
	if s.selector.primary(&g) == s.cfg.Self || !s.selector.quorumUsable(&g) {
		return
	}
	for _, o := range slices.Clone(q.ops) {
		if o.indeterminate {
			s.resolveByRival(q, o)
		}
		if o.ended || !o.change.writes() || o.indeterminate {
			continue
		}
		if o.origin != 0 {
			// Only the origin can grant a window to the primary. An origin that is an owner has chosen this
			// node as the primary, and would choose it again. Any other has one chance to correct its choice.
			if g.Index(o.origin) < 0 && o.originRound&keepBit == 0 {
				s.returnToOrigin(o)
			}
		} else if to := s.proposer(o); to != s.cfg.Self {
			q.ops = slices.DeleteFunc(q.ops, func(other *op) bool { return other == o })
			s.forwardAnew(o, to)
		}
	}
}
