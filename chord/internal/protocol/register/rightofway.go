package register

import (
	"time"

	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// Routing cannot bring all changes to one proposer. Nodes disagree about the primary for a while, and only its origin
// may resolve an indeterminate change. A proposer that is far from a quorum must therefore be able to win a round against
// a busy writer that is near one. That takes two steps:
//
//   - Its ballots are outdated when they arrive, so after a lost round it chooses one that lies ahead (noteLoss).
//   - Its Accept arrives a round trip after its Prepare, so the owners begin no round in between (giveWay).
//
// Neither is needed for safety: a proposer may skip ballots, and may delay a round.

// noteLoss works out how far ahead of the wall clock the ballot after an outbid round must be. The rival's clock has
// moved on by a round trip when that ballot arrives. The limit keeps the windows of forwarded changes open.
func (s *Shard) noteLoss(r *round) {
	trip := ticks(min(s.now.Mono-r.asked, s.latency.pings.farthest) * 5 / 4)
	if trip == 0 {
		return
	}
	ahead := max(s.clock.Last(), s.now.Wall) - s.now.Wall
	r.queue.lead = min(ahead+trip, ticks(s.cfg.Window/2))
}

// takeLead advances the clock for the next round of a queue that has lost one. Clocks that have skipped a window are
// further ahead already, but then they only count, and a small step outruns the rival. That has a limit too, or a series
// of losses could push the clock forward without bound.
func (s *Shard) takeLead(q *queue) {
	if q.lead > 0 && s.clock.last < s.now.Wall+2*ticks(s.cfg.Window) {
		s.clock.last = max(s.clock.last+ticks(time.Millisecond), s.now.Wall+q.lead)
	}
	q.lead = 0
}

// rightOfWay is what an owner remembers about a key on which another node has recently lost a round.
type rightOfWay struct {
	// holder is the node whose Accept this owner expects until the given time.
	holder ring.Node
	until  time.Duration
	expiry timer
}

// expectRetry notes that a node is likely to try again on key, and remembers that for its longest backoff. It
// returns nil if it remembers too many keys already.
func (s *Shard) expectRetry(node ring.Node, key string) *rightOfWay {
	s.endRightOfWay(node, key)
	w := s.rightsOfWay[key]
	if w == nil {
		if len(s.rightsOfWay) >= s.cfg.MaxPromises {
			return nil
		}
		w = &rightOfWay{}
		s.rightsOfWay[key] = w
	}
	retry := primaryRetryTrips*s.latency.pings.farthest + 2*(s.cfg.Backoff<<maxBackoffDoublings)
	s.timers.set(&w.expiry, s.now.Mono+retry, func() { delete(s.rightsOfWay, key) })
	return w
}

// giveWay lets a node to which this owner has just made a promise finish its round, if a round has recently been lost
// on that key. A node that is no owner need not lose first. It proposes only as a last resort, and sees no other
// proposals, so a lost Accept could leave its outcome unknown.
//
// A round that changes nothing has no Accept. So that a series of those does not hold up the writers, a node gets no
// second turn until it has used its first, or has lost a round.
func (s *Shard) giveWay(to ring.Node, key string) {
	if to == s.cfg.Self {
		return
	}
	w := s.rightsOfWay[key]
	if w == nil {
		if g := s.placement.Group(key); g.Index(to) < 0 {
			w = s.expectRetry(to, key)
		}
	}
	if w != nil && w.holder != to {
		w.holder, w.until = to, s.now.Mono+max(s.latency.pings.farthest, s.latency.roundTime())*5/4
	}
}

// givesWayUntil returns the time until which this owner begins no round on key, and refuses votes on it.
func (s *Shard) givesWayUntil(key string) time.Duration {
	if w := s.rightsOfWay[key]; w != nil {
		return w.until
	}
	return 0
}

// endRightOfWay resumes the rounds on key once the round that they were waiting for has sent its Accept, or has lost.
func (s *Shard) endRightOfWay(from ring.Node, key string) {
	w := s.rightsOfWay[key]
	if w == nil || w.holder != from {
		return
	}
	if q := s.queues[key]; q != nil && q.backoff.index != 0 && q.backoff.at == w.until {
		s.timers.shorten(&q.backoff, s.now.Mono, q.backoff.fire)
	}
	w.holder, w.until = 0, 0
}
