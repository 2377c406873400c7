package points

import "time"

// maxSilence is the longest time between two increments of a period. Even an idle ring saves one every minute.
const maxSilence = 3 * time.Minute

// A Period is a time in which increments were saved without a gap.
type Period struct {
	Ring       string    `json:"ring"`
	From       time.Time `json:"from"`
	To         time.Time `json:"to"`
	Increments int       `json:"increments"`
	Bytes      int64     `json:"bytes"`
	// Missing, unless it is empty, names a file without which the period cannot be restored.
	Missing string `json:"missing,omitempty"`
}

// Periods returns the periods, oldest first.
func (c *Catalog) Periods() (all []Period) {
	var previous *Point
	for _, p := range c.points {
		if p.IsSnapshot() {
			continue
		}
		if len(all) == 0 || !c.continues(&all[len(all)-1], previous, p) {
			begun := Period{Ring: c.Ring, From: p.At}
			if !p.restorable() {
				begun.Missing = c.describeMissing(p)
			}
			all = append(all, begun)
		}
		last := &all[len(all)-1]
		last.To = p.At
		last.Increments++
		last.Bytes += p.File.Size
		previous = p
	}
	return all
}

func (c *Catalog) continues(last *Period, previous, p *Point) bool {
	// A long snapshot_increment is no gap, so the pace so far counts too.
	pace := maxSilence
	if last.Increments > 1 {
		pace = max(pace, 3*last.To.Sub(last.From)/time.Duration(last.Increments-1))
	}
	inTime := last.Increments == 1 || p.At.Sub(last.To) <= pace
	isRival := p.link.Number == 1 && p.link.Base == previous.link.Base // Two nodes have saved the first increment.
	return inTime && (c.parentOf(p) != nil || isRival) && p.restorable() == (last.Missing == "")
}
