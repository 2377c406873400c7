package register

import (
	"math"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// This file holds the life cycle of an operation, from Submit to its result.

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
	// window is the length of the window that the last Forward granted.
	window time.Duration
	// indeterminate is set if this node or another may have sent an Accept that contains the operation.
	indeterminate bool
	// sent holds the operation's result in each of this node's rounds that may have been accepted.
	sent []sentRound
	// firstSent is the round that made the operation indeterminate. It is zero if another node may have sent the
	// operation first.
	firstSent firstRound
	// minStamp is the lowest stamp with which any node can have sent the operation. If it is 0, the ID is
	// the only lower bound.
	minStamp uint64
	// observations records the operation's fate according to the values of other proposers.
	observations []observation
	// noRoom lists the owners that have rejected the change because their disks are full.
	noRoom []ring.Node
	// to and forward are the recipient and the number of the outstanding Forward.
	to      ring.Node
	forward uint64
	// handedBack lists the owners that have returned the change because they take another node for the primary.
	handedBack []ring.Node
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

// firstRound bounds the ballots and the epochs at which any owner can have accepted an operation.
type firstRound struct {
	ballot Ballot
	epoch  uint64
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

// dispatch routes the operation to its proposer; see route.go.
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
		s.takeBack(o)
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
		// A value from the middle of a batch has not been trimmed yet.
		answer.Value.Lineage = res.Value.Lineage[:min(len(res.Value.Lineage), maxEncodedLineage)]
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
	if o.forward != 0 && s.now.Mono-o.began >= s.cfg.ForwardMin+2*s.latency.pings.farthest {
		s.selector.avoid(o.to) // or all callers with deadlines below the forward timeout would keep waiting for it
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
