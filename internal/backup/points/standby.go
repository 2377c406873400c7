package points

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/chord-plugin/chord-plugin/internal/backup"
)

const (
	// rebaseTime is how long after a snapshot its first increment may appear.
	rebaseTime = 2 * time.Minute
	// A standby follows the increments unless they cost catchUpFactor times as much as a whole load, in downloads or in
	// writes. The margins keep a small ring from loading everything for no gain.
	catchUpFactor = 3
	marginBytes   = 4 << 20
	marginKeys    = 1000
	// requestBytes is what the request for a file costs, in bytes of a download.
	requestBytes = 4 << 10
)

// SetHeld says which point the ring holds as a standby. The points that follow it then need no earlier files.
func (c *Catalog) SetHeld(id string) {
	c.held = id
	c.connect()
}

// routeFromHeld returns the increments that lead to p from the point held, or else from the start of its listed chain.
func (c *Catalog) routeFromHeld(p *Point) (route []*Point) {
	for step := p; step != nil && step.ID != c.held; step = c.parentOf(step) {
		route = append(route, step)
		if step.appliesTo(c.held) {
			break
		}
	}
	slices.Reverse(route)
	return route
}

func downloadCost(route []*Point) (bytes int64) {
	for _, p := range route {
		bytes += p.File.Size + requestBytes
	}
	return bytes
}

// isTooLongToFollow reports whether loading p would download much less than its routeFromHeld.
func (c *Catalog) isTooLongToFollow(p *Point) bool {
	return p.isWhole() && downloadCost(c.routeFromHeld(p)) > catchUpFactor*downloadCost(routeTo(p))+marginBytes
}

// mayFollowHeld reports whether it is worth listing earlier increments, in case they lead to p from the point held.
func (c *Catalog) mayFollowHeld(p *Point) bool {
	return c.held != "" && !p.followsHeld && p.beginsUnlisted() && !c.isTooLongToFollow(p)
}

// isTooMuchToWrite reports whether loading p would write much less than a number of changes. Those include a deletion for
// each key that has come and gone, which takes little room in a file.
func (c *Catalog) isTooMuchToWrite(ctx context.Context, ids backup.Identities, p *Point, changes int) bool {
	if changes <= marginKeys || !p.isWhole() {
		return false
	}
	whole := routeTo(p)
	if len(c.routeFromHeld(p)) < len(whole) { // The snapshot is older than the point held, and the ring may have grown since.
		return false
	}
	snapshot, err := c.readInfo(ctx, ids, whole[0])
	return err == nil && changes > catchUpFactor*snapshot.Keys+marginKeys
}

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

// readChanges reads the increments from the point held to p. It also reads the records of p. A standby can do without
// those, unless version 0.7.0 has written it, because it holds them unless the increments change them.
func (x *merge) readChanges(p *Point) error {
	if err := x.read(x.catalog.routeFromHeld(p)); err != nil || x.records != nil {
		return err
	}
	err := x.readRecords(p)
	x.lacksRecords = err != nil
	if err != nil && x.NeedsRecords && x.Hold == "" {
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
