package register

import (
	"time"

	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// This file holds what a proposer does when a round fails: rejections, retries and timeouts.

// perKiB is the time allowed for sending one KiB of data to all owners, which assumes 5 MB/s.
const perKiB = 200 * time.Microsecond

// onRefuse counts an owner's rejection. The rejection of an Accept is final. The rejection of a Prepare
// means that a higher ballot exists.
func (s *Shard) onRefuse(from ring.Node, m *Message) {
	r := s.rounds[m.Round]
	if r == nil || r.phase == phaseConfirm || m.Ballot == r.ballot {
		return // an equal ballot means a duplicate of a Prepare that was already promised
	}
	i := r.group.Index(from)
	if i < 0 {
		return
	}
	if err := s.clock.observe(m.Ballot.Time, s.now.Wall); err != nil {
		r.drift |= 1 << i
	}
	if r.phase == phaseAccept && m.lacksRoom() {
		r.noRoom |= 1 << i
	}
	s.voteNo(r, from)
}

// onStale handles the notice that a request came from an older epoch and was not processed.
func (s *Shard) onStale(from ring.Node, m *Message) {
	if r := s.rounds[m.Round]; r != nil {
		s.voteNo(r, from)
		return
	}
	s.forwardFailed(m.Round, false)
}

// onDrift handles a message that was not processed because the clocks of the two nodes are too far apart.
func (s *Shard) onDrift(from ring.Node, m *Message) {
	if r := s.rounds[m.Round]; r != nil {
		if i := r.group.Index(from); i >= 0 && (m.Kind == MsgDrift || m.Kind == MsgDecline || r.phase != phaseAccept) {
			r.drift |= 1 << i
			s.voteNo(r, from)
		}
		return
	}
	if m.Kind == MsgDrift || m.Kind == MsgExpired && !m.Doubt {
		s.forwardFailed(m.Round, false)
	}
}

// voteNo counts an owner against the round, and retries the round if a quorum is no longer possible.
func (s *Shard) voteNo(r *round, from ring.Node) {
	i := r.group.Index(from)
	if i < 0 || r.yes>>i&1 == 1 {
		return
	}
	r.no |= 1 << i
	if r.phase == phaseNear || r.offerRejected() || r.group.Tally(r.yes, r.no) == ring.VoteLost {
		r.drifted = r.group.Tally(0, r.drift) == ring.VoteLost
		s.retryRound(r, true)
		return
	}
	s.limitWaitForTakers(r)
	s.continueIfAllAnswered(r)
	s.limitWaitForSuspects(r)
}

// retryRound ends a round that has failed, and requeues its operations. It retries immediately if the
// owners rejected a first try on the fast path, and otherwise after a backoff.
func (s *Shard) retryRound(r *round, refused bool) {
	q := r.queue
	fastPath := r.phase == phaseConfirm || r.skippedPrepare || r.offer.takers != 0
	if refused && r.outbid() != 0 {
		q.contended = true
		s.noteLoss(r)
		if r.phase != phaseNear {
			s.latency.observeRejection(s.now.Mono - r.asked)
		}
	}
	r.observeOwnValue()
	r.noteLackOfRoom()
	for i, o := range r.ops {
		o.answered, o.owners = r.replyCount()
		if r.mayHaveWritten(o) {
			if !o.indeterminate {
				o.firstSent = firstRound{r.ballot, r.epoch}
			}
			o.indeterminate = true
			o.sent = append(o.sent, sentRound{r.stamp(s.cfg.Self, i), r.results[i]})
			if len(o.sent) > maxSent {
				o.sent = o.sent[1:]
			}
		}
	}
	s.endRound(r)
	drifted := r.drifted
	q.mustPrepare = true
	var again []*op
	for _, o := range r.ops {
		switch {
		case o.ended:
		case drifted && !o.indeterminate:
			s.finish(o, Result{Outcome: Drifted, Answered: o.answered, Owners: o.owners})
		default:
			again = append(again, o)
		}
	}
	q.ops = append(again, q.ops...)
	if len(q.ops) == 0 {
		s.dropIfEmpty(q)
		return
	}
	s.queues[q.name] = q
	if fastPath && refused && q.tries == 0 {
		q.tries++
		s.startRound(q)
		return
	}
	s.timers.set(&q.backoff, s.now.Mono+s.backoff(q.tries), func() { s.startRound(q) })
	q.tries++
}

// maxBackoffDoublings is the maximum number of times that the backoff is doubled.
const maxBackoffDoublings = 5

// backoff returns the delay before the next try. It grows exponentially, with a random jitter of 50% in
// either direction.
func (s *Shard) backoff(tries int) time.Duration {
	mean := max(s.cfg.Backoff<<min(tries, maxBackoffDoublings), s.latency.roundTime()/2)
	return mean/2 + time.Duration(s.cfg.Rand.Int64N(int64(mean)))
}

// observePrepare notes that this owner has promised a ballot for key to a node, whose Accept should follow
// one round time later.
func (s *Shard) observePrepare(from ring.Node, key string) {
	if q := s.queues[key]; q != nil && from != s.cfg.Self {
		q.yieldUntil = s.now.Mono + s.latency.roundTime()*5/4
	}
}

// awaitsRival delays a queue's round while another node's round is in progress, and reports whether it did. Owners
// that began at the same time must each finish a round to resolve their indeterminate changes. They take
// turns in this way, instead of preempting each other.
func (s *Shard) awaitsRival(q *queue) bool {
	until := s.givesWayUntil(q.key)
	if q.mustPrepare {
		until = max(until, q.yieldUntil)
	}
	if until <= s.now.Mono || q.yields >= maxYields {
		return false
	}
	s.timers.set(&q.backoff, until, func() { s.startRound(q) })
	q.yields++
	return true
}

// maxYields is the number of times that a queue yields to others before it has finished a round itself.
const maxYields = 2 * ring.MaxReplicas

// onRoundTimeout handles a round that has timed out. If the round has a quorum of promises and was only
// waiting for the remaining owners to report that they have no cell either, it continues. Otherwise it is
// retried.
func (s *Shard) onRoundTimeout(r *round) {
	if r.phase == phasePrepare && r.group.Tally(r.yes, r.no) == ring.VoteWon {
		s.onPrepared(r)
		return
	}
	s.raiseLatencyEstimate(r)
	s.retryRound(r, false)
}

// raiseLatencyEstimate raises the latency estimate after a round has timed out although a quorum seems
// reachable. A retry discards all of the round's progress, so without longer timeouts hardly any round
// would finish on an overloaded machine.
func (s *Shard) raiseLatencyEstimate(r *round) {
	if s.selector.quorumUsable(&r.group) {
		s.latency.observeTimeout()
	}
}

// restoresQuorum reports whether node, which has become reachable again, is the owner that makes a quorum
// possible.
func (s *Shard) restoresQuorum(q *queue, node ring.Node) bool {
	g := s.owners(q)
	i, up := g.Index(node), s.selector.reachable(&g)
	return i >= 0 && g.Quorum(up) && !g.Quorum(up&^(1<<i))
}

// resetTimeout restores the normal timeout for the rounds of a queue, because failures without a quorum say
// nothing about latency. It also shortens the timeout of a prepare phase in progress, whose request may
// have been lost while the nodes reconnected.
func (s *Shard) resetTimeout(q *queue) {
	q.tries = 0
	if r := q.round; r != nil && r.phase == phasePrepare {
		s.timers.shorten(&r.timer, s.now.Mono+s.latency.roundTimeout(q, r.bytes), r.timer.fire)
	}
}

// shouldRestartFor reports whether the round should restart now that node is reachable again. That requires
// that node has not answered, and that the round has sent nothing that could be accepted. If the request
// was sent, the reply gets half of the round's timeout first: on a busy machine nodes often appear to
// disconnect and return, and each reply may carry a large value.
func (r *round) shouldRestartFor(node ring.Node, now time.Duration) bool {
	i := r.group.Index(node)
	if i < 0 || r.phase != phasePrepare || (r.yes|r.no&^r.unsent)>>i&1 == 1 {
		return false
	}
	return r.unsent>>i&1 == 1 || now-r.began >= r.timeout/2
}

// limitWaitForSuspects shortens the timeout of a round that an owner has rejected and that now depends on
// owners that seem unreachable. A new round may succeed without them. If it depends on owners that are known to
// be slow, and the others are enough, the new round begins without a wait. It does nothing if the round has ended.
func (s *Shard) limitWaitForSuspects(r *round) {
	if s.rounds[r.number] != r || r.no&^r.unsent == 0 || r.group.Tally(r.yes, r.no) != ring.VotePending {
		return
	}
	expected := s.selector.reachable(&r.group) &^ s.selector.silentOwners(&r.group) &^ (r.yes | r.no)
	if expected != 0 {
		if expected&^s.selector.slowOwners(&r.group) == 0 && r.group.Quorum(r.yes|r.outbid()) {
			s.retryRound(r, true)
		}
		return
	}
	// Earlier timeouts may have inflated the estimate, and another one here would keep it inflated.
	wait := max(min(4*s.latency.round, s.cfg.Attempt), s.latency.hedge())
	s.timers.shorten(&r.timer, s.now.Mono+wait<<min(r.queue.tries, maxDoublings), func() {
		if r.group.Tally(r.yes, r.no) == ring.VotePending {
			s.retryRound(r, true)
		} else {
			s.onRoundTimeout(r)
		}
	})
}
