package register

import (
	"fmt"
	"slices"

	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// This file holds the phases of a round. A write passes through the proposer in this order:
//
//  1. Submit creates an op (op.go). dispatch chooses its proposer (route.go), and either forwards it
//     (forward.go) or calls enqueue (queue.go).
//  2. startRound takes a batch of changes from the key's queue and issues a ballot.
//  3. prepare collects promises, and onPrepared applies the changes (apply.go) to the newest cell among
//     them. tryFastPath skips this step if the ballot is already reserved (reservation.go), and
//     tryOffer merges it with the next one (offer.go).
//  4. accept sends the new value to the owners (acceptor.go), and onAccepted counts their replies.
//  5. Once a quorum has accepted the value, onChosen calls finish, which delivers each result.
//
// retry.go handles rejections and timeouts.

// startRound starts the next round of a queue, unless one is in progress.
func (s *Shard) startRound(q *queue) {
	if q.round != nil {
		return
	}
	if len(q.ops) == 0 {
		s.dropIfEmpty(q)
		return
	}
	g := s.owners(q)
	self := g.Index(s.cfg.Self)
	var cell Cell
	var blind bool
	owner := self >= 0 && s.cfg.Cells != nil
	if owner {
		c, _, ok := s.load(q.key)
		if s.err != nil {
			return
		}
		cell, blind = c, !ok
		// Every stamp of the round must be above the value that it builds on.
		s.clock.last = max(s.clock.last, cell.Accepted.Time, cell.Value.Write().Time)
		if s.handOver(q, &cell); len(q.ops) == 0 {
			s.dropIfEmpty(q)
			return
		}
	}
	if s.awaitsRival(q) {
		return
	}
	s.takeLead(q)
	n := min(len(q.ops), maxBatch)
	// Issue n stamps, the round's ballot, and the next ballot.
	last, ok := s.issue(n+2, func() { s.startRound(q) })
	if !ok {
		return
	}
	s.returnExpired(q, last-1)
	for _, o := range slices.Clone(q.ops) {
		s.finishIfFenced(o)
	}
	if len(q.ops) == 0 {
		s.dropIfEmpty(q)
		return
	}
	r := &round{number: s.nextNumber(), queue: q, group: g, epoch: s.epoch, ops: q.batch(), first: last - uint64(n) - 1}
	r.ballot, r.next = Ballot{Time: last - 1, Node: s.cfg.Self}, Ballot{Time: last, Node: s.cfg.Self}
	q.round, r.blind = r, blind
	s.rounds[r.number] = r
	r.bytes = cell.Value.Size()
	for _, o := range r.ops {
		r.bytes += o.change.size()
	}
	r.began, r.asked, r.timeout = s.now.Mono, s.now.Mono, s.latency.roundTimeout(q, r.bytes)
	s.timers.set(&r.timer, r.began+r.timeout, func() { s.onRoundTimeout(r) })
	current := owner && !blind && !s.selector.mayBeBehind(q.key)
	ordinary := !q.mustPrepare && !q.byOld && !r.hasIndeterminate() && !r.forced()
	if current && ordinary && s.selector.quorumHasRoom(q.key, &r.group) && s.tryFastPath(r, cell) {
		return
	}
	s.prepare(r)
}

// tryFastPath is the first try of a proposer that is also an owner, and whose own cell is therefore
// probably the chosen one. If the changes modify nothing, it only asks the owners to confirm that cell. If
// the owners have reserved a ballot for this node on top of that same cell, or no other node knows the key,
// it sends the Accept immediately. Otherwise it tries an offer. It returns false if a Prepare is needed.
func (s *Shard) tryFastPath(r *round, cell Cell) bool {
	reservation, reserved := s.reservations.take(r.queue.key)
	reserved = reserved && reservation.accepted == cell.Accepted
	if reserved && reservation.next.Less(s.acceptor.promised(r.queue.key, cell.Accepted)) {
		reserved = false // the other owners have probably made the higher promise too
	}
	v, changed, _ := s.apply(r, cell)
	switch {
	case changed && !reserved && cell.IsZero() && (r.isFirst() || !holds(ruleFirst)):
		r.skippedPrepare = true // no ballot is reserved, but no other node can have proposed anything
		s.accept(r, v)
	case changed && reserved:
		r.ballot, r.skippedPrepare = reservation.next, true
		s.accept(r, v)
	case changed:
		return s.tryOffer(r)
	default:
		if reserved {
			s.reservations.put(r.queue.key, reservation)
		}
		r.phase = phaseConfirm
		s.sendAll(&r.group, Message{Kind: MsgRead, Key: r.queue.key, Round: r.number, Digest: true})
	}
	return true
}

// onConfirm counts an owner's reply in phaseConfirm.
func (s *Shard) onConfirm(r *round, from ring.Node, accepted Ballot) {
	i := r.group.Index(from)
	if i < 0 {
		return
	}
	if accepted != r.base.Accepted {
		s.voteNo(r, from)
		// Another owner may never answer, and a Prepare could succeed without it.
		if s.rounds[r.number] == r {
			s.timers.shorten(&r.timer, s.now.Mono+s.latency.hedge(), func() { s.retryRound(r, true) })
		}
		return
	}
	r.yes |= 1 << i
	r.no &^= 1 << i
	if r.group.Tally(r.yes, r.no) == ring.VoteWon {
		s.onChosen(r)
	}
	s.limitWaitForSuspects(r)
}

// prepare asks all owners for promises.
func (s *Shard) prepare(r *round) {
	r.phase = phasePrepare
	r.base, r.forgot, r.cells = Cell{}, Ballot{}, make([]Cell, r.group.Len())
	s.sendAll(&r.group, Message{Kind: MsgPrepare, Key: r.queue.key, Round: r.number, Ballot: r.ballot})
}

func (s *Shard) onPromise(from ring.Node, m *Message) {
	r := s.rounds[m.Round]
	if r == nil || r.phase != phasePrepare && r.phase != phaseNear || m.Ballot != r.ballot {
		return
	}
	i := r.group.Index(from)
	if i < 0 || r.yes>>i&1 == 1 || !m.Cell.Accepted.Less(r.ballot) || !m.Forgot.Less(r.ballot) {
		return // a valid promise is above everything that the owner has accepted or forgotten
	}
	if err := s.clock.observe(m.Cell.Value.Write().Time, s.now.Wall); err != nil {
		r.drift |= 1 << i
		s.voteNo(r, from)
		return
	}
	r.yes |= 1 << i
	r.accepted[i] = m.Cell.Accepted
	if r.base.Accepted.Less(m.Cell.Accepted) {
		r.base = m.Cell
	}
	r.forgot = maxBallot(r.forgot, m.Forgot)
	if r.phase == phaseNear {
		if r.yes == r.offer.near {
			s.onNearPrepared(r)
		}
		return
	}
	r.cells[i] = m.Cell
	s.countBlindPromise(r)
	if r.group.Tally(r.yes, r.no) == ring.VoteWon && (r.allAnswered() || !r.base.IsZero() || !r.forced()) {
		if s.selector.needsOwnersWithRoom(r) {
			s.timers.shorten(&r.timer, s.now.Mono+s.latency.stragglerTime(r), func() { s.onRoundTimeout(r) })
		} else {
			s.onPrepared(r)
		}
	}
	s.limitWaitForSuspects(r)
}

// continueIfAllAnswered continues a round that has a quorum of promises and was only waiting for the last
// owner.
func (s *Shard) continueIfAllAnswered(r *round) {
	if r.phase == phasePrepare && r.allAnswered() && r.group.Tally(r.yes, r.no) == ring.VoteWon {
		s.onPrepared(r)
	}
}

// onPrepared continues a round that has a quorum of promises.
func (s *Shard) onPrepared(r *round) {
	best := s.chooseBase(r)
	if best.unsealed != "" {
		// Until the fence is sealed, it is undecided whether the cell counts.
		s.ready.Unsealed = append(s.ready.Unsealed, best.unsealed)
		s.retryRound(r, false)
		return
	}
	if r.needsLost && best.cell.Accepted.Less(r.lost) && holds(ruleLostDead) {
		s.retryRound(r, false) // a fence has made that cell dead while the round was waiting
		return
	}
	r.base = best.cell
	if r.first <= max(r.base.Value.Write().Time, r.forgot.Time) {
		// The stamps must be above the base, and above any forgotten value. The clock has observed those by
		// now, so a retry gets higher stamps.
		s.retryRound(r, false)
		return
	}
	v, changed, force := s.apply(r, r.base)
	if !best.chosen && r.deleteNeedsBase() {
		s.settleBase(r)
		return
	}
	s.finishWithoutRoom(r)
	force = force || r.dead
	if !changed && (!force || !holds(ruleDeadShortcut)) && r.group.Quorum(r.agreeing(r.base.Accepted)) {
		s.onChosen(r)
		return
	}
	if changed && !best.chosen && (len(r.base.Value.Tags) > 0 || len(v.Tags) > 0) && holds(ruleSettleFirst) {
		// Get the base chosen first. A tagged base may be dead, and would take the new value with it. A new
		// tagged value needs a chosen base to fall back on.
		s.settleBase(r)
		return
	}
	s.accept(r, v)
}

// settleBase makes a round get only its base chosen. Its operations are applied in the next one.
func (s *Shard) settleBase(r *round) {
	r.settling = true
	clear(r.wrote)
	s.accept(r, r.base.Value)
}

// accept sends the round's value to all owners, or offers it.
func (s *Shard) accept(r *round, v Value) {
	if !r.base.Accepted.Less(r.ballot) || len(r.base.Value.Lineage) > 0 && r.first <= r.base.Value.Write().Time {
		panic(fmt.Sprintf("register: round %v on top of %v", r.ballot, r.base.Accepted))
	}
	// Use a new request number, so that a late reply to the Prepare is not mistaken for a reply to the
	// Accept.
	delete(s.rounds, r.number)
	r.number = s.nextNumber()
	s.rounds[r.number] = r
	for _, o := range r.ops {
		if !o.indeterminate || !holds(ruleFirstStamp) {
			o.minStamp = r.first
		}
	}
	r.phase, r.value, r.asked = phaseAccept, v, s.now.Mono
	promised := r.yes
	r.yes, r.no, r.drift, r.unsent = 0, 0, 0, 0
	if r.offer.takers != 0 {
		s.sendOffer(r)
	} else {
		s.sendAccepts(r, promised)
	}
	s.awaitAccepted(r)
}

// awaitAccepted starts the timeout for the replies to a round's Accepts or Offers.
func (s *Shard) awaitAccepted(r *round) {
	s.timers.set(&r.timer, s.now.Mono+s.latency.roundTimeout(r.queue, r.value.Size()), func() {
		s.raiseLatencyEstimate(r)
		s.retryRound(r, false)
	})
}

func (s *Shard) onAccepted(from ring.Node, m *Message) {
	r := s.rounds[m.Round]
	if r == nil || r.phase != phaseAccept || m.Ballot != r.ballot {
		return
	}
	if i := r.group.Index(from); i >= 0 {
		r.yes |= 1 << i
		if r.offer.open() {
			s.sendDeferred(r)
			s.awaitAccepted(r)
		}
		if m.Next == r.next {
			r.promised |= 1 << i
		}
		if r.group.Tally(r.yes, r.no) == ring.VoteWon {
			if r.group.Quorum(r.promised) && !r.queue.byOld {
				s.reservations.put(r.queue.key, reservedBallot{next: r.next, accepted: r.ballot})
			}
			s.onChosen(r)
		}
		s.limitWaitForSuspects(r)
	}
}

// onChosen ends a round whose value is chosen, delivers the results of its operations, and starts the next
// round.
func (s *Shard) onChosen(r *round) {
	q := r.queue
	s.latency.observeRound(s.now.Mono - r.began)
	s.latency.observePhase(s.now.Mono - r.asked)
	s.endRound(r)
	q.mustPrepare, q.tries, q.yields = false, 0, 0
	if r.settling {
		q.ops = append(slices.DeleteFunc(r.ops, func(o *op) bool { return o.ended }), q.ops...)
		s.queues[q.name] = q
		s.startRound(q)
		return
	}
	var refused []*op
	for i, o := range r.ops {
		res := r.results[i]
		res.Answered, res.Owners = r.replyCount()
		if o.mayDelay(&res) {
			o.delayed = delayedResult{res, s.now.Mono}
			refused = append(refused, o)
			continue
		}
		if res.Outcome == Unknown && o.change.Kind == Pop && len(o.lateForwards) > 0 && !o.ended {
			o.awaitingLate = true
			s.timers.set(&o.waiting, s.now.Mono+s.latency.forwardMax(), func() { s.finish(o, res) })
			continue
		}
		s.finish(o, res)
	}
	s.delayRefusals(r, refused)
	s.startRound(q)
}

func (s *Shard) endRound(r *round) {
	s.timers.stop(&r.timer)
	delete(s.rounds, r.number)
	r.queue.round = nil
}
