package register

import "time"

// The timeouts in Config suit a LAN. This file extends them by the distance between the members, which a
// shard knows from the transport's pings before it has run a round of its own.

// pings holds the round-trip times of the network. They are 0 if unknown.
type pings struct {
	majority, farthest time.Duration
}

// SetRoundTrips tells the shard the network's round-trip times to the nearest majority of the members and to
// the farthest member, or 0 if they are unknown. They affect only timeouts and the choice of a proposer.
func (s *Shard) SetRoundTrips(majority, farthest time.Duration) { s.pings = pings{majority, farthest} }

// roundTime returns how long a quorum usually takes to answer a request.
func (s *Shard) roundTime() time.Duration { return max(s.pings.majority, s.phaseLatency) }

// observePhase updates the round time from a phase that has succeeded. Unlike roundLatency, the estimate does
// not grow with timeouts, so an outage does not make a node wait longer for a failed proposer.
func (s *Shard) observePhase(took time.Duration) {
	if s.offersEnabled() { // otherwise forwards are frequent, and forwardLatency suffices
		s.phaseLatency += (min(took, s.cfg.Attempt) - s.phaseLatency) / 8
	}
}

// hedge returns how long to wait for the nearest quorum before turning to other owners.
func (s *Shard) hedge() time.Duration { return s.cfg.Hedge + s.pings.majority }

// contendedTime returns how long a forwarded change may take without any fault, if its proposer first has to
// prevail over others.
func (s *Shard) contendedTime() time.Duration { return 12*s.roundTime() + 4*s.pings.farthest }
