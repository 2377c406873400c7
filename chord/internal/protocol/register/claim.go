package register

import (
	"slices"

	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// This file holds the shard's part in a vote on a transaction, other than the holds in hold.go: it issues
// the ballot, checks the claims, and answers a member that settles the vote.

// VotePrefix is the key prefix of the registers that record the outcome of a vote that was not unanimous.
const VotePrefix = "\x00vote/"

// Claim is what a vote asks of one key.
type Claim struct {
	Key string
	// Base is the ballot that the key's cell must have. It is zero if there must be no cell.
	Base Ballot
	// Value is the value to write, or nil if the key is only read.
	Value *Value
	// Session means that the key is the register of a session that must be live, whatever its ballot.
	Session bool
}

// Objection is the reason why an owner cannot vote for a claim. The zero value means that it can.
type Objection uint8

// The objections.
const (
	// KeyHeld means that another open vote is in the way, or that it is a proposer's turn to write the key.
	KeyHeld Objection = 1 + iota
	// BaseDiffers means that the owner has another cell, or that the session is not live there.
	BaseDiffers
	// BallotRejected means that the ballot is not above the owner's promise or is too far from its clock,
	// or that the owner has forgotten cells that a new key's lineage claims to know.
	BallotRejected
)

// Peek returns this owner's cell of key, which may be neither durable nor chosen. It returns false if the
// cell is unreadable or the shard has stopped.
func (s *Shard) Peek(key string) (Cell, bool) {
	if s.err != nil {
		return Cell{}, false
	}
	cell, _, ok := s.load(key)
	return cell, ok
}

// Group returns the owners of key in the shard's epoch.
func (s *Shard) Group(key string) ring.Group { return s.placement.Group(key) }

// HeldAgainst reports whether an open vote is in the way of c.
func (s *Shard) HeldAgainst(c *Claim) bool {
	return s.held.byKey[c.Key].conflicts(c) && holds(ruleVoteConflict)
}

// Check returns this owner's objection to a claim at ballot. have is the result of Peek, with no input in
// between.
func (s *Shard) Check(now Now, ballot Ballot, c *Claim, have *Cell) Objection {
	switch {
	case !s.Observe(now, ballot.Time), ballot.Time+ticks(s.cfg.MaxDrift) < now.Wall:
		return BallotRejected
	case s.HeldAgainst(c), c.Value != nil && s.isYielded(c.Key, have.Accepted):
		return KeyHeld
	case c.Session && !have.Value.IsLiveSession() && holds(ruleVoteSession):
		return BaseDiffers
	case c.Session:
		return 0
	case have.Accepted != c.Base && holds(ruleVoteBase), s.fences.mayBeDead(s.cfg.Self, &have.Value):
		return BaseDiffers
	case c.Value == nil:
		return 0
	case !have.Accepted.Less(ballot), !s.acceptor.promised(c.Key, have.Accepted).Less(ballot) && holds(ruleVotePromise):
		return BallotRejected
	case have.IsZero() && c.Value.origin().Less(s.acceptor.forgot) && holds(ruleVoteForgot):
		return BallotRejected
	}
	return 0
}

// origin returns the stamp at which the lineage of v ends.
func (v *Value) origin() Ballot {
	if len(v.Lineage) == 0 {
		return Ballot{}
	}
	return v.Lineage[len(v.Lineage)-1].Write
}

// Missing returns the value on which a vote at the given time builds if a key has no cell. Owners have
// forgotten cells up to different points, so the lineage begins as late as a trimmed one could, and no earlier
// than forgot, the highest point that other owners have reported.
func (s *Shard) Missing(at uint64, forgot Ballot) Value {
	origin := maxBallot(ceiling(at-min(at, ticks(lineageAge))), maxBallot(forgot, s.acceptor.forgot))
	return Value{Lineage: []Past{{Write: origin}}}
}

// Forgot returns a bound on the ballots of all cells that this owner once accepted and no longer stores.
func (s *Shard) Forgot() Ballot { return s.acceptor.forgot }

// Outdated reports whether the shard knows of a newer fence than one of fences.
func (s *Shard) Outdated(fences []Fence) bool {
	_, _, old := s.fences.outdated(fences)
	return old && holds(ruleVoteFence)
}

// Observe makes all of the shard's later ballots higher than ts. It returns false if the shard has stopped,
// or if ts is too far ahead of the wall clock.
func (s *Shard) Observe(now Now, ts uint64) bool {
	return s.begin(now) && s.clock.observe(ts, now.Wall) == nil
}

// ReserveTime takes the timestamps between the shard's clock and ts, so that the shard never issues them,
// even after a restart. If it returns false, the caller must not use them, and should try again with new
// ones once the shard's writes are durable.
func (s *Shard) ReserveTime(ts uint64) bool {
	s.clock.last = max(s.clock.last, ts)
	if ts+ticks(s.markStep())/2 > s.durableMark {
		s.advanceMark(ts)
	}
	return ts <= s.durableMark
}

// ReserveBallot lets the next change to key skip Prepare and use ballot, provided that the key has no cell.
// The caller must ensure that this node has not used the ballot for the key, and that every other proposal
// for the key has a higher one.
func (s *Shard) ReserveBallot(key string, ballot Ballot) {
	s.reservations.put(key, reservedBallot{next: ballot})
}

// Preempt promises ballot for key, so that this owner refuses any later vote that writes the key at that
// ballot. If it returns true, the promise survives a restart once the shard's writes are durable.
func (s *Shard) Preempt(now Now, key string, ballot Ballot) bool {
	if !s.Observe(now, ballot.Time) {
		return false
	}
	cell, _, ok := s.load(key)
	if !ok {
		return false
	}
	if ballot.Time > s.pendingMark {
		if s.advanceMark(ballot.Time); ballot.Time > s.pendingMark {
			return false // a lower mark is being written
		}
	}
	s.acceptor.prepare(key, ballot, cell.Accepted)
	return true
}

// Preempted reports whether Preempt may have been called with ballot for a key that never has a cell.
func (s *Shard) Preempted(key string, ballot Ballot) bool {
	return !s.acceptor.promised(key, Ballot{}).Less(ballot)
}

// Includes reports whether the lineage of v shows that it is, or was built on, the write with the given stamp.
func (v *Value) Includes(write Ballot) bool {
	return slices.ContainsFunc(v.Lineage, func(p Past) bool { return p.Write == write && !p.Op.IsZero() })
}

// Repair stores a chosen cell that this owner has missed, unless a promise or an open vote prevents that.
func (s *Shard) Repair(now Now, key string, cell *Cell) {
	if s.begin(now) {
		s.readRepair(key, cell)
		s.followVote(key, &cell.Value)
	}
}
