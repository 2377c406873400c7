package register

import "time"

// issue issues n consecutive timestamps and returns the last one. None is above the durable high-water
// mark. A restarted shard begins at the mark, so it never issues one of them again. If the mark is too low,
// issue returns false, and calls resume once a higher mark is durable.
func (s *Shard) issue(n int, resume func()) (last uint64, ok bool) {
	next := max(s.clock.Last(), s.now.Wall) + uint64(n)
	if next > s.durableMark {
		s.advanceMark(next)
		s.parked = append(s.parked, resume)
		return 0, false
	}
	last = s.clock.next(s.now.Wall, n)
	if last > s.durableMark {
		panic("register: issued a timestamp above the high-water mark")
	}
	if ahead := s.durableMark - last; ahead < ticks(s.markStep())/2 {
		s.advanceMark(last)
	}
	return last, true
}

// NewID issues a timestamp, and returns it as the Index of a Done result for token. Combined with this
// node's ID, it forms a ballot that this shard has never used and never will, even after a restart. NewID
// may have to wait for a sync, during which Cancel can end it.
func (s *Shard) NewID(now Now, token uint64) {
	if !s.begin(now) {
		return
	}
	s.callers[token] = func() { s.answerCaller(Result{Token: token, Outcome: NoQuorum}) }
	s.newID(token)
	s.drain()
}

func (s *Shard) newID(token uint64) {
	if s.callers[token] == nil {
		return // canceled
	}
	if at, ok := s.issue(1, func() { s.newID(token) }); ok {
		s.answerCaller(Result{Token: token, Outcome: Done, Index: at})
	}
}

// maxMarkStep limits how much clock time a restart skips after the disk has stalled.
const maxMarkStep = 4 * time.Minute

// markStep returns how far the mark is set ahead. The clock must not pass the mark before that is durable, or no
// timestamp could ever be issued. A restart begins at the mark, which must stay well within the drift.
func (s *Shard) markStep() time.Duration {
	return max(s.cfg.MarkStep, min(2*max(s.latency.phaseSyncs(), s.markLatency), maxMarkStep, s.cfg.MaxDrift*2/5))
}

// advanceMark moves the high-water mark to one step above ts, and returns the sequence number of the write
// that persists it. Only one such write is in flight at a time. A caller that needs a higher mark must call
// again after that write is durable.
func (s *Shard) advanceMark(ts uint64) (seq uint64) {
	if s.markSeq == 0 && s.pendingMark < MaxTime {
		s.pendingMark = min(max(s.pendingMark, ts+ticks(s.markStep())), MaxTime)
		s.markBegan = max(ts, s.now.Wall) // ReserveTime does not update s.now
		s.markSeq = s.write(Write{Mark: &Mark{HighWater: s.pendingMark}})
	}
	return s.markSeq
}

// write adds w to Ready.Writes and returns its sequence number.
func (s *Shard) write(w Write) (seq uint64) {
	s.seq++
	w.Seq = s.seq
	s.ready.Writes = append(s.ready.Writes, w)
	return s.seq
}
