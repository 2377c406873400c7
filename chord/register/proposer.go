package register

import (
	"fmt"
	"math"
	"math/bits"
	"slices"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// This file holds the proposer, in the order in which a write passes through it:
//
//  1. Submit creates an op. dispatch either forwards it to another node (forward.go) or calls
//     enqueue.
//  2. startRound takes a batch of changes from the key's queue and issues a ballot.
//  3. prepare collects promises, and onPrepared applies the changes to the newest cell among
//     them. tryFastPath skips this step if the ballot is already reserved (reservation.go).
//  4. accept sends the new value to the owners (acceptor.go), and onAccepted counts their replies.
//  5. Once a quorum has accepted the value, onChosen calls finish, which delivers each result.
//
// Rejections, retries and timeouts follow at the end.

const (
	// maxBatch is the maximum number of changes in one ballot round.
	maxBatch = 64
	// maxBatchBytes limits the data of the changes in one round. The first change is always included.
	maxBatchBytes = 1 << 20
	// perKiB is the time allowed for sending one KiB of data to all owners, which assumes 5 MB/s.
	perKiB = 200 * time.Microsecond
)

// op is a change in progress at this node, on behalf of either a local caller (token) or another node
// (origin).
type op struct {
	token       uint64
	origin      ring.Node // 0 for a local caller
	originRound uint64    // the origin's request number
	number      uint64    // key in Shard.ops
	term        uint64    // see SubmitIn
	key         string
	id          OpID
	change      Change
	// force makes an identity change run the accept phase even if a quorum already agrees.
	force bool
	// settle is set by Settle.
	settle settleFor
	// byOld is set by SubmitByOld.
	byOld bool
	// until bounds the ballots that may carry the operation. 0 means no bound.
	until uint64
	// indeterminate is set if this node or another may have sent an Accept that contains the operation.
	indeterminate bool
	// sent holds the operation's result in each of this node's rounds that may have been accepted.
	sent []sentRound
	// minStamp is the lowest stamp with which any node can have sent the operation. If it is 0, the ID is
	// the only lower bound.
	minStamp uint64
	// observations records the operation's fate according to the values of other proposers.
	observations []observation
	// to and forward are the recipient and the number of the outstanding Forward.
	to      ring.Node
	forward uint64
	// lateForwards holds the numbers of the Forwards that were taken back but whose replies are still
	// useful. awaitingLate is set once only such a reply can supply the result.
	lateForwards []uint64
	awaitingLate bool
	began        time.Duration
	forwards     int
	expiry       timer
	waiting      timer
	delayed      delayedResult // set while the operation waits for its turn; see contention.go
	// answered and owners are the counts of the last attempt, for error messages.
	answered, owners int
	ended            bool
}

type sentRound struct {
	write Ballot
	res   Result
}

// maxSent limits the rounds that an operation remembers. If an older round turns out to have taken effect
// and the result needs a value, the outcome is Unknown.
const maxSent = 8

// Submit starts a change. The token identifies its result and must not be in use. The timeout is measured
// from now, and 0 means no timeout.
func (s *Shard) Submit(now Now, token uint64, key string, c Change, timeout time.Duration) {
	s.SubmitIn(now, token, AnyTerm, key, c, timeout)
}

func (s *Shard) submit(o *op, timeout time.Duration) {
	if o.origin == 0 && o.change.writes() && !o.change.encodable() { // a forwarded change has already been decoded
		s.answerOp(o, Result{Outcome: Invalid})
		return
	}
	if len(s.ops) >= s.cfg.MaxWaiting && !unblocksOthers(o.key) && o.settle.Key == "" {
		s.answerOp(o, Result{Outcome: Overloaded})
		return
	}
	o.number = s.nextNumber()
	s.ops[o.number] = o
	if o.origin == 0 {
		s.callers[o.token] = func() { s.abandon(o) }
	}
	if timeout > 0 {
		s.timers.set(&o.expiry, s.deadline(timeout), func() { s.abandon(o) })
	}
	if o.id.IsZero() && o.change.writes() {
		s.assignID(o)
		return
	}
	s.dispatch(o)
}

// deadline returns the time at which a timeout from now expires, saturating instead of overflowing.
func (s *Shard) deadline(timeout time.Duration) time.Duration {
	return s.now.Mono + min(timeout, math.MaxInt64-max(s.now.Mono, 0))
}

// assignID gives the operation its ID, a timestamp below every stamp that it will be written with, and then
// dispatches it.
func (s *Shard) assignID(o *op) {
	if o.ended {
		return
	}
	if ts, ok := s.issue(1, func() { s.assignID(o) }); ok {
		o.id = OpID{Time: ts, Node: s.cfg.Self}
		s.dispatch(o)
	}
}

// dispatch routes the operation to the key's proposer, so that all changes to a key meet in one queue.
func (s *Shard) dispatch(o *op) {
	if o.ended || s.finishIfFenced(o) {
		return
	}
	if to := s.proposer(o); to != s.cfg.Self {
		s.forward(o, to)
		return
	}
	s.enqueue(o)
}

// finishIfFenced ends an operation with Fenced if it carries an outdated token, and reports whether it did.
// An indeterminate operation is left alone, because only a round can determine its outcome.
func (s *Shard) finishIfFenced(o *op) bool {
	if _, _, old := s.fences.outdated(o.change.Fences); !old || o.indeterminate || o.ended {
		return false
	}
	s.finish(o, Result{Outcome: Fenced})
	return true
}

// queue holds the changes to one key that this node proposes. Only one ballot round per queue is in
// progress at a time. Changes that arrive in the meantime share the next round, and each gets its own
// result, so the round-trip time does not limit the throughput of a hot key.
type queue struct {
	name  string // key in Shard.queues
	key   string
	byOld bool  // see SubmitByOld
	ops   []*op // waiting operations, excluding those in the current round
	round *round
	// mustPrepare makes the next round begin with a Prepare, because the last round did not find the owners
	// in the expected state.
	mustPrepare bool
	tries       int
	backoff     timer
	turns       turns
}

// enqueue queues an operation to be proposed by this node.
func (s *Shard) enqueue(o *op) {
	if o.ended {
		return
	}
	q := s.queues[o.queueName()]
	if q == nil {
		q = &queue{name: o.queueName(), key: o.key, byOld: o.byOld}
		s.queues[q.name] = q
	}
	q.ops = append(q.ops, o)
	if q.round == nil && q.backoff.index == 0 {
		s.startRound(q)
	}
}

// dequeue removes an operation that has ended from its queue.
func (s *Shard) dequeue(q *queue, o *op) {
	same := func(other *op) bool { return other == o }
	q.ops = slices.DeleteFunc(q.ops, same)
	q.turns.waiting = slices.DeleteFunc(q.turns.waiting, same)
	s.dropIfEmpty(q)
}

// dropIfEmpty discards a queue that has no work left.
func (s *Shard) dropIfEmpty(q *queue) {
	if q.round == nil && len(q.ops) == 0 && len(q.turns.waiting) == 0 && s.queues[q.name] == q {
		s.timers.stop(&q.backoff)
		s.timers.stop(&q.turns.timer)
		delete(s.queues, q.name)
	}
}

// batch takes the changes for the next round off the queue.
func (q *queue) batch() []*op {
	n, size := 0, 0
	var fences *[]Fence
	for _, o := range q.ops {
		size += o.change.size()
		if n > 0 && size > maxBatchBytes || n == maxBatch {
			break
		}
		if o.change.writes() {
			if fences == nil {
				fences = &o.change.Fences
			} else if !slices.Equal(*fences, o.change.Fences) && holds(ruleBatch) {
				break // or a valid change could be fenced off together with another
			}
		}
		n++
	}
	ops := slices.Clone(q.ops[:n])
	q.ops = slices.Delete(q.ops, 0, n)
	return ops
}

// phase is the stage of a round.
type phase uint8

const (
	// phaseConfirm is used if the round changes nothing. It waits for a quorum of owners to confirm that
	// they have accepted the same cell as this node.
	phaseConfirm phase = 1 + iota
	// phasePrepare waits for promises and the accepted cells (Lamport 2001, phase 1).
	phasePrepare
	// phaseAccept waits for a quorum to accept the value (phase 2).
	phaseAccept
)

// round is one ballot of one key, carrying a batch of changes.
type round struct {
	number uint64
	queue  *queue
	group  ring.Group
	ops    []*op
	ballot Ballot
	// next is the ballot that the Accepts ask the owners to promise.
	next Ballot
	// first is the stamp of the first change. Change i has the stamp first+i.
	first uint64
	phase phase
	// skippedPrepare is set if the round went straight to the accept phase, normally because the previous
	// round reserved its ballot.
	skippedPrepare bool
	base           Cell // the cell that the changes were applied to
	// settling is set if the round only gets base chosen, which must happen before anything is built on it.
	settling bool
	// dead is set if a promise reported a dead write.
	dead bool
	// forgot is the highest ballot up to which the promises reported that cells may have been forgotten.
	forgot Ballot
	// results and wrote have one entry per operation, and are set once base is known. index is the modify
	// index of the resulting value.
	results []Result
	wrote   []bool
	index   uint64

	yes, no  uint16 // owners that agreed, and owners that certainly will not
	promised uint16 // owners that promised next
	unsent   uint16 // owners that never received the request; they also count in no
	drift    uint16
	drifted  bool
	accepted [ring.MaxGroup]Ballot
	cells    []Cell // the cells reported in phasePrepare
	began    time.Duration
	bytes    int           // data that the round may have to send or receive
	timeout  time.Duration // how long the round may take
	timer    timer
}

// hasIndeterminate reports whether any change of the round may already have taken effect.
func (r *round) hasIndeterminate() bool {
	return slices.ContainsFunc(r.ops, func(o *op) bool { return o.indeterminate })
}

// stamp returns the stamp of change i.
func (r *round) stamp(self ring.Node, i int) Ballot {
	return Ballot{Time: r.first + uint64(i), Node: self}
}

// isFirst reports whether the round makes the first change to a key that no other node knows.
func (r *round) isFirst() bool { return len(r.ops) == 1 && r.ops[0].change.First }

func (r *round) carries(o *op) bool { return slices.Contains(r.ops, o) }

// replyCount returns the number of owners that have answered, and the number of owners.
func (r *round) replyCount() (answered, owners int) {
	return bits.OnesCount16(r.yes | r.no&^r.unsent), r.group.Len()
}

// allAnswered reports whether every owner has voted.
func (r *round) allAnswered() bool { return r.yes|r.no == r.group.All() }

// agreeing returns the owners that answered and accepted exactly b.
func (r *round) agreeing(b Ballot) (set uint16) {
	for i := range r.group.Len() {
		if r.yes>>i&1 == 1 && r.accepted[i] == b {
			set |= 1 << i
		}
	}
	return set
}

// fences returns the fences of the round's changes, which are the same for all.
func (r *round) fences() []Fence {
	for i, o := range r.ops {
		if r.wrote[i] {
			return o.change.Fences
		}
	}
	return nil
}

// mayHaveWritten reports whether an owner may have accepted, or may still accept, an Accept with o's
// change. An owner that has rejected an Accept never accepts it later.
func (r *round) mayHaveWritten(o *op) bool {
	if r.phase != phaseAccept || r.no == r.group.All() {
		return false
	}
	i := slices.Index(r.ops, o)
	return i >= 0 && r.wrote[i]
}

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
	owner := self >= 0 && s.cfg.Cells != nil
	if owner {
		c, _, ok := s.load(q.key)
		if !ok {
			return
		}
		cell = c
		// Every stamp of the round must be above the value that it builds on.
		s.clock.last = max(s.clock.last, cell.Accepted.Time, cell.Value.Write().Time)
	}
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
	r := &round{number: s.nextNumber(), queue: q, group: g, ops: q.batch(), first: last - uint64(n) - 1}
	r.ballot, r.next = Ballot{Time: last - 1, Node: s.cfg.Self}, Ballot{Time: last, Node: s.cfg.Self}
	q.round = r
	s.rounds[r.number] = r
	r.bytes = cell.Value.Size()
	for _, o := range r.ops {
		r.bytes += o.change.size()
	}
	r.began, r.timeout = s.now.Mono, s.roundTimeout(q, r.bytes)
	s.timers.set(&r.timer, r.began+r.timeout, func() { s.onRoundTimeout(r) })
	if owner && !q.mustPrepare && !q.byOld && !r.hasIndeterminate() && !r.forced() && s.quorumUsable(&r.group) && s.tryFastPath(r, cell) {
		return
	}
	s.prepare(r)
}

// tryFastPath is the first try of a proposer that is also an owner, and whose own cell is therefore
// probably the chosen one. If the changes modify nothing, it only asks the owners to confirm that cell. If
// the owners have reserved a ballot for this node on top of that same cell, or no other node knows the key,
// it sends the Accept immediately. It returns false if a Prepare is needed.
func (s *Shard) tryFastPath(r *round, cell Cell) bool {
	reservation, reserved := s.reservations.take(r.queue.key)
	reserved = reserved && reservation.accepted == cell.Accepted
	v, changed, _ := s.apply(r, cell)
	switch {
	case changed && !reserved && cell.IsZero() && (r.isFirst() || !holds(ruleFirst)):
		r.skippedPrepare = true // no ballot is reserved, but no other node can have proposed anything
		s.accept(r, v)
	case changed && reserved:
		r.ballot, r.skippedPrepare = reservation.next, true
		s.accept(r, v)
	case changed:
		return false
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
			s.timers.shorten(&r.timer, s.now.Mono+s.cfg.Hedge, func() { s.retryRound(r, true) })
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
	if r == nil || r.phase != phasePrepare || m.Ballot != r.ballot {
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
	r.accepted[i], r.cells[i] = m.Cell.Accepted, m.Cell
	if r.base.Accepted.Less(m.Cell.Accepted) {
		r.base = m.Cell
	}
	r.forgot = maxBallot(r.forgot, m.Forgot)
	if r.group.Tally(r.yes, r.no) == ring.VoteWon && (r.allAnswered() || !r.base.IsZero() || !r.forced()) {
		s.onPrepared(r)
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
	r.base = best.cell
	if r.first <= max(r.base.Value.Write().Time, r.forgot.Time) {
		// The stamps must be above the base, and above any forgotten value. The clock has observed those by
		// now, so a retry gets higher stamps.
		s.retryRound(r, false)
		return
	}
	v, changed, force := s.apply(r, r.base)
	force = force || r.dead
	if !changed && (!force || !holds(ruleDeadShortcut)) && r.group.Quorum(r.agreeing(r.base.Accepted)) {
		s.onChosen(r)
		return
	}
	if changed && !best.chosen && (len(r.base.Value.Tags) > 0 || len(v.Tags) > 0) && holds(ruleSettleFirst) {
		// Get the base chosen first. A tagged base may be dead, and would take the new value with it. A new
		// tagged value needs a chosen base to fall back on.
		r.settling, v = true, r.base.Value
		clear(r.wrote)
	}
	s.accept(r, v)
}

// apply runs the changes of the round on cell. If force is true, the result must be chosen at this ballot
// even if nothing changed, because the outcome of an indeterminate operation depends on it or because a
// rewrite was requested.
func (s *Shard) apply(r *round, cell Cell) (v Value, changed, force bool) {
	r.base = cell
	r.results = make([]Result, len(r.ops))
	r.wrote = make([]bool, len(r.ops))
	found := cell.Value
	if cell.IsZero() {
		found = r.emptyValue()
	}
	if v = found; !holds(ruleGone) {
		v = cell.Value
	}
	if !holds(ruleForgetFate) {
		found = cell.Value
	}
	for i, o := range r.ops {
		if o.ended {
			continue // it ended during the prepare phase, so it must not take effect now
		}
		w := Past{Write: r.stamp(s.cfg.Self, i), Op: o.id}
		force = force || o.force && !cell.IsZero()
		if o.indeterminate && holds(ruleReapply) {
			f, at := found.fateOf(o)
			force = true
			switch f {
			case fateApplied:
				r.results[i] = o.resultOf(at, &v)
				continue
			case fateUnknown:
				final, repeatable := o.change.repeatable(&v)
				if !repeatable {
					r.results[i] = Result{Outcome: Unknown}
					continue
				}
				if final {
					r.results[i] = Result{Outcome: Done, Index: v.Index(), Value: v}
					continue
				}
			}
		}
		if _, _, old := s.fences.outdated(o.change.Fences); old {
			r.results[i] = Result{Outcome: Fenced}
			continue
		}
		before := v
		var did bool
		v, did, r.results[i] = o.change.Apply(v, w)
		if len(o.change.Fences) > 0 && did && v.Size()+cell.Value.Size() > MaxCellData {
			v, did, r.results[i] = before, false, Result{Outcome: Oversized, Index: before.Index()}
		}
		r.wrote[i] = did
		changed = changed || did
	}
	if changed {
		v.trim(r.first)
		base := Cell{Accepted: cell.Accepted, Value: found}
		v = v.tagged(r.fences(), &base)
	}
	r.index = v.Index()
	return v, changed, force
}

// resultOf returns the result of an operation that took effect with the stamp at, possibly in another
// node's round. v is the current value.
func (o *op) resultOf(at Ballot, v *Value) Result {
	for _, sent := range o.sent {
		if sent.write == at {
			return sent.res
		}
	}
	switch o.change.Kind {
	case Nudge, Commit, Abort, Renew, End, Beat:
		if v.Live { // these kinds return the current value
			return Result{Outcome: Done, Index: v.Index(), Value: *v}
		}
	case Place:
		if v.Intent != nil && v.Intent.Txn == o.change.Txn {
			return v.placeResult()
		}
	case Pop:
	default:
		return Result{Outcome: Done, Index: at.Time}
	}
	return Result{Outcome: Unknown} // it took effect, but this node does not know its result
}

// accept sends the round's value to all owners.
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
	r.phase = phaseAccept
	r.yes, r.no, r.drift, r.unsent = 0, 0, 0, 0
	s.sendAll(&r.group, Message{Kind: MsgAccept, Key: r.queue.key, Round: r.number, Ballot: r.ballot, Next: r.next, Cell: Cell{Accepted: r.ballot, Value: v}})
	s.timers.set(&r.timer, s.now.Mono+s.roundTimeout(r.queue, v.Size()), func() {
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
	s.roundLatency += (s.now.Mono - r.began - s.roundLatency) / 8
	s.endRound(r)
	q.mustPrepare, q.tries = false, 0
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
			s.timers.set(&o.waiting, s.now.Mono+s.cfg.ForwardMax, func() { s.finish(o, res) })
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

// finish ends an operation and delivers its result. It does nothing if the operation has already ended.
func (s *Shard) finish(o *op, res Result) {
	if o.ended {
		return
	}
	s.retire(o)
	if res.Outcome == Fenced && o.origin == 0 && len(o.change.Fences) > 0 {
		s.ready.Fenced = append(s.ready.Fenced, s.refusal(o))
	}
	s.answerOp(o, res)
}

// retire ends an operation without delivering a result.
func (s *Shard) retire(o *op) {
	o.ended = true
	s.timers.stop(&o.expiry)
	s.timers.stop(&o.waiting)
	if o.forward != 0 {
		delete(s.forwards, o.forward)
		o.forward = 0
	}
	for _, number := range o.lateForwards {
		delete(s.lateForwards, number)
	}
	delete(s.ops, o.number)
	if q := s.queues[o.queueName()]; q != nil {
		s.dequeue(q, o)
	}
}

func (s *Shard) answerOp(o *op, res Result) {
	res.Value = res.Value.forCaller()
	if o.origin != 0 {
		answer := res // copied here so that local results do not escape to the heap
		s.send(o.origin, Message{Kind: MsgResult, Key: o.key, Round: o.originRound, Result: &answer})
		return
	}
	res.Token = o.token
	s.answerCaller(res)
}

// answerCaller delivers the result of a local caller's operation.
func (s *Shard) answerCaller(res Result) {
	delete(s.callers, res.Token)
	s.ready.Results = append(s.ready.Results, res)
}

// refusal describes a local caller's operation that ended as Fenced. The node that rejected it may know of
// newer fences than this node does.
func (s *Shard) refusal(o *op) Refusal {
	fence, inForce, known := s.fences.outdated(o.change.Fences)
	if !known {
		fence = o.change.Fences[0]
	}
	return Refusal{Key: o.key, From: s.cfg.Self, Fence: fence, InForce: inForce}
}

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
		if i := r.group.Index(from); i >= 0 && (m.Kind == MsgDrift || r.phase != phaseAccept) {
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
	if r.group.Tally(r.yes, r.no) == ring.VoteLost {
		r.drifted = r.group.Tally(0, r.drift) == ring.VoteLost
		s.retryRound(r, true)
		return
	}
	s.continueIfAllAnswered(r)
	s.limitWaitForSuspects(r)
}

// retryRound ends a round that has failed, and requeues its operations. It retries immediately if the
// owners rejected a first try on the fast path, and otherwise after a backoff.
func (s *Shard) retryRound(r *round, refused bool) {
	q := r.queue
	fastPath := r.phase == phaseConfirm || r.skippedPrepare
	for i, o := range r.ops {
		o.answered, o.owners = r.replyCount()
		if r.mayHaveWritten(o) {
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

// backoff returns the delay before the next try. It grows exponentially, with a random jitter of 50% in
// either direction.
func (s *Shard) backoff(tries int) time.Duration {
	mean := s.cfg.Backoff << min(tries, 5)
	return mean/2 + time.Duration(s.cfg.Rand.Int64N(int64(mean)))
}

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

// maxDoublings is the maximum number of times that a round's timeout is doubled.
const maxDoublings = 3

// roundTimeout returns how long a round may take. The timeout grows with each failed try, with the current
// latency of rounds, and with the time needed to send the round's data to every owner over a slow link.
func (s *Shard) roundTimeout(q *queue, bytes int) time.Duration {
	timeout := min(4*s.roundLatency, s.cfg.Attempt<<maxDoublings)
	return max(s.cfg.Attempt<<min(q.tries, maxDoublings), timeout) + time.Duration(bytes>>10)*perKiB<<min(q.tries, 4)
}

// raiseLatencyEstimate raises the latency estimate after a round has timed out although a quorum seems
// reachable. A retry discards all of the round's progress, so without longer timeouts hardly any round
// would finish on an overloaded machine.
func (s *Shard) raiseLatencyEstimate(r *round) {
	if s.quorumUsable(&r.group) {
		s.roundLatency = min(2*s.roundLatency+s.cfg.Attempt/4, s.cfg.Attempt<<maxDoublings)
	}
}

// reachable returns the set of owners that are believed to be reachable.
func (s *Shard) reachable(g *ring.Group) (up uint16) {
	for i, o := range g.Owners() {
		if !s.peers[o].unreachable {
			up |= 1 << i
		}
	}
	return up
}

// quorumUsable reports whether a quorum of owners is believed to be reachable. If not, a round begins with
// a Prepare, which leaves nothing indeterminate if it fails.
func (s *Shard) quorumUsable(g *ring.Group) bool { return g.Quorum(s.reachable(g)) }

// restoresQuorum reports whether node, which has become reachable again, is the owner that makes a quorum
// possible.
func (s *Shard) restoresQuorum(q *queue, node ring.Node) bool {
	g := s.owners(q)
	i, up := g.Index(node), s.reachable(&g)
	return i >= 0 && g.Quorum(up) && !g.Quorum(up&^(1<<i))
}

// resetTimeout restores the normal timeout for the rounds of a queue, because failures without a quorum say
// nothing about latency. It also shortens the timeout of a prepare phase in progress, whose request may
// have been lost while the nodes reconnected.
func (s *Shard) resetTimeout(q *queue) {
	q.tries = 0
	if r := q.round; r != nil && r.phase == phasePrepare {
		s.timers.shorten(&r.timer, s.now.Mono+s.roundTimeout(q, r.bytes), r.timer.fire)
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
// owners that seem unreachable. A new round may succeed without them. It does nothing if the round has
// ended.
func (s *Shard) limitWaitForSuspects(r *round) {
	if s.rounds[r.number] != r || r.no&^r.unsent == 0 || r.group.Tally(r.yes, r.no) != ring.VotePending {
		return
	}
	if expected := s.reachable(&r.group) &^ s.silentOwners(&r.group); expected&^(r.yes|r.no) != 0 {
		return
	}
	// Earlier timeouts may have inflated the estimate, and another one here would keep it inflated.
	wait := max(min(4*s.roundLatency, s.cfg.Attempt), s.cfg.Hedge)
	s.timers.shorten(&r.timer, s.now.Mono+wait<<min(r.queue.tries, maxDoublings), func() {
		if r.group.Tally(r.yes, r.no) == ring.VotePending {
			s.retryRound(r, true)
		} else {
			s.onRoundTimeout(r)
		}
	})
}

// Cancel ends a change or a read whose caller has stopped waiting. The result reports whether the operation
// may have taken effect. An unknown token is ignored.
func (s *Shard) Cancel(now Now, token uint64) {
	if !s.begin(now) {
		return
	}
	if end := s.callers[token]; end != nil {
		end()
	}
	s.drain()
}

// abandon ends an operation that has timed out, was canceled, or has outlived its term.
func (s *Shard) abandon(o *op) {
	if o.delayed.Outcome != 0 {
		s.finish(o, o.delayed.Result)
		return
	}
	res := s.abandonedResult(o)
	if o.forward != 0 && s.now.Mono-o.began >= s.cfg.ForwardMin {
		s.avoid(o.to) // or all callers with deadlines below the forward timeout would keep waiting for it
	}
	s.finish(o, res)
}

// abandonedResult returns the result of an operation that cannot continue: NoQuorum, or Unknown if it may
// have taken effect.
func (s *Shard) abandonedResult(o *op) Result {
	res := Result{Outcome: NoQuorum, Answered: o.answered, Owners: o.owners}
	if q := s.queues[o.queueName()]; q != nil && q.round != nil && q.round.carries(o) {
		answered, owners := q.round.replyCount() // the round may have just begun
		res.Answered, res.Owners = max(answered, o.answered), owners
		if q.round.mayHaveWritten(o) {
			res.Outcome = Unknown
		}
	}
	if o.change.writes() && (o.indeterminate || o.forward != 0) {
		res.Outcome = Unknown
	}
	return res
}
