package proximity

import (
	"slices"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// MaxRoundTrip caps the round-trip times that timers follow. It exceeds any distance on earth. A longer
// measurement comes from a stalled process, and must not stretch the timers that detect one.
const MaxRoundTrip = 500 * time.Millisecond

// RoundTrips summarizes how far the live members are from a node. Both times cover only the network, without
// syncs or queues. They are zero until the first measurement, and at most MaxRoundTrip.
type RoundTrips struct {
	// Majority is the round-trip time to the nearest majority of all members, which includes the node itself
	// if it is one. In a ring with more members than replicas, the owners of a key may be farther.
	Majority time.Duration
	// Farthest is the round-trip time to the farthest live member.
	Farthest time.Duration
}

// Summarize returns the round trips in a ring of the given size. rtts holds the round-trip time to each live
// member that has been measured, and 0 for the node itself. Summarize sorts it. If it holds less than a
// majority, both times are its maximum.
func Summarize(rtts []time.Duration, members int) RoundTrips {
	if len(rtts) == 0 {
		return RoundTrips{}
	}
	slices.Sort(rtts)
	nth := func(n int) time.Duration { return min(rtts[min(n, len(rtts))-1], MaxRoundTrip) }
	return RoundTrips{Majority: nth(ring.Majority(members)), Farthest: nth(len(rtts))}
}

// Extend returns the duration of a timer that lasts base between members on one machine, and has to cover
// the given number of round trips to any live member.
func (r RoundTrips) Extend(base time.Duration, trips int) time.Duration {
	return base + time.Duration(trips)*r.Farthest
}
