package points

import (
	"fmt"
	"slices"
	"time"
)

// rebaseTime is how long after a snapshot its first increment may appear.
const rebaseTime = 2 * time.Minute

// SetHeld says which point the ring holds as a standby. The points that follow it then need no earlier files.
func (c *Catalog) SetHeld(id string) {
	c.held = id
	c.connect()
}

// FollowsHeld reports whether p is the point held, or increments alone lead there from that point.
func (p *Point) FollowsHeld() bool { return p.followsHeld }

// CheckNotSuperseded returns an error if another of all rings has gone on after this one, as it does after a change of
// ring_name. A standby must not silently stay with the old name.
func (c *Catalog) CheckNotSuperseded(all []*Catalog) error {
	last, end := all[len(all)-1], c.Newest().At
	if last.points[0].At.After(end) || last.Newest().At.Sub(end) > maxSilence {
		return fmt.Errorf("another ring has saved there since the one that this standby follows; choose one:%s", describeRings(all))
	}
	return nil
}

// Settled returns the point that a standby should hold, given the latest. That is the one before it, because only a child
// proves that an increment is no dead end, from which the standby would have to load everything again. It returns nil if
// the standby should stay where it is.
func (c *Catalog) Settled(latest *Point) *Point {
	held, parent := c.byID[c.held], c.parentOf(latest)
	switch {
	case latest == held, latest.appliesTo(c.held):
		return nil
	case latest.IsSnapshot() && held != nil && !held.IsSnapshot() && time.Since(latest.File.Modified) < rebaseTime:
		return nil // Its first increment may be about to offer a shorter way.
	case latest.IsSnapshot():
		return latest
	case latest.followsHeld:
		return parent
	}
	return latest.previous
}

// readChanges reads the increments from the point held to p. For a promotion, it also reads the records of p.
func (x *merge) readChanges(p *Point) error {
	var route []*Point
	for step := p; step.ID != x.catalog.held; step = x.catalog.parentOf(step) {
		route = append(route, step)
		if step.appliesTo(x.catalog.held) {
			break
		}
	}
	slices.Reverse(route)
	if err := x.read(route); err != nil || x.Hold != "" || x.records != nil {
		return err
	}
	err := x.readRecords(p)
	if err != nil && x.NeedsRecords {
		// Not wrapped, because no other route would have those records.
		return fmt.Errorf("read the tokens, policies and roles: %v. The keys can be restored without -tokens", err)
	}
	return nil
}

// readRecords reads only the records of a point, from the last file that has any. The first increment after a snapshot has
// them all, so the snapshot is needed only if it is the point itself.
func (x *merge) readRecords(p *Point) error {
	for !p.IsSnapshot() && !p.link.HasRecords && p.link.Number > 1 {
		parent := x.catalog.parentOf(p)
		if parent == nil {
			return fmt.Errorf("%s is missing, and may have revoked some", x.catalog.describeMissing(p))
		}
		p = parent
	}
	x.onlyRecords = true
	return x.read([]*Point{p})
}
