package register

import (
	"cmp"
	"time"
)

// The timeouts in Config suit a LAN. This file extends them by the distance between the members, which a
// shard knows from the transport's pings before it has run a round of its own.

// latencies estimates how long the other members take to answer, and derives timeouts from that. backlog.go has the
// estimate for reads.
//
// Safety does not depend on it, because ballots, and not clocks, order the rounds and close the window of a forwarded
// change. An estimate that is too low causes needless retries, and one that is too high delays the reaction to a failure.
//
// Invariants:
//
//   - No estimate is negative.
//   - phase and backlog.delay are at most Config.Attempt.
//   - A timeout alone raises only round, and not beyond Config.Attempt<<maxDoublings. forward needs a reply, which may
//     be late. A failed member therefore does not lengthen the wait for the next proposer.
//   - An entry of overdue is zero, or stands at the index of its number. Each counts for at most one sample.
type latencies struct {
	// cfg and now point into the shard, and are only read.
	cfg *Config
	now *Now

	pings    pings         // see Shard.SetRoundTrips
	syncTime time.Duration // see Shard.SetSyncTime

	round   time.Duration      // usual duration of a round
	phase   time.Duration      // usual duration of a round's last phase; see roundTime
	forward time.Duration      // usual response time of a forwarded operation
	backlog backlog            // see backlogTime
	overdue [64]overdueForward // the most recent ones
}

// pings holds the round-trip times of the network.
type pings struct {
	majority, farthest time.Duration
}

// unmeasuredTrip stands in for the round-trip time to the farthest member until the first ping has returned.
// Giving up on a distant proposer too early would leave changes indeterminate.
const unmeasuredTrip = 250 * time.Millisecond

// SetRoundTrips tells the shard the network's round-trip times to the nearest majority of the members and to
// the farthest member, or 0 if they are unknown. They affect only timeouts and the choice of a proposer.
func (s *Shard) SetRoundTrips(majority, farthest time.Duration) {
	s.latency.pings = pings{majority, cmp.Or(farthest, unmeasuredTrip)}
}

// SetSyncTime tells the shard how long a sync takes, if that is too long for the timeouts in Config. It affects
// only timeouts and the step of the mark.
func (s *Shard) SetSyncTime(d time.Duration) { s.latency.syncTime = d }

// phaseSyncs returns how long a phase may wait for slow disks: for a mark and a cell, each behind another sync.
func (l *latencies) phaseSyncs() time.Duration { return 4 * l.syncTime }

// forwardMax returns the longest wait for another proposer.
func (l *latencies) forwardMax() time.Duration { return l.cfg.ForwardMax + 3*l.phaseSyncs() }

// roundTime returns how long a quorum usually takes to answer a request.
func (l *latencies) roundTime() time.Duration { return max(l.pings.majority, l.phase, l.syncTime) }

// observePhase updates the round time from a phase that has succeeded. Unlike round, the estimate does
// not grow with timeouts, so an outage does not make a node wait longer for a failed proposer.
func (l *latencies) observePhase(took time.Duration) {
	if took = min(took, l.cfg.Attempt); l.roundTime() == 0 {
		l.phase = took
	}
	l.phase += (took - l.phase) / 8
}

// observeRejection takes the first round time from a rejected round, if there is no other estimate. Competing
// proposers need one to take turns, and may not finish a round without it.
func (l *latencies) observeRejection(took time.Duration) {
	if l.roundTime() == 0 {
		l.phase = min(took, l.cfg.Attempt)
	}
}

// observeRound updates the estimate from a round whose value is chosen.
func (l *latencies) observeRound(took time.Duration) { l.round += (took - l.round) / 8 }

// observeTimeout raises the estimate from a round that has timed out; see Shard.raiseLatencyEstimate.
func (l *latencies) observeTimeout() {
	l.round = min(2*l.round+l.cfg.Attempt/4, l.cfg.Attempt<<maxDoublings)
}

// observeForward updates the estimate from the timely reply to a Forward.
func (l *latencies) observeForward(took time.Duration) { l.forward += (took - l.forward) / 8 }

// overdueForward records a Forward that has timed out. Timeouts grow only if its reply does arrive, so a
// dead proposer does not make all operations wait longer.
type overdueForward struct {
	number uint64
	began  time.Duration
}

// noteOverdue remembers a Forward that has timed out, for observeLateReply.
func (l *latencies) noteOverdue(number uint64, began time.Duration) {
	l.overdue[number%uint64(len(l.overdue))] = overdueForward{number, began}
}

// observeLateReply updates the latency estimate from a late reply. It caps the sample, because the delay of
// a process that was paused says little about the next reply.
func (l *latencies) observeLateReply(number uint64) {
	if d := &l.overdue[number%uint64(len(l.overdue))]; d.number == number && number != 0 {
		l.forward += (min(l.now.Mono-d.began, l.forwardMax()) - l.forward) / 2
		*d = overdueForward{}
	}
}

// maxDoublings is the maximum number of times that a round's timeout is doubled.
const maxDoublings = 3

// roundTimeout returns how long a round may take. The timeout grows with each failed try, with the current
// latency of rounds, and with the time needed to send the round's data to every owner over a slow link.
func (l *latencies) roundTimeout(q *queue, bytes int) time.Duration {
	timeout := min(4*max(l.round, l.pings.majority), l.cfg.Attempt<<maxDoublings)
	return max(l.cfg.Attempt<<min(q.tries, maxDoublings), timeout) + l.phaseSyncs() + time.Duration(bytes>>10)*perKiB<<min(q.tries, 4)
}

// minContention is the shortest time for which a write marks its key as contended.
const minContention = 20 * time.Millisecond

// isRecent reports whether a timestamp is within the last four round times. A forwarded change takes two.
func (l *latencies) isRecent(ts uint64) bool {
	return ts+ticks(max(4*l.roundTime(), 2*l.forward, minContention)) > l.now.Wall
}

// hedge returns how long to wait for the nearest quorum before turning to other owners.
func (l *latencies) hedge() time.Duration { return l.cfg.Hedge + l.pings.majority }

// stragglerTime returns how long a round waits for the remaining owners if it could also go on without them.
func (l *latencies) stragglerTime(r *round) time.Duration {
	return l.cfg.Hedge + l.roundTime() + l.pings.farthest + time.Duration(r.bytes>>10)*perKiB
}

// contendedTime returns how long a forwarded operation may take without any fault, if its proposer first has to
// prevail over others.
func (s *Shard) contendedTime(o *op) time.Duration {
	return 12*s.proposerRoundTime(o) + 4*s.latency.pings.farthest
}

// proposerRoundTime is roundTime for the node to which o is forwarded. This node may be near a majority of the members,
// and yet that node, or a part of each quorum of the key, may be among the farthest.
func (s *Shard) proposerRoundTime(o *op) time.Duration {
	if s.latency.pings.farthest <= s.latency.roundTime() || len(s.selector.distances) == 0 {
		return s.latency.roundTime()
	}
	g := s.placement.Group(o.key)
	far := s.selector.farthestOwners(&g)
	if far&setOf(&g, o.to) != 0 || !g.Quorum(g.All()&^far) {
		return s.latency.pings.farthest
	}
	return s.latency.roundTime()
}
