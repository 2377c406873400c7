package register

import (
	"time"

	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// This file holds the keys of open votes; chord/internal/protocol/vote has the protocol. While a member's vote
// for a transaction is open, the transaction may already have committed. Whatever would reveal or replace
// the cells that it depends on therefore waits:
//
//	the vote          what waits
//	writes the key    reads, Prepares and every new cell
//	reads the key     every new cell
//	needs a session   a cell in which the session is not live

// maxHeldBytes limits the data of the requests that wait for the votes of one shard.
const maxHeldBytes = 32 << 20

// maxYielded limits the keys of one shard on which votes yield to a proposer.
const maxYielded = 1024

// hold counts the open votes on one key.
type hold struct {
	writers, readers, sessions int
	// waiting holds the requests to repeat when the last of those votes closes, and bytes their size.
	waiting []func()
	bytes   int
	// proposed is set if an Accept or an offer is among them.
	proposed bool
}

// holdTable holds the keys of a shard's open votes.
type holdTable struct {
	byKey          map[string]*hold
	waiting, bytes int // totals of all holds
	yielded        map[string]yield
}

// yield records that a proposer has lost a round to a vote. A vote needs one round trip and always has the
// newest ballot, so a series of votes on the key would preempt every further round too. The owner therefore
// refuses to vote on writes to the key until it accepts another cell, or the proposer has had time to retry.
type yield struct {
	cell  Ballot // of the vote
	until time.Duration
}

// yieldKey starts a yield, unless the cell that a vote has just stored at ballot has been replaced already.
func (s *Shard) yieldKey(key string, ballot Ballot) {
	if s.pending[key].cell.Accepted != ballot {
		return
	}
	if s.held.yielded == nil || len(s.held.yielded) >= maxYielded {
		s.held.yielded = map[string]yield{}
	}
	s.held.yielded[key] = yield{ballot, s.now.Mono + s.cfg.Attempt + s.latency.phaseSyncs()}
}

// isYielded reports whether votes must not write key, whose cell has the ballot accepted.
func (s *Shard) isYielded(key string, accepted Ballot) bool {
	if s.preempted[key] != nil || s.now.Mono < s.givesWayUntil(key) {
		return true
	}
	y, ok := s.held.yielded[key]
	return ok && y.cell == accepted && s.now.Mono < y.until
}

// count returns the counter that a claim belongs to.
func (h *hold) count(c *Claim) *int {
	switch {
	case c.Value != nil:
		return &h.writers
	case c.Session:
		return &h.sessions
	}
	return &h.readers
}

// conflicts reports whether a new vote with the claim c must be refused. Readers share a key, but none is
// admitted while a request waits, or overlapping readers could starve it.
func (h *hold) conflicts(c *Claim) bool {
	return h != nil && (c.Value != nil || h.writers > 0 || len(h.waiting) > 0)
}

// writeHeld reports whether an open vote writes key.
func (s *Shard) writeHeld(key string) bool {
	h := s.held.byKey[key]
	return h != nil && h.writers > 0
}

// blocksCell reports whether an open vote forbids storing v at key.
func (s *Shard) blocksCell(key string, v *Value) bool {
	switch h := s.held.byKey[key]; {
	case h == nil:
		return false
	case h.writers > 0:
		return holds(ruleHoldAccepts)
	case h.readers > 0:
		return holds(ruleHoldReadSet)
	}
	return !v.IsLiveSession() && holds(ruleHoldSession)
}

// parkRead makes a Read wait if an open vote writes its key, and reports whether it did. This node's own
// stale reads do not wait, so that an isolated member still answers them.
func (s *Shard) parkRead(from ring.Node, m *Message) bool {
	if !s.writeHeld(m.Key) || !holds(ruleHoldReads) {
		return false
	}
	if r := s.reads[m.Round]; from == s.cfg.Self && r != nil && r.stale {
		return false
	}
	s.parkMessage(from, m)
	return true
}

// parkPrepare makes a request for a promise wait if an open vote writes its key, and reports whether it did.
func (s *Shard) parkPrepare(from ring.Node, m *Message) bool {
	if !s.writeHeld(m.Key) || !holds(ruleHoldPrepares) {
		return false
	}
	s.parkMessage(from, m)
	return true
}

// parkAccept makes a request to store m.Cell wait if an open vote forbids that, and reports whether it did.
func (s *Shard) parkAccept(from ring.Node, m *Message) bool {
	if !s.blocksCell(m.Key, &m.Cell.Value) {
		return false
	}
	s.held.byKey[m.Key].proposed = true
	s.parkMessage(from, m)
	return true
}

// parkMessage delivers m again once its key is released, which checks its epoch again. If too much is
// waiting, the message is lost.
func (s *Shard) parkMessage(from ring.Node, m *Message) {
	again := *m
	s.awaitRelease(m.Key, m.Size(), func() { s.step(from, &again) })
}

// parkCopy makes the copy of a newer cell wait if an open vote forbids storing it, and reports whether it
// did.
func (s *Shard) parkCopy(token uint64, key string, have, cell *Cell, retry func()) bool {
	if !have.Accepted.Less(cell.Accepted) || !s.blocksCell(key, &cell.Value) || !holds(ruleHoldCopies) {
		return false
	}
	if !s.awaitRelease(key, cell.Value.Size(), retry) {
		s.answerCaller(Result{Token: token, Outcome: Overloaded})
	}
	return true
}

// awaitRelease calls retry once no vote holds key. It returns false if too much is waiting already.
func (s *Shard) awaitRelease(key string, size int, retry func()) bool {
	if s.held.waiting >= s.cfg.MaxWaiting || s.held.bytes+size > maxHeldBytes {
		return false
	}
	h := s.held.byKey[key]
	h.waiting, h.bytes = append(h.waiting, retry), h.bytes+size
	s.held.waiting, s.held.bytes = s.held.waiting+1, s.held.bytes+size
	return true
}

// Hold holds the key of a claim for an open vote at ballot, until Release. Check must have had no objection,
// unless the vote is being restored after a restart.
func (s *Shard) Hold(ballot Ballot, c *Claim) {
	h := s.held.byKey[c.Key]
	if h == nil {
		if s.held.byKey == nil {
			s.held.byKey = map[string]*hold{}
		}
		h = &hold{}
		s.held.byKey[c.Key] = h
	}
	*h.count(c)++
	if c.Value != nil && ballot.Time > s.durableMark {
		s.advanceMark(ballot.Time) // peers recognize a stale data directory by its marks
	}
}

// Release ends a Hold. If the transaction has committed, it first stores the claim's value at ballot. The
// caller must persist the writes of all of a vote's claims atomically, along with the vote's removal.
func (s *Shard) Release(now Now, ballot Ballot, c *Claim, committed bool) {
	if !s.begin(now) {
		return
	}
	if committed && c.Value != nil {
		s.clock.last = max(s.clock.last, ballot.Time)
		s.storeCell(c.Key, Cell{Accepted: ballot, Value: *c.Value})
		s.followVote(c.Key, c.Value)
	}
	h := s.held.byKey[c.Key]
	if *h.count(c)--; h.writers+h.readers+h.sessions > 0 {
		return
	}
	delete(s.held.byKey, c.Key)
	s.held.waiting, s.held.bytes = s.held.waiting-len(h.waiting), s.held.bytes-h.bytes
	for _, retry := range h.waiting {
		retry()
	}
	if h.proposed && committed && c.Value != nil {
		s.yieldKey(c.Key, ballot)
	}
	s.drain()
}
