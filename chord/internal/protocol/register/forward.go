package register

import (
	"slices"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// Forwarding hands an operation from its origin to the key's proposer, which keeps all changes to the key
// in one queue. A delayed proposer must never apply an operation that the origin has already resolved by
// itself. Clocks cannot guarantee that, but ballots can. The proposer may use only ballots up to
// Message.Until, and an origin that takes the operation back uses only higher ballots. Any Accept from the
// proposer is then either found by the origin's round or rejected by the quorum that made promises to that
// round.

// keepBit is set in the request number of a Forward whose change has been handed back before, and asks the receiver to
// keep it. Two owners may each take the other for the primary, and no owner would then propose the change. Request
// numbers begin below this bit.
const keepBit = 1 << 63

// forward sends o to an owner and starts the timeout for its reply.
func (s *Shard) forward(o *op, to ring.Node) {
	if o.change.writes() && o.forwards > 0 {
		s.forwardAnew(o, to)
		return
	}
	o.forwards++
	s.sendForward(o, to)
}

// forwardAnew is forward for a change whose ID may be too old to leave a window. It assigns a new ID, so the
// change must never be chosen under the old one.
func (s *Shard) forwardAnew(o *op, to ring.Node) {
	o.forwards++
	if ts, ok := s.issue(1, func() { s.enqueue(o) }); ok {
		o.id, o.observations = OpID{Time: ts, Node: s.cfg.Self}, nil
		s.sendForward(o, to)
	}
}

func (s *Shard) sendForward(o *op, to ring.Node) {
	o.to, o.forward, o.began = to, s.nextNumber(), s.now.Mono
	if len(o.handedBack) > 0 {
		o.forward |= keepBit
	}
	var until uint64
	if o.change.writes() {
		o.window = s.window(o)
		until = o.id.Time + ticks(o.window)
		s.forwarded[o.key] = append(s.forwarded[o.key], o)
	}
	o.until = until
	var timeout time.Duration
	if o.expiry.index != 0 {
		timeout = max(o.expiry.at-s.now.Mono, 1)
	}
	s.forwards[o.forward] = o
	n := o.forward
	s.timers.set(&o.waiting, s.now.Mono+s.forwardTimeout(o), func() {
		s.latency.noteOverdue(n, o.began)
		s.selector.avoid(to)
		s.forwardFailed(n, true)
	})
	c := o.change
	s.send(to, Message{Kind: MsgForward, Key: o.key, Round: n, Op: o.id, Until: until, Timeout: timeout, Change: &c})
}

// popTimeoutFactor multiplies the minimum timeout of a forwarded Pop.
const popTimeoutFactor = 5

// forwardTimeout returns how long to wait for the proposer of o. Only the proposer knows the value that a
// Pop removed, so a Pop gets a longer timeout, and the origin also waits for a late reply. If the caller's
// deadline is near, the timeout shrinks to leave time for a local retry.
func (s *Shard) forwardTimeout(o *op) time.Duration {
	minTimeout := s.cfg.ForwardMin
	if o.change.Kind == Pop {
		minTimeout *= popTimeoutFactor
	}
	timeout := min(max(4*s.latency.forward, s.contendedTime(o), minTimeout), s.latency.forwardMax())
	return max(s.leaveTimeForRetry(o, timeout), min(timeout, minTimeout)) + transferTime(&o.change)
}

// window returns how long another proposer may take for a change; see Config.Window. Like the timeout, it
// shrinks if the caller's deadline is near, because forwardFailed may have to wait for it to pass.
func (s *Shard) window(o *op) time.Duration {
	window := min(s.contendedTime(o), s.latency.forwardMax(), s.cfg.MaxDrift/2)
	return max(s.leaveTimeForRetry(o, window), s.cfg.Window) + transferTime(&o.change)
}

// leaveTimeForRetry limits a wait to a third of the time until the deadline of o. After the timeout of a
// Forward and its window, the last third remains for a local retry.
func (s *Shard) leaveTimeForRetry(o *op, wait time.Duration) time.Duration {
	if o.expiry.index == 0 {
		return wait
	}
	return min(wait, (o.expiry.at-s.now.Mono)/3)
}

// transferTime returns the time allowed for the data of a change to reach another proposer, and from there
// the owners.
func transferTime(c *Change) time.Duration { return 2 * time.Duration(c.size()>>10) * perKiB }

// forwardFailed takes a forwarded operation back and retries it. If delivered is set, the proposer may have
// received it, so a write becomes indeterminate.
func (s *Shard) forwardFailed(number uint64, delivered bool) {
	o := s.forwards[number]
	if o == nil {
		return
	}
	s.takeBack(o)
	if delivered {
		o.lateForwards = append(o.lateForwards, number)
		s.lateForwards[number] = o
	}
	if !o.change.writes() {
		s.dispatch(o)
		return
	}
	if !delivered {
		o.until = 0
		s.dispatch(o)
		return
	}
	o.indeterminate = true
	own := func() {
		s.passWindow(o.until)
		o.until = 0
		s.dispatch(o)
	}
	if s.clock.last > s.now.Wall+2*ticks(o.window) {
		// The logical clock is already ahead of the wall clock. Wait for the window to pass instead of
		// skipping it, or unresponsive nodes could push the clock forward without bound.
		s.timers.set(&o.waiting, s.now.Mono+o.window, own)
		return
	}
	own()
}

// takeBack stops waiting for the reply to the outstanding Forward of o.
func (s *Shard) takeBack(o *op) {
	delete(s.forwards, o.forward)
	s.timers.stop(&o.waiting)
	o.forward = 0
	if others := slices.DeleteFunc(s.forwarded[o.key], func(other *op) bool { return other == o }); len(others) > 0 {
		s.forwarded[o.key] = others
	} else {
		delete(s.forwarded, o.key)
	}
}

// passWindow advances the clock past a window that was granted to another node.
func (s *Shard) passWindow(until uint64) {
	if holds(ruleWindow) {
		s.clock.last = max(s.clock.last, until)
	}
}

// onForward runs an operation on behalf of another node.
func (s *Shard) onForward(from ring.Node, m *Message) {
	if m.Change.writes() && (m.Op.IsZero() || m.Until <= m.Op.Time) {
		return // no correct origin sends this
	}
	if m.Change.writes() && m.Until <= max(s.clock.Last(), s.now.Wall) && holds(ruleWindow) {
		// The window has closed, so no ballot of this node can carry the change.
		s.send(from, Message{Kind: MsgExpired, Key: m.Key, Round: m.Round})
		return
	}
	s.submit(&op{origin: from, originRound: m.Round, key: m.Key, id: m.Op, change: *m.Change, until: m.Until}, m.Timeout)
}

func (s *Shard) onResult(m *Message) {
	o := s.forwards[m.Round]
	if o == nil { // the operation has been taken back
		s.latency.observeLateReply(m.Round)
		if o := s.lateForwards[m.Round]; o != nil && s.acceptsLateResult(o, m.Result) {
			s.finish(o, *m.Result)
		}
		return
	}
	s.latency.observeForward(s.now.Mono - o.began)
	s.takeBack(o)
	s.finish(o, *m.Result)
}

// acceptsLateResult reports whether a late reply can be used as the result of o. A read that was served
// after the operation began is valid whenever it arrives. A Pop that removed a value is final, and no other
// node knows that value. Any other result is valid only if this node has not sent the change itself,
// because its own round may end differently.
func (s *Shard) acceptsLateResult(o *op, late *Result) bool {
	switch {
	case !o.change.writes():
		return late.Outcome == Done
	case late.Outcome != Done && late.Outcome != Refused:
		return false
	case o.change.Kind == Pop && late.Outcome == Done && late.Value.Live, !holds(ruleLateNothing):
		return true
	}
	q := s.queues[o.queueName()]
	return len(o.sent) == 0 && (q == nil || q.round == nil || !q.round.mayHaveWritten(o))
}

// onExpired handles a proposer's notice that the window has closed, or that it hands the change back. That
// proposer sends no late reply afterward.
func (s *Shard) onExpired(m *Message) {
	s.latency.observeLateReply(m.Round)
	if o := s.lateForwards[m.Round]; o != nil {
		delete(s.lateForwards, m.Round)
		o.lateForwards = slices.DeleteFunc(o.lateForwards, func(number uint64) bool { return number == m.Round })
		if o.awaitingLate && len(o.lateForwards) == 0 {
			o.waiting.fire()
		}
		return
	}
	if o := s.forwards[m.Round]; o != nil && o.until > max(m.Time, s.now.Wall) { // so it was not for lack of time
		o.handedBack = append(o.handedBack, o.to)
	}
	s.forwardFailed(m.Round, m.Doubt)
}

// returnExpired returns forwarded operations to their origins if ballot is beyond their window.
func (s *Shard) returnExpired(q *queue, ballot uint64) {
	for _, o := range slices.Clone(q.ops) {
		if o.origin == 0 || o.until == 0 || ballot <= o.until || !holds(ruleWindow) {
			continue
		}
		o.ended = true
		s.timers.stop(&o.expiry)
		delete(s.ops, o.number)
		q.ops = slices.Delete(q.ops, slices.Index(q.ops, o), slices.Index(q.ops, o)+1)
		s.send(o.origin, Message{Kind: MsgExpired, Key: o.key, Round: o.originRound, Doubt: o.indeterminate})
	}
}
