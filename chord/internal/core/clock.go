package core

import (
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/register"
)

// A timestamp that was promised cannot be taken back, so a node does not take its timestamps straight from its
// wall clock. The ring time is the wall clock only while that stays within half of MaxClockDrift of where the
// monotonic clock puts it. Otherwise it runs on by itself, and jumps only forward: to the wall clocks of a
// majority, or to the ring time of other members.

// LastDate is the latest ring time that a node adopts. Timestamps end about four years later.
var LastDate = time.Date(2090, 1, 1, 0, 0, 0, 0, time.UTC)

// By itself, the ring time loses one part in slowdown, which exceeds the error of any oscillator. A node
// therefore does not pull the ring forward, and a ring that is ahead returns to its wall clocks.
const slowdown = 1024

// Clock keeps the ring time of a node. Until it is first set, it shows the wall clock.
type Clock struct {
	wall      func() time.Time
	uptime    func() time.Duration
	tolerance time.Duration
	suspect   chan struct{}

	mu     sync.Mutex                // orders the changes of origin
	origin atomic.Pointer[time.Time] // the ring time at an uptime of 0
}

// Now returns the ring time.
func (c *Clock) Now() time.Time {
	now, _ := c.at(c.uptime())
	return now
}

// FollowsWall reports whether the clock is set, and agrees with the wall clock.
func (c *Clock) FollowsWall() bool {
	_, follows := c.at(c.uptime())
	return follows
}

// IsSet reports whether the node has learned the ring time.
func (c *Clock) IsSet() bool { return c.origin.Load() != nil }

func (c *Clock) at(uptime time.Duration) (now time.Time, followsWall bool) {
	wall, origin := c.wall().Round(0), c.origin.Load() // a monotonic reading would hide a step
	if origin == nil {
		return wall, false
	}
	if own := origin.Add(uptime - uptime/slowdown); wall.Sub(own).Abs() > c.tolerance {
		return own, false
	}
	return wall, true
}

// advance sets the clock to t, unless it is set and later.
func (c *Clock) advance(t time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	uptime := c.uptime()
	if now, _ := c.at(uptime); c.IsSet() && now.After(t) {
		t = now
	}
	origin := t.Round(0).Add(uptime/slowdown - uptime)
	c.origin.Store(&origin)
}

// Resume sets the clock of a starting node to its highest durable mark, if it has one.
func (c *Clock) Resume(mark uint64) error {
	switch promised := register.TimeOf(mark); {
	case promised.After(LastDate):
		return fmt.Errorf("the data directory was used while the clock showed %s or later, and timestamps end in %d. Move it away, and start with an empty one as a new member; docs/recovery.md has the steps if most members are affected",
			promised.Format(time.DateOnly), LastDate.Year())
	case mark > 0:
		c.advance(promised)
		return nil
	}
	return c.CheckWall()
}

// CheckWall returns an error if the wall clock is beyond the range of timestamps.
func (c *Clock) CheckWall() error {
	if wall := c.wall(); wall.After(LastDate) {
		return fmt.Errorf("the clock of this machine shows %s, and timestamps end in %d. Correct the clock", wall.UTC().Format(time.DateOnly), LastDate.Year())
	}
	return nil
}

// A Reading is what the clocks of a member showed a moment ago. Ring is zero if the member has not set it yet,
// or runs a version without one.
type Reading struct{ Wall, Ring time.Time }

// Adjust moves the clock forward as far as the readings of members justify, which include this node's if it is
// one. quorum says that they are enough to speak for the ring. The clock follows only a ring time that at least
// witnesses of them have reached.
func (c *Clock) Adjust(readings []Reading, quorum bool, witnesses int) {
	var walls, times []time.Time
	for _, r := range readings {
		if !r.Wall.After(LastDate) {
			walls = append(walls, r.Wall)
		}
		times = append(times, r.Ring)
	}
	slices.SortFunc(walls, time.Time.Compare)
	slices.SortFunc(times, time.Time.Compare)
	var target time.Time
	if len(times) >= witnesses {
		target = times[len(times)-witnesses]
	}
	if median := (len(readings) - 1) / 2; median < len(walls) && (quorum || !c.IsSet() && target.IsZero()) && walls[median].After(target) {
		target = walls[median]
	}
	if target.Before(register.ClockEpoch) || target.After(LastDate) {
		target = register.ClockEpoch
	}
	c.advance(target)
}

// Suspect asks for an early comparison of the clocks. It does not block.
func (c *Clock) Suspect() {
	select {
	case c.suspect <- struct{}{}:
	default:
	}
}

// Suspected receives after a call of Suspect.
func (c *Clock) Suspected() <-chan struct{} { return c.suspect }
