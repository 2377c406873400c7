package points

import (
	"context"
	"slices"
	"time"

	"github.com/chord-plugin/chord-plugin/internal/format/snapfile"
)

// rebaseTime is how long after a snapshot its first increment may appear.
const rebaseTime = 2 * time.Minute

// Settled returns the point that a standby should hold, given the latest. That is the one before it, because only a child
// proves that an increment is no dead end, from which the standby would have to load everything again. It returns nil for
// a new snapshot whose first increment may be about to offer a shorter way from the point held.
func (c *Catalog) Settled(latest *Point, held string) *Point {
	if latest.IsSnapshot() {
		if p := c.byID[held]; p != nil && !p.IsSnapshot() && time.Since(latest.File.Modified) < rebaseTime {
			return nil
		}
		return latest
	}
	if parent := c.parentOf(latest); parent != nil && c.Follows(parent, held) {
		return parent
	}
	return latest.previous
}

// Follows reports whether p is the point with the ID held, or increments alone lead there from that point.
func (c *Catalog) Follows(p *Point, held string) bool {
	_, ok := c.routeFrom(held, p)
	return ok
}

// routeFrom returns the increments that lead from the point with the ID held, whose file may be gone, to p.
func (c *Catalog) routeFrom(held string, p *Point) (route []*Point, ok bool) {
	if p.ID == held {
		return nil, true
	}
	for ; p != nil && !p.IsSnapshot(); p = c.parentOf(p) {
		route = append(route, p)
		if p.link.Parent == held || p.link.Number == 1 && p.link.Base == held {
			slices.Reverse(route)
			return route, true
		}
	}
	return nil, false
}

// MergeFor is like Merge, for a ring that may be or become a standby. The result has only the changes since as.From if
// there is such a route, and otherwise everything. With as.Hold it has no records, because restoring them never revokes.
func (m *Merger) MergeFor(ctx context.Context, c *Catalog, p *Point, as snapfile.Chain) (*Merged, error) {
	if route, ok := c.routeFrom(as.From, p); ok {
		x := m.begin(ctx, c)
		err := x.read(route)
		if err == nil && as.Hold == "" && x.records == nil {
			err = x.readRecords(p)
		}
		if err == nil {
			return x.write(p, as)
		}
		if err := m.excludeBadFile(ctx, c, p, err); err != nil {
			return nil, err
		}
	}
	return m.mergeWhole(ctx, c, p, snapfile.Chain{Hold: as.Hold})
}

// readRecords reads only the records of a point, from the last file that has any. The first increment after a snapshot has
// them all, so the snapshot is needed only if it is the point itself.
func (x *merge) readRecords(p *Point) error {
	for !p.IsSnapshot() && !p.link.HasRecords && p.link.Number > 1 {
		p = p.previous
	}
	x.onlyRecords = true
	return x.read([]*Point{p})
}
