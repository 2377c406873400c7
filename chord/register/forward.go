package register

import (
	"slices"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// Forwarding hands an operation to another node, the proposer, which keeps the
// changes of a key in one queue. What must never happen is that a late proposer
// applies an operation which its origin has meanwhile settled by itself. Clocks
// can not rule that out, ballots can: the proposer may use only ballots up to
// Until, and the origin takes an operation back only at ballots above it. Then
// any Accept of the proposer is either found by the origin's round or refused by
// a quorum that promised it.

// forward sends o to an owner and waits for its answer.
func (s *Shard) forward(o *op, to ring.Node) {
	o.to, o.forward, o.began = to, s.number(), s.now.Mono
	o.forwards++
	if o.change.writes() && o.forwards > 1 {
		// A fresh window, also for the name: the last proposer never used it.
		ts, ok := s.issue(1, func() { s.enqueue(o) })
		if !ok {
			o.forward = 0
			return
		}
		o.id = OpID{Time: ts, Node: s.cfg.Self}
	}
	var until uint64
	if o.change.writes() {
		until = o.id.Time + ticks(s.window(&o.change))
	}
	o.until = until
	var timeout time.Duration
	if o.expiry.place != 0 {
		timeout = max(o.expiry.at-s.now.Mono, 1)
	}
	s.forwards[o.forward] = o
	n := o.forward
	s.timers.set(&o.waiting, s.now.Mono+s.patience(o), func() {
		s.overdue[n%uint64(len(s.overdue))] = overdue{n, o.began}
		s.avoid(to)
		s.forwardFailed(n, true)
	})
	c := o.change
	s.send(to, Message{Kind: MsgForward, Key: o.key, Round: n, Op: o.id, Until: until, Timeout: timeout, Change: &c})
}

// popPatience is how many times as long as for other changes a node waits at least for
// another that proposes a Pop.
const popPatience = 5

// patience is how long to wait for another proposer. What a Pop took nobody else can
// tell, so for that it is longer, and the answer is also waited for when it is late.
// Where the caller has little time enough of it is left to do without the other.
func (s *Shard) patience(o *op) time.Duration {
	least := s.cfg.ForwardMin
	if o.change.Kind == Pop {
		least *= popPatience
	}
	usual := min(max(4*s.answer, least), s.cfg.ForwardMax)
	if o.expiry.place != 0 {
		usual = min(usual, max((o.expiry.at-s.now.Mono)/3, least))
	}
	return usual + onTheWay(&o.change)
}

// window is how long another proposer may take for a change; see Config.Window.
func (s *Shard) window(c *Change) time.Duration { return s.cfg.Window + onTheWay(c) }

// onTheWay is how long the data of a change may be on its way to another proposer, and on
// from there to the owners.
func onTheWay(c *Change) time.Duration { return 2 * time.Duration(c.size()>>10) * perKiB }

// overdue is a Forward whose answer is late, or will never come. Only if it comes it is of use to
// wait longer for others: one that has died must not make everybody patient.
type overdue struct {
	number uint64
	began  time.Duration
}

// belated learns from an answer that comes late. That of a process which stood still says little.
func (s *Shard) belated(number uint64) {
	if d := &s.overdue[number%uint64(len(s.overdue))]; d.number == number && number != 0 {
		s.answer += (min(s.now.Mono-d.began, s.cfg.ForwardMax) - s.answer) / 2
		*d = overdue{}
	}
}

// avoid passes a silent node over for a while.
func (s *Shard) avoid(node ring.Node) {
	p := s.peers[node]
	p.avoid = s.now.Mono + s.cfg.Avoid
	s.peers[node] = p
}

// forwardFailed takes an operation back. With delivered the proposer may have
// it, so that from here on it is in doubt.
func (s *Shard) forwardFailed(number uint64, delivered bool) {
	o := s.forwards[number]
	if o == nil {
		return
	}
	s.takeBack(o)
	if delivered {
		o.late = append(o.late, number)
		s.owed[number] = o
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
	o.doubt = true
	own := func() {
		s.passWindow(o.until)
		o.until = 0
		s.dispatch(o)
	}
	if window := s.window(&o.change); s.clock.last > s.now.Wall+2*ticks(window) {
		// The clock is ahead of the wall's already. Let time pass in place of the
		// window, or nodes that stay silent would drive it on without end.
		s.timers.set(&o.waiting, s.now.Mono+window, own)
		return
	}
	own()
}

func (s *Shard) takeBack(o *op) {
	delete(s.forwards, o.forward)
	s.timers.stop(&o.waiting)
	o.forward = 0
}

// passWindow moves the clock beyond a window that was given away.
func (s *Shard) passWindow(until uint64) {
	if holds(ruleWindow) {
		s.clock.last = max(s.clock.last, until)
	}
}

// onForward runs an operation for another node.
func (s *Shard) onForward(from ring.Node, m *Message) {
	if m.Change.writes() && (m.Op.IsZero() || m.Until <= m.Op.Time) {
		return // no origin sends this
	}
	if m.Change.writes() && m.Until <= max(s.clock.Last(), s.now.Wall) && holds(ruleWindow) {
		// Its window has closed: no ballot of ours can carry it.
		s.send(from, Message{Kind: MsgExpired, Key: m.Key, Round: m.Round})
		return
	}
	s.submit(&op{origin: from, askRound: m.Round, key: m.Key, id: m.Op, change: *m.Change, until: m.Until}, m.Timeout)
}

func (s *Shard) onResult(m *Message) {
	o := s.forwards[m.Round]
	if o == nil { // taken back meanwhile
		s.belated(m.Round)
		if o := s.owed[m.Round]; o != nil && s.takes(o, m.Result) {
			s.finish(o, *m.Result)
		}
		return
	}
	s.answer += (s.now.Mono - o.began - s.answer) / 8
	s.takeBack(o)
	s.finish(o, *m.Result)
}

// takes reports whether a late answer counts. What was read after the operation began is right
// whenever it comes. What a Pop took it took for good, and nobody else can tell. What else became of
// a change stands only while this node has not sent it too: its own round may end otherwise.
func (s *Shard) takes(o *op, late *Result) bool {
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

// onExpired: the proposer gave up because the window had closed. It will not answer late either.
func (s *Shard) onExpired(m *Message) {
	s.belated(m.Round)
	if o := s.owed[m.Round]; o != nil {
		delete(s.owed, m.Round)
		o.late = slices.DeleteFunc(o.late, func(number uint64) bool { return number == m.Round })
		if o.listening && len(o.late) == 0 {
			o.waiting.fire()
		}
		return
	}
	s.forwardFailed(m.Round, m.Doubt)
}
