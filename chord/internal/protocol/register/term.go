package register

import "time"

// A term is a run of epochs during which the ring serves hosts without interruption, or belongs to one
// restore; see ring.Configuration.Continues. An operation that is submitted in a term is proposed only in
// epochs of that term, and acceptors accept only proposals from their own epoch. An owner that has entered
// the next term therefore never accepts the operation, however long it was delayed.

// AnyTerm is the term of operations that may continue across a restore, such as ring changes.
const AnyTerm = 0

// Term identifies the current term by the first of its epochs that this shard worked in.
func (s *Shard) Term() uint64 { return s.term }

// SubmitIn is like Submit, for a caller that may write only in one term. When that term ends, the operation
// ends as if it had timed out: with NoQuorum, or with Unknown if it may have been accepted.
func (s *Shard) SubmitIn(now Now, token, term uint64, key string, c Change, timeout time.Duration) {
	if !s.begin(now) || s.refusesTerm(token, term) {
		return
	}
	s.submit(&op{token: token, term: term, key: key, change: c}, timeout)
	s.drain()
}

// refusesTerm fails the caller's operation if its term has ended, and reports whether it did.
func (s *Shard) refusesTerm(token, term uint64) bool {
	if term == AnyTerm || term == s.term || !holds(ruleTermOver) {
		return false
	}
	s.answerCaller(Result{Token: token, Outcome: NoQuorum})
	return true
}

// beginTerm begins a term with the current epoch, and ends the operations of the previous one.
func (s *Shard) beginTerm() {
	s.term = s.epoch
	for _, n := range sortedKeys(s.ops) {
		switch o := s.ops[n]; {
		case o.origin == 0:
			if o.term != AnyTerm && holds(ruleTermEnds) {
				s.abandon(o)
			}
		case o.delayed.Outcome != 0:
			s.abandon(o)
		case holds(ruleHandBack):
			s.returnToOrigin(o)
		}
	}
	for _, n := range sortedKeys(s.reads) {
		if r := s.reads[n]; r.term != AnyTerm && holds(ruleTermEnds) {
			s.abandonRead(r)
		}
	}
}

// mustClear reports whether a restore has voided a value. In a clearing configuration, every owner reads each value of
// a host's key as a tombstone with the same ballot, so owners still agree on what a ballot holds. That includes the
// cells that it copies from owners that have yet to clear their own.
func (s *Shard) mustClear(key string, v *Value) bool {
	return s.placement.Configuration().Clearing() && !isHidden(key) && (!v.IsTombstone() || v.Undo != nil)
}

// returnToOrigin returns a forwarded operation to its origin, which retries it if the operation may outlive
// the term.
func (s *Shard) returnToOrigin(o *op) {
	indeterminate := s.abandonedResult(o).Outcome == Unknown
	s.retire(o)
	s.send(o.origin, Message{Kind: MsgExpired, Key: o.key, Round: o.originRound, Doubt: indeterminate})
}
