package register

import (
	"slices"
	"time"
)

// When many callers compare-and-set the same key, all but one lose, read again and retry, and each loser
// costs as much as the winner. The proposer therefore delays the Refused results. It delivers one with each
// change to the key, and the others later, or after a short pause if no change arrives. A retry in the
// meantime would most likely be refused as well. The delay is safe because an index never recurs, so a
// refusal for an older index stays valid.

const (
	// turnPause is how long the next loser waits if no change arrives. After each pause, twice as many
	// losers are notified.
	turnPause = 5 * time.Millisecond
	// maxTurnWait is the longest that a result is delayed. It is shorter than the timeout of a forwarded
	// operation.
	maxTurnWait = 50 * time.Millisecond
)

// turns holds the refused changes to a key whose results are being delayed.
type turns struct {
	waiting []*op
	timer   timer
	batch   int           // number of losers to notify at a time
	next    time.Duration // a notified caller may retry until then
	index   uint64        // modify index after the last round
}

// delayedResult is the result of a change that is waiting for its turn.
type delayedResult struct {
	Result
	since time.Duration
}

// mayDelay reports whether the result res of o may be delayed. A transaction's result may not, because
// other callers wait for the other keys that it holds.
func (o *op) mayDelay(res *Result) bool {
	c := &o.change
	return res.Outcome == Refused && (c.Kind == Put || c.Kind == Delete) && c.If && c.Index != 0 && !o.ended
}

// delayRefusals adds the changes that a round refused to the waiting list, and notifies the next loser if
// it is due.
func (s *Shard) delayRefusals(r *round, refused []*op) {
	q := r.queue
	t := &q.turns
	if t.waiting = append(t.waiting, refused...); len(t.waiting) == 0 {
		return
	}
	s.queues[q.name], t.index = q, r.index
	if slices.Contains(r.wrote, true) || t.next <= s.now.Mono {
		t.batch = 1
		s.notifyNext(q)
	}
	s.scheduleNextTurn(q)
}

func (s *Shard) notifyNext(q *queue) {
	t := &q.turns
	t.next = s.now.Mono + turnPause
	for i, o := range slices.Clone(t.waiting) {
		if i < t.batch || s.now.Mono-o.delayed.since >= maxTurnWait {
			o.delayed.Index = t.index
			s.finish(o, o.delayed.Result)
		}
	}
}

// scheduleNextTurn sets the timer that notifies the remaining losers if no change arrives.
func (s *Shard) scheduleNextTurn(q *queue) {
	t := &q.turns
	if len(t.waiting) == 0 {
		return
	}
	s.timers.set(&t.timer, t.next, func() {
		t.batch *= 2
		s.notifyNext(q)
		s.scheduleNextTurn(q)
	})
}
