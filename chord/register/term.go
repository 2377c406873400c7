package register

import "time"

// A term is a run of epochs in which the ring serves hosts without a break, or belongs to one
// restore; see ring.Configuration.Continues. An operation that is submitted in a term is proposed
// only in epochs of that term, and acceptors take only proposals of their own epoch. So no owner
// accepts it after it has entered the next term, however long the operation was held up.

// AnyTerm is the term of operations that may go on through a restore, such as changes of the ring.
const AnyTerm = 0

// Term identifies the current term by the first of its epochs that this shard worked in.
func (s *Shard) Term() uint64 { return s.term }

// SubmitIn is Submit for a caller that may write only in one term. When that term is over the
// operation ends as it does when its time is up: with NoQuorum, or Unknown if it may have been
// accepted.
func (s *Shard) SubmitIn(now Now, token, term uint64, key string, c Change, timeout time.Duration) {
	if !s.begin(now) || s.refusesTerm(token, term) {
		return
	}
	s.submit(&op{token: token, term: term, key: key, change: c}, timeout)
	s.drain()
}

// refusesTerm answers a caller whose term is over, and reports whether it did.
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
		case o.origin == 0 && (o.term == AnyTerm || !holds(ruleTermEnds)):
		case o.origin == 0, o.told.Outcome != 0:
			s.end(o)
		case holds(ruleHandBack):
			s.handBack(o)
		}
	}
	for _, n := range sortedKeys(s.reads) {
		if r := s.reads[n]; r.term != AnyTerm && holds(ruleTermEnds) {
			s.endRead(r)
		}
	}
}

// handBack returns a forwarded operation to its origin, which tries again if the operation may
// outlive the term.
func (s *Shard) handBack(o *op) {
	doubt := s.unfinished(o).Outcome == Unknown
	s.retire(o)
	s.send(o.origin, Message{Kind: MsgExpired, Key: o.key, Round: o.askRound, Doubt: doubt})
}
