package register

import (
	"slices"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// An offer folds the prepare phase into the accept phase, so that an owner changes a key in one round trip
// without a reserved ballot.
//
//  1. The proposer collects the promises of the near owners: itself and, if it needs more, owners in its
//     zone. They hold the same cell, the base, and are one short of a quorum.
//  2. It applies the changes to the base, and offers the value to the takers: the owners that would each
//     complete the quorum.
//  3. A taker that holds the base, and has promised nothing higher, could promise the ballot. A whole quorum
//     would then have reported the base, and the proposer would have sent this very value. The taker
//     therefore accepts it at once. A taker with another cell declines.
//  4. The first acceptance proves that the ballot has a quorum of promises. Only then do the other owners,
//     including the proposer, get an ordinary Accept.
//
// If anything else happens, the next round has a new ballot and an ordinary prepare phase.

// offer is the state of a round that offers its value, or that sends it to some owners first; see sendAccepts. All
// fields are sets of owners, and are empty in any other round.
type offer struct {
	near, takers uint16
	// deferred holds the owners that get an Accept once a taker has accepted: those that got no offer, and
	// those that declined it. It is empty before the offer is sent and after it is taken.
	deferred uint16
}

// open reports whether the offer has been sent, and no taker is known to have accepted it.
func (o *offer) open() bool { return o.deferred != 0 }

// offerRejected reports whether the round's offer can no longer be accepted by any owner.
func (r *round) offerRejected() bool { return r.offer.open() && r.offer.takers&^r.no == 0 }

// tryOffer asks the near owners for their promises. It returns false if they are too few for an offer. This
// node must be an owner. It asks itself by message like any other.
func (s *Shard) tryOffer(r *round) bool {
	g := &r.group
	near := uint16(1) << g.Index(s.cfg.Self)
	if s.cfg.NoOffers || g.Quorum(near) {
		return false
	}
	takers := s.takers(g, near)
	for i, o := range g.Owners() {
		if takers == 0 && slices.Contains(s.placement.neighbors, o) && s.selector.readable(o) {
			near |= 1 << i
			takers = s.takers(g, near)
		}
	}
	if takers == 0 {
		return false
	}
	r.offer = offer{near: near, takers: takers}
	r.phase, r.base = phaseNear, Cell{}
	s.sendTo(g, near, Message{Kind: MsgPrepare, Key: r.queue.key, Round: r.number, Ballot: r.ballot})
	s.timers.shorten(&r.timer, s.now.Mono+s.cfg.Hedge+time.Duration(r.bytes>>10)*perKiB, func() { s.onNearTimeout(r) })
	return true
}

// takers returns the reachable owners that each form a quorum with the near ones. An offer to an unreachable
// owner would only leave the changes indeterminate if the others decline.
func (s *Shard) takers(g *ring.Group, near uint16) (set uint16) {
	for i := range g.Len() {
		with := near | 1<<i
		if g.Quorum(with) || breakOfferQuorum(g, with) {
			set |= 1 << i
		}
	}
	return set & s.selector.reachable(g) &^ near
}

// onNearTimeout continues without the near owners that have not answered, and keeps the next rounds from
// waiting for them.
func (s *Shard) onNearTimeout(r *round) {
	for i, o := range r.group.Owners() {
		if (r.offer.near&^r.yes)>>i&1 == 1 && o != s.cfg.Self {
			s.selector.avoid(o)
		}
	}
	s.retryRound(r, true)
}

// onNearPrepared continues a round that has the promises of all near owners.
func (s *Shard) onNearPrepared(r *round) {
	if !holds(ruleNearBase) {
		r.base, _, _ = s.load(r.queue.key)
	} else if r.agreeing(r.base.Accepted) != r.offer.near {
		s.retryRound(r, true)
		return
	}
	if r.base.IsZero() {
		r.forgot = maxBallot(r.forgot, s.guessForgot())
	}
	if r.first <= max(r.base.Value.Write().Time, r.forgot.Time) {
		s.retryRound(r, true) // with higher stamps; see onPrepared
		return
	}
	// The value is accepted only if a quorum holds the base, so the base counts as chosen.
	v, changed, _ := s.apply(r, r.base)
	if !changed {
		s.retryRound(r, true) // only a quorum can confirm such a result
		return
	}
	if !holds(ruleNearBinds) {
		delete(s.acceptor.explicit, r.queue.key)
	}
	s.accept(r, v)
}

// guessForgot returns a ballot that is probably not below what any taker has forgotten. The lineage of a new
// key must begin there, before the takers can be asked. A higher guess would be declined less often, but would
// leave the outcome of other nodes' recent changes to the key unknown.
func (s *Shard) guessForgot() Ballot {
	return maxBallot(s.takersForgot, s.ballotAgo(lineageAge))
}

// forgotMargin is how close to the present a guess moves once it has proved too low. A taker that is
// collecting tombstones forgets more with each one, so its last report alone would soon be too low again.
const forgotMargin = 5 * time.Second

// ballotAgo returns the highest ballot of the time d ago.
func (s *Shard) ballotAgo(d time.Duration) Ballot {
	return ceiling(s.now.Wall - min(ticks(d), s.now.Wall))
}

// sendOffer sends the round's value to the takers.
func (s *Shard) sendOffer(r *round) {
	m := r.acceptMessage()
	m.Kind, m.Base, m.Forgot = MsgOffer, r.base.Accepted, r.forgot
	s.sendTo(&r.group, r.offer.takers, m)
	r.offer.deferred = r.group.All() &^ r.offer.takers
	if !holds(ruleAcceptLast) {
		s.sendDeferred(r)
	}
}

// sendDeferred sends the Accepts that had to wait until the offer was taken.
func (s *Shard) sendDeferred(r *round) {
	s.sendTo(&r.group, r.offer.deferred, r.acceptMessage())
	r.no &^= r.offer.deferred
	r.offer.deferred = 0
}

// limitWaitForTakers shortens the timeout of an open offer that a taker has rejected. The other takers may
// never answer, and a Prepare could succeed without them.
func (s *Shard) limitWaitForTakers(r *round) {
	if !r.offer.open() || r.no&^(r.unsent|r.noRoom) == 0 {
		return
	}
	s.timers.shorten(&r.timer, s.now.Mono+s.latency.stragglerTime(r), func() {
		if !holds(ruleOfferBallot) {
			r.offer, r.no = offer{}, 0
			s.prepare(r)
			return
		}
		s.retryRound(r, true)
	})
}

// onOffer is the taker's side: it treats the offer as an Accept, or declines it.
func (s *Shard) onOffer(from ring.Node, m *Message) {
	if !s.owns(m.Key) || s.parkAccept(from, m) {
		return
	}
	s.observeProposal(m.Key, &m.Cell.Value)
	s.followRival(m)
	cell, _, ok := s.load(m.Key)
	if !ok {
		return
	}
	if !s.canTake(m, &cell) {
		s.send(from, Message{Kind: MsgDecline, Key: m.Key, Round: m.Round, Ballot: m.Cell.Accepted, Forgot: s.acceptor.forgot})
		return
	}
	if !holds(ruleTakerPromise) {
		delete(s.acceptor.explicit, m.Key)
	}
	s.acceptCell(from, m, cell.Accepted)
}

// canTake reports whether a promise from this owner, which holds cell, would have led to the offered value.
func (s *Shard) canTake(m *Message, cell *Cell) bool {
	switch {
	case m.Base.Less(cell.Accepted) && holds(ruleTakerBase), cell.Accepted.Less(m.Base) && holds(ruleBaseChosen):
		return false
	case cell.IsZero() && m.Forgot.Less(s.acceptor.forgot) && holds(ruleOfferForgot):
		return false
	}
	// A proposer whose clock is too far behind ignores this node's replies. It could not learn that its value
	// was accepted, whereas a Decline lets it report the drift.
	return max(s.clock.Last(), s.now.Wall) <= m.Time+ticks(s.cfg.MaxDrift)
}

// onDecline counts a taker against the offer. If another taker has accepted, it sends this one an Accept,
// even after the round has ended. Otherwise the owner would decline every later offer, until anti-entropy
// repaired its cell.
func (s *Shard) onDecline(from ring.Node, m *Message) {
	if m.Forgot.Time <= m.Time && s.guessForgot().Less(m.Forgot) {
		s.takersForgot = maxBallot(m.Forgot, s.ballotAgo(forgotMargin))
	}
	r := s.rounds[m.Round]
	if r == nil {
		s.answerLateDecline(from, m)
		return
	}
	i := r.group.Index(from)
	switch {
	case i < 0 || r.phase != phaseAccept || r.offer.takers>>i&1 == 0:
	case r.offer.open():
		r.offer.deferred |= 1 << i
		s.voteNo(r, from)
	default:
		s.send(from, r.acceptMessage())
	}
}

// answerLateDecline sends the Accept of a round that has ended, if this node still holds its value. Holding
// it proves that the offer was taken.
func (s *Shard) answerLateDecline(from ring.Node, m *Message) {
	if m.Ballot.Node != s.cfg.Self || !s.owns(m.Key) {
		return
	}
	if cell, _, ok := s.load(m.Key); ok && cell.Accepted == m.Ballot {
		s.send(from, Message{Kind: MsgAccept, Key: m.Key, Round: m.Round, Ballot: m.Ballot, Cell: cell})
	}
}
