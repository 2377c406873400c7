package register

import (
	"fmt"
	"time"
)

// Timestamps are hybrid logical (Kulkarni et al. 2014): milliseconds since
// ClockEpoch in the upper 41 bits and a counter in the lower 12. All 53 bits fit
// a float64 exactly, so a timestamp survives JSON as a number.
const (
	counterBits = 12
	// MaxTime is the largest timestamp; the clock reaches it in the year 2094.
	MaxTime = 1<<53 - 1
	// DefaultMaxDrift is the default limit on how far a timestamp may be ahead of the local clock.
	DefaultMaxDrift = 10 * time.Minute
)

// ClockEpoch is the time at which timestamps begin.
var ClockEpoch = time.Date(2025, 1, 1, 0, 0, 0, 0, time.UTC)

// Timestamp returns the first timestamp of a wall-clock time.
func Timestamp(t time.Time) uint64 {
	ms := t.Sub(ClockEpoch).Milliseconds()
	if ms < 0 {
		return 0
	}
	return min(uint64(ms)<<counterBits, MaxTime)
}

// FineTimestamp is like Timestamp, but fills the counter bits with the fraction of the millisecond.
// Independent shards then give consecutive changes distinct timestamps in the right order.
func FineTimestamp(t time.Time) uint64 {
	since := t.Sub(ClockEpoch)
	if since < 0 {
		return 0
	}
	return min(Timestamp(t)|uint64(since%time.Millisecond)<<counterBits/uint64(time.Millisecond), MaxTime)
}

// TimeOf returns the wall-clock time of a timestamp, to the millisecond.
func TimeOf(ts uint64) time.Time {
	return ClockEpoch.Add(time.Duration(ts>>counterBits) * time.Millisecond)
}

// ticks converts a duration to a difference between timestamps.
func ticks(d time.Duration) uint64 { return uint64(d.Milliseconds()) << counterBits }

// DriftError reports that a timestamp is too far ahead of the local clock.
type DriftError struct {
	// Ahead is how far the timestamp is ahead, and Max is the limit.
	Ahead, Max time.Duration
}

func (e *DriftError) Error() string {
	return fmt.Sprintf("a timestamp is %v ahead of the local clock, and the limit is %v (max_clock_drift); synchronize the clocks of both machines", e.Ahead.Round(time.Millisecond), e.Max)
}

// Clock is a hybrid logical clock. It never goes backward.
type Clock struct {
	last     uint64
	maxDrift time.Duration
}

// Last returns the newest timestamp issued or observed.
func (c *Clock) Last() uint64 { return c.last }

// next issues n consecutive timestamps and returns the last one. All of them are above every timestamp
// issued or observed before.
func (c *Clock) next(wall uint64, n int) uint64 {
	c.last = max(c.last+uint64(n), wall+uint64(n)-1)
	if c.last > MaxTime {
		panic(fmt.Sprintf("register: timestamp %d is beyond the year 2094", c.last))
	}
	return c.last
}

// observe moves the clock up to ts, unless ts is too far ahead of the wall clock.
func (c *Clock) observe(ts, wall uint64) error {
	if ts <= c.last {
		return nil
	}
	if ts > MaxTime || ts > wall+ticks(c.maxDrift) {
		ahead := time.Duration((ts-wall)>>counterBits) * time.Millisecond
		return &DriftError{Ahead: ahead, Max: c.maxDrift}
	}
	c.last = ts
	return nil
}
