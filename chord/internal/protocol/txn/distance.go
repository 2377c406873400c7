package txn

import "time"

// graceTrips is how many round trips a small transaction needs from its first intent to its commit point.
const graceTrips = 4

// SetRoundTripFunc makes the coordinator extend Config.Moment by the time that a transaction needs between
// distant members. roundTrip returns the current round-trip time, and must not block. SetRoundTripFunc must be
// called before the coordinator is used.
func (c *Coordinator) SetRoundTripFunc(roundTrip func() time.Duration) { c.roundTrip = roundTrip }

// trips returns the duration of n round trips.
func (c *Coordinator) trips(n int) time.Duration {
	if c.roundTrip == nil {
		return 0
	}
	return time.Duration(n) * c.roundTrip()
}

// timeoutTrips is how many round trips may pass between two heartbeats that another node sees.
const timeoutTrips = 10

// timeout returns Config.Timeout, or more if the round trips include slow syncs.
func (c *Coordinator) timeout() time.Duration { return max(c.cfg.Timeout, c.trips(timeoutTrips)) }

// grace returns how long a pending transaction is left alone.
func (c *Coordinator) grace() time.Duration { return c.cfg.Moment + c.trips(graceTrips) }

// graceIsOver reports whether silentFor first saw a transaction at least the grace period ago. Heartbeats do not
// restart that period: the transaction may itself be waiting for the older one that wants to abort it.
func (c *Coordinator) graceIsOver(id ID, now time.Duration) bool {
	grace := c.grace()
	c.mu.Lock()
	defer c.mu.Unlock()
	seen, ok := c.observations[id]
	return ok && now-seen.first >= grace
}
