package register

// A proposer normally resolves an indeterminate change by a round of its own. A distant owner cannot win one
// while a nearer owner keeps changing the key, because each of its ballots is outdated when it arrives. It
// receives that rival's proposals, though, and they show which values were chosen: a ballot is reserved only
// if the round that asked for it has succeeded.

// rival holds what a queue has seen of the proposals of other nodes.
type rival struct {
	// proposed is the latest proposed value, and next the ballot that its round asked the owners to promise.
	proposed Value
	next     Ballot
	// chosen is the latest value that is known to be chosen.
	chosen Value
}

// followRival records an Accept or an Offer of another node, if changes to its key are waiting.
func (s *Shard) followRival(m *Message) {
	q := s.queues[m.Key]
	if q == nil {
		return
	}
	if q.rival == nil {
		q.rival = &rival{}
	}
	if m.Cell.Accepted == q.rival.next {
		q.rival.chosen = q.rival.proposed
	}
	q.rival.proposed, q.rival.next = m.Cell.Value, m.Next
	if !holds(ruleRivalChosen) {
		q.rival.chosen = q.rival.proposed
	}
}

// followVote records a value that a vote has committed. It is chosen, and preempts rounds like any rival.
func (s *Shard) followVote(key string, v *Value) {
	s.observeProposal(key, v)
	if q := s.queues[key]; q != nil {
		q.rival = &rival{chosen: *v}
	}
}

// resolveByRival tries to resolve a waiting indeterminate change from a value that a rival got chosen. It ends
// a change that this value is built on. If the value is newer than the change and lacks it, so does every
// later one, because stamps only grow along a lineage. The change is then no longer indeterminate.
func (s *Shard) resolveByRival(q *queue, o *op) {
	if q.rival == nil || o.forwards > 0 { // the stamps of other proposers are not known
		return
	}
	chosen := &q.rival.chosen
	switch f, at := chosen.fateOf(o); {
	case f == fateApplied:
		res := o.resultOf(at, chosen)
		res.Answered, res.Owners = o.answered, o.owners
		s.finish(o, res)
	case f == fateNotApplied && (o.sent[len(o.sent)-1].write.Time < chosen.Write().Time || !holds(ruleRivalNewer) && len(chosen.Lineage) > 0):
		o.indeterminate, o.sent, o.firstSent = false, nil, firstRound{}
	}
}
