package register

import (
	"math/bits"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// read is a linearizable read in progress. It ends when a quorum of owners reports the same accepted
// ballot. That is sufficient, because any operation that finished before the read began left its ballot, or
// a higher one, at a quorum, and all quorums intersect. A ballot on which a quorum agrees is therefore at
// least that new, and it is chosen.
type read struct {
	number   uint64
	token    uint64
	term     uint64 // see ReadIn
	key      string
	group    ring.Group
	stale    bool
	fetch    bool // see Fetch
	askedAll bool // all owners have been asked
	// began is when the first owners were asked, and repeated when all were.
	began, repeated time.Duration
	// awaited is the set of owners that were asked first, and have yet to reply.
	awaited uint16
	// replied is the set of owners that have replied. accepted holds the ballot of each, and cells its cell
	// if it sent one.
	replied  uint16
	accepted [ring.MaxGroup]Ballot
	cells    [ring.MaxGroup]*Cell
	expiry   timer
	hedge    timer
}

// Read starts a linearizable read, whose result is identified by token. If stale is set, it returns the
// first owner's answer instead. The timeout is measured from now, and 0 means no timeout.
func (s *Shard) Read(now Now, token uint64, key string, stale bool, timeout time.Duration) {
	s.ReadIn(now, token, AnyTerm, key, stale, timeout)
}

// ReadIn is like Read, for a caller that may read only in one term; see SubmitIn.
func (s *Shard) ReadIn(now Now, token, term uint64, key string, stale bool, timeout time.Duration) {
	s.startRead(now, &read{token: token, term: term, key: key, stale: stale}, timeout)
}

// Fetch is like ReadIn, but also returns the whole cell, on which a vote can build. Result.Cell is nil if the
// owners disagreed, and the read became a round. That never happens to a stale read.
func (s *Shard) Fetch(now Now, token, term uint64, key string, stale bool, timeout time.Duration) {
	s.startRead(now, &read{token: token, term: term, key: key, stale: stale, fetch: true}, timeout)
}

func (s *Shard) startRead(now Now, r *read, timeout time.Duration) {
	token, term, key := r.token, r.term, r.key
	if !s.begin(now) || s.refusesTerm(token, term) {
		return
	}
	if len(s.reads) >= s.cfg.MaxWaiting && !unblocksOthers(key) {
		s.answerCaller(Result{Token: token, Outcome: Overloaded})
		return
	}
	r.number, r.group = s.nextNumber(), s.placement.readers(key)
	s.reads[r.number] = r
	s.callers[token] = func() { s.abandonRead(r) }
	if timeout > 0 {
		s.timers.set(&r.expiry, s.deadline(timeout), func() { s.abandonRead(r) })
	}
	s.sendReads(r)
	s.drain()
}

// sendReads sends the read to the smallest set of owners that can answer it: this node first, unless its
// disk has made it fall behind, and then the nearest responsive owners. Only the first owner is asked for the value.
func (s *Shard) sendReads(r *read) {
	if r.stale {
		r.group = r.group.Old() // a new owner may not have copied the key yet
	}
	var asked uint16
	ask := func(i int) {
		s.send(r.group.Owner(i), Message{Kind: MsgRead, Key: r.key, Round: r.number, Digest: asked != 0})
		asked |= 1 << i
	}
	enough := func() bool { return r.stale && asked != 0 || r.group.Quorum(asked) }
	behind := s.selector.mayBeBehind(r.key) && s.selector.quorumHasRoom(r.key, &r.group)
	if i := r.group.Index(s.cfg.Self); i >= 0 && s.cfg.Cells != nil && !behind {
		ask(i)
	}
	order := s.selector.distances.nearestFirst(&r.group)
	for _, i := range order[:r.group.Len()] {
		if !enough() && asked>>i&1 == 0 && s.selector.readable(r.group.Owner(int(i))) {
			ask(int(i))
		}
	}
	r.began, r.awaited = s.now.Mono, asked
	if !enough() {
		s.readAll(r)
		return
	}
	s.hedgeRead(r)
}

// hedgeRead asks all owners once the first ones are late. The backlog may grow while it waits.
func (s *Shard) hedgeRead(r *read) {
	if due := r.began + s.latency.hedge() + s.latency.backlogTime(r); s.now.Mono < due {
		s.timers.set(&r.hedge, due, func() { s.hedgeRead(r) })
		return
	}
	s.readAll(r)
}

// readAll asks all owners for their complete cells.
func (s *Shard) readAll(r *read) {
	if r.askedAll {
		return
	}
	r.askedAll, r.repeated = true, s.now.Mono
	r.replied = 0
	for _, o := range r.group.Owners() {
		s.send(o, Message{Kind: MsgRead, Key: r.key, Round: r.number})
	}
	wait := 2*s.cfg.Hedge + s.latency.pings.farthest + 2*s.latency.syncTime + s.latency.backlogTime(r)
	s.timers.set(&r.hedge, s.now.Mono+wait, func() { s.onReadTimeout(r) })
}

// settleTrips is about how many round trips the members need to settle the vote of a dead coordinator.
const settleTrips = 8

// onReadTimeout escalates a read that all owners have had time to answer. If no quorum has answered, a vote
// may hold the key, and the read gets time for that to be settled. An identity change would wait for the vote
// as well, or for a primary that has died with it.
func (s *Shard) onReadTimeout(r *read) {
	if wait := settleTrips * s.latency.pings.farthest; wait > 0 && !r.stale && !r.group.Quorum(r.replied) {
		s.timers.set(&r.hedge, s.now.Mono+wait, func() { s.escalateRead(r) })
		return
	}
	s.escalateRead(r)
}

// escalateRead turns a read on which the owners disagree into an identity change.
func (s *Shard) escalateRead(r *read) {
	if r.stale {
		r.askedAll = false // no owner has answered, so ask again
		s.readAll(r)
		return
	}
	var timeout time.Duration
	if r.expiry.index != 0 {
		timeout = max(r.expiry.at-s.now.Mono, 1)
	}
	s.removeRead(r)
	s.submit(&op{token: r.token, term: r.term, key: r.key, change: Change{Kind: Identity}}, timeout)
}

func (s *Shard) onCell(from ring.Node, m *Message) {
	if round := s.rounds[m.Round]; round != nil {
		if round.phase == phaseConfirm {
			s.onConfirm(round, from, m.Cell.Accepted)
		}
		return
	}
	r := s.reads[m.Round]
	if r == nil {
		return
	}
	i := r.group.Index(from)
	if i < 0 {
		return
	}
	r.awaited &^= 1 << i
	r.replied |= 1 << i
	r.accepted[i] = m.Cell.Accepted
	if !m.Digest {
		cell := m.Cell
		r.cells[i] = &cell
	}
	s.checkReadQuorum(r, i)
}

// checkReadQuorum completes or escalates the read if the replies so far allow it. The newest reply is from
// owner i.
func (s *Shard) checkReadQuorum(r *read, i int) {
	if r.stale {
		if r.cells[i] != nil {
			s.answerRead(r, r.cells[i])
		}
		return
	}
	b := r.accepted[i]
	var agree uint16
	var cell *Cell
	for j := range r.group.Len() {
		if r.replied>>j&1 == 1 && r.accepted[j] == b {
			agree |= 1 << j
			if c := r.cells[j]; c != nil && c.Accepted == b {
				cell = c
			}
		}
	}
	if !holds(ruleReadBack) && r.group.Quorum(r.replied) {
		s.answerRead(r, r.newest())
		return
	}
	switch {
	case r.group.Quorum(agree) && b.IsZero():
		s.answerRead(r, &Cell{})
	case r.group.Quorum(agree) && cell != nil:
		s.answerRead(r, cell)
	case !r.askedAll && r.group.Quorum(r.replied):
		s.readAll(r)
	case r.replied == r.group.All():
		s.escalateRead(r)
	}
}

// newest returns the received cell with the highest ballot.
func (r *read) newest() *Cell {
	best := &Cell{}
	for _, c := range r.cells[:r.group.Len()] {
		if c != nil && best.Accepted.Less(c.Accepted) {
			best = c
		}
	}
	return best
}

func (s *Shard) answerRead(r *read, c *Cell) {
	s.latency.observeBacklog(r)
	s.removeRead(r)
	if i := r.group.Index(s.cfg.Self); i >= 0 && s.cfg.Cells != nil && !r.stale && r.replied>>i&1 == 1 && r.accepted[i].Less(c.Accepted) {
		s.readRepair(r.key, c)
	}
	res := Result{
		Token: r.token, Outcome: Done, Index: c.Value.Index(), Value: c.Value.forCaller(),
		Answered: bits.OnesCount16(r.replied), Owners: r.group.Len(),
	}
	if r.fetch {
		cell := *c
		res.Cell = &cell
	}
	s.answerCaller(res)
}

// abandonRead ends a read that has timed out, was canceled, or has outlived its term.
func (s *Shard) abandonRead(r *read) {
	s.removeRead(r)
	s.answerCaller(Result{
		Token: r.token, Outcome: NoQuorum, Answered: bits.OnesCount16(r.replied), Owners: r.group.Len(),
	})
}

func (s *Shard) removeRead(r *read) {
	s.timers.stop(&r.expiry)
	s.timers.stop(&r.hedge)
	delete(s.reads, r.number)
}
