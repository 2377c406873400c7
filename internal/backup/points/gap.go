package points

import (
	"time"

	"github.com/chord-plugin/chord-plugin/internal/backup"
)

// paceSamples is the number of increments from which the pace of a chain is taken.
const paceSamples = 10

// ExplainsGap reports whether the pace of the increments accounts for the time from a point to a later one, for which it
// was chosen. Otherwise the ring had stopped saving there, or saves only snapshots.
func (c *Catalog) ExplainsGap(p *Point, at time.Time) bool {
	pace := c.paceBefore(p)
	if pace < backup.Heartbeat { // The ring may have become idle, and notices at its usual pace that an increment is due.
		pace += backup.Heartbeat
	}
	return at.Sub(p.At) <= pace+pace/10
}

// HasIncrements reports whether any of the listed files is an increment.
func (c *Catalog) HasIncrements() bool { return c.hasIncrementUntil(time.Time{}) }

// paceBefore returns the shortest time between two of the last increments up to a point, or 0. A longer one may be a gap.
func (c *Catalog) paceBefore(p *Point) (pace time.Duration) {
	for range paceSamples {
		parent := c.parentOf(p)
		if parent == nil {
			break
		}
		if step := p.At.Sub(parent.At); pace == 0 || step < pace {
			pace = step
		}
		p = parent
	}
	return pace
}
