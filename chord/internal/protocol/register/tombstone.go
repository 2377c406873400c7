package register

import (
	"slices"
	"time"
)

// This file holds the shard's part in tombstone collection, and Rewrite, which brings lagging owners up to
// date.
//
// Two rules keep a deleted value from coming back. First, every owner in one final epoch must hold the
// tombstone before any of them forgets it. Otherwise an owner that still has the previous value would
// restore it. Second, an owner that forgets a tombstone raises its floor to that tombstone, and so keeps
// rejecting what the tombstone would have rejected. Otherwise a late Accept or a late copy of the deleted
// value would succeed.

// Forgettable reports whether this owner can no longer send or accept anything for key that is older than
// the tombstone accepted at ballot. That is the case if it durably holds exactly that tombstone, or durably
// holds nothing and has a floor at or above ballot, as it does after Forget. Forgettable returns false in
// another epoch, in a joint epoch (see Learn), if this node does not own key, and if an open vote writes it.
func (s *Shard) Forgettable(epoch uint64, key string, ballot Ballot) bool {
	if s.err != nil || epoch != s.epoch || s.joint() && holds(ruleForgetFinal) || ballot.IsZero() || !s.owns(key) {
		return false
	}
	if _, pending := s.pending[key]; pending || s.writeHeld(key) && holds(ruleHoldForget) {
		return false
	}
	cell, _, ok := s.load(key)
	if !ok {
		return false
	}
	if cell.IsZero() {
		return !s.acceptor.floor.Less(ballot)
	}
	return cell.Accepted == ballot && cell.Value.IsTombstone()
}

// Forget removes the tombstone that this owner accepted at ballot, and raises the floor in its place. The
// caller must know that Forgettable returned true at every owner of key in epoch. The result is Done once
// the tombstone is gone from the disk. It is Refused in another epoch, in a joint epoch, and if this node
// does not durably hold exactly that tombstone.
func (s *Shard) Forget(now Now, token uint64, epoch uint64, key string, ballot Ballot) {
	if !s.begin(now) {
		return
	}
	s.forget(token, epoch, key, ballot)
	s.drain()
}

func (s *Shard) forget(token, epoch uint64, key string, ballot Ballot) {
	answer := func(o Outcome) { s.answerCaller(Result{Token: token, Outcome: o}) }
	if epoch != s.epoch || s.joint() && holds(ruleForgetFinal) || ballot.IsZero() || !s.owns(key) {
		answer(Refused)
		return
	}
	if _, pending := s.pending[key]; pending || s.writeHeld(key) && holds(ruleHoldForget) {
		answer(Refused)
		return
	}
	cell, _, ok := s.loadFor(token, key)
	if !ok {
		return
	}
	if cell.Accepted != ballot || !cell.Value.IsTombstone() {
		answer(Refused)
		return
	}
	// The floor must also cover the stamp, which may be above the ballot. The next write needs a higher
	// stamp, and an indeterminate operation below the stamp may be part of the forgotten lineage.
	bound := ballot.Time
	if holds(ruleForgetStamp) {
		bound = max(bound, cell.Value.Write().Time)
	}
	floor := maxBallot(s.acceptor.promised(key, cell.Accepted), ceiling(bound))
	if floor.Time > s.durableMark {
		// A restart must not lower the floor, so the mark has to cover it first.
		if len(s.parked) >= s.cfg.MaxWaiting {
			answer(Overloaded)
			return
		}
		s.advanceMark(floor.Time)
		s.parked = append(s.parked, func() { s.forget(token, epoch, key, ballot) })
		return
	}
	s.acceptor.forget(key, floor)
	s.reservations.take(key)
	seq := s.write(Write{Key: key, Drop: true})
	s.addPending(key, Cell{}, seq)
	s.heldResults = append(s.heldResults, heldResult{seq, Result{Token: token, Outcome: Done}})
}

// Rewrite gets the chosen value of key accepted again at a new ballot, so that every reachable owner holds
// the same cell. It writes nothing if no owner has a cell. The result is Done on success; see Submit for
// the other outcomes and for the timeout.
func (s *Shard) Rewrite(now Now, token uint64, key string, timeout time.Duration) {
	if !s.begin(now) {
		return
	}
	s.rewrite(token, key, timeout)
	s.drain()
}

func (s *Shard) rewrite(token uint64, key string, timeout time.Duration) {
	s.submit(&op{token: token, key: key, change: Change{Kind: Identity}, force: true}, timeout)
}

// forced reports whether the round must run the accept phase, even without a change, to update all owners.
func (r *round) forced() bool {
	return slices.ContainsFunc(r.ops, func(o *op) bool { return o.force })
}

// emptyValue returns the value of a key for which no promise of the round reported a cell. Earlier writes
// up to r.forgot may have been forgotten. The lineage records that limit, so that later values do not claim
// to know the history below it.
func (r *round) emptyValue() Value {
	if r.forgot.IsZero() {
		return Value{}
	}
	return Value{Lineage: []Past{{Write: r.forgot}}}
}

// neverChosen reports whether an indeterminate operation cannot have been chosen, although no promise of the round
// reported a cell and some owner may have forgotten one. An owner that has just restarted always says that it may.
//
// Had the operation been chosen, a tombstone at or above its first ballot would have been collected since. Every
// owner must agree to that, and from then on has either a cell or a floor at or above the tombstone; see
// Forgettable. So it has not happened if this node has been an owner all along and has neither.
func (s *Shard) neverChosen(r *round, o *op) bool {
	key, first := r.queue.key, o.firstSent
	if r.agreeing(Ballot{}) != r.yes || first.ballot.IsZero() || first.epoch != s.epoch || !s.owns(key) {
		return false
	}
	cell, _, ok := s.load(key)
	if !ok || !cell.IsZero() {
		return false
	}
	return s.acceptor.floor.Less(first.ballot) || !holds(ruleForgetOwn)
}
