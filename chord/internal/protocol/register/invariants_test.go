package register

import "slices"

// checkInvariants panics if the state of the shard contradicts the comments of its types.
func (s *Shard) checkInvariants() {
	if s.err != nil {
		return
	}
	invariant(len(s.local) == 0, "local is empty")
	invariant(s.epoch == s.placement.Configuration().Epoch && s.term <= s.epoch, "epoch and term")
	if s.markSeq == 0 {
		invariant(s.durableMark == s.pendingMark, "no mark is pending")
	} else {
		invariant(s.durableMark <= s.pendingMark && s.synced < s.markSeq && s.markSeq <= s.seq, "a mark is pending")
	}
	s.checkWrites()
	s.checkOperations()
	s.checkQueues()
	s.latency.checkInvariants()
}

func (s *Shard) checkWrites() {
	last, before := map[string]uint64{}, s.synced
	for _, w := range s.unsynced {
		invariant(before < w.seq, "unsynced is in order")
		last[w.key], before = w.seq, w.seq
	}
	invariant(before <= s.seq, "only writes that were handed out are pending or durable")
	invariant(len(last) == len(s.pending), "pending has the keys of unsynced")
	for key, p := range s.pending {
		invariant(p.seq == last[key], "pending has the last write of a key")
	}
	for _, h := range s.heldMessages {
		invariant(h.seq > s.synced, "a held message waits for a write")
	}
	for _, h := range s.heldResults {
		invariant(h.seq > s.synced, "a held result waits for a write")
	}
}

func (s *Shard) checkOperations() {
	for n, o := range s.ops {
		invariant(o.number == n && !o.ended, "ops has the changes that have not ended")
		invariant(o.origin != 0 || s.callers[o.token] != nil, "a change has a caller")
		invariant(o.forward == 0 || s.forwards[o.forward] == o, "forwards has each outstanding Forward")
		invariant(slices.Contains(s.forwarded[o.key], o) == (o.forward != 0 && o.change.writes()), "forwarded has the forwarded writes")
	}
	for n, o := range s.forwards {
		invariant(o.forward == n && s.ops[o.number] == o, "forwards has only outstanding Forwards")
	}
	for n, r := range s.reads {
		invariant(r.number == n && s.callers[r.token] != nil, "a read has a caller")
		invariant(s.rounds[n] == nil && s.forwards[n] == nil && s.ops[n] == nil, "numbers are unique")
	}
}

func (s *Shard) checkQueues() {
	for _, q := range s.queues {
		invariant(q.round == nil || s.rounds[q.round.number] == q.round, "rounds has the round of each queue")
		for _, o := range q.ops {
			invariant(s.ops[o.number] == o && o.forward == 0, "a queued change has neither ended nor been forwarded")
		}
	}
	for n, r := range s.rounds {
		invariant(r.number == n && r.epoch == s.epoch, "a round belongs to the epoch")
		invariant(r.queue.round == r && s.queues[r.queue.name] == r.queue, "a round belongs to a queue")
	}
}

func (l *latencies) checkInvariants() {
	invariant(min(l.round, l.phase, l.forward, l.backlog.delay) >= 0, "no estimate is negative")
	invariant(max(l.phase, l.backlog.delay) <= l.cfg.Attempt, "phase and backlog are bounded")
	for i, d := range l.overdue {
		invariant(d == overdueForward{} || d.number%uint64(len(l.overdue)) == uint64(i), "overdue is indexed by number")
	}
}

func invariant(ok bool, what string) {
	if !ok {
		panic("register: invariant violated: " + what)
	}
}
