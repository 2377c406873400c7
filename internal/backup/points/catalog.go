// Package points finds the moments that a backup target can restore, and merges the files of one into a snapshot.
//
// A point is a scheduled snapshot, or an increment. The names of the files say how they are chained (backup.Link), so a
// listing is enough to choose a point and the route to it. Reading the route then verifies each file against its name.
package points

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/chord-plugin/chord-plugin/internal/backup"
	"github.com/chord-plugin/chord-plugin/internal/base/shell"
)

// A Point is a state of a ring that has been saved.
type Point struct {
	// ID is the backup.SnapshotID of a snapshot, or the tag of an increment.
	ID string
	// At is the time of its cut. For a snapshot that has not been opened, it is the start of its save.
	At   time.Time
	File backup.File

	// latest bounds the At of a snapshot, unless it is zero.
	latest time.Time
	// link is nil for a snapshot.
	link *backup.Link
	// previous is the point before it on the shortest route from a snapshot. It is nil for a snapshot, and if a missing
	// file leaves no route.
	previous *Point
	// root is the first increment of its chain, and followsHeld is set if increments lead here from Catalog.held.
	root        *Point
	followsHeld bool
}

// IsSnapshot reports whether the point is one file with all keys.
func (p *Point) IsSnapshot() bool { return p.link == nil }

// isWhole reports whether the target has all files of the point.
func (p *Point) isWhole() bool { return p.IsSnapshot() || p.previous != nil }

func (p *Point) restorable() bool { return p.isWhole() || p.followsHeld }

// PrecedesHeld reports whether the point is older than the one that a standby holds, which has the time held.
func (p *Point) PrecedesHeld(held time.Time) bool { return !p.followsHeld && p.At.Before(held) }

// A Catalog holds the points of one ring in a target.
type Catalog struct {
	// Ring is the backup.RingOf its files. It is empty for unencrypted files of snapshot save -every.
	Ring  string
	store backup.Store
	// points are sorted by the time in their names.
	points []*Point
	byID   map[string]*Point
	// held is the ID of the point that a standby holds, or empty. Its file may be gone.
	held string
	// window is zero if the catalog has all files.
	window window
}

// Catalogs sorts the files of a store by ring. It ignores those that no schedule has saved.
func Catalogs(store backup.Store, files []backup.File) []*Catalog {
	byRing := map[string]*Catalog{}
	for _, f := range files {
		p, ring := pointOf(f)
		if p.ID == "" {
			continue
		}
		if byRing[ring] == nil {
			byRing[ring] = &Catalog{Ring: ring, store: store, byID: map[string]*Point{}}
		}
		byRing[ring].add(p)
	}
	if len(byRing) > 1 {
		delete(byRing, "") // Nothing says whose those files are.
	}
	for _, c := range byRing {
		c.boundSnapshots()
		c.connect()
	}
	return slices.SortedFunc(maps.Values(byRing), compareCatalogs)
}

func compareCatalogs(a, b *Catalog) int { return a.Newest().At.Compare(b.Newest().At) }

func pointOf(f backup.File) (_ *Point, ring string) {
	if link, ok := backup.ParseLink(f.Name); ok {
		return &Point{ID: link.Tag, At: link.At, File: f, link: &link}, link.Ring
	}
	id := backup.SnapshotID(f.Name)
	return &Point{ID: id, At: backup.StartOf(id), File: f}, backup.RingOf(f.Name)
}

func (c *Catalog) add(p *Point) {
	// A longer name with the same ID is that of a checksum or a copy, which somebody has put beside the file.
	if twin := c.byID[p.ID]; twin == nil || len(p.File.Name) < len(twin.File.Name) {
		c.byID[p.ID] = p
	}
}

// boundSnapshots keeps each snapshot before its own increments. Its time is that of the saver's clock, which may be fast.
func (c *Catalog) boundSnapshots() {
	for _, p := range c.byID {
		base := c.baseOf(p)
		if base != nil && (base.latest.IsZero() || !p.At.After(base.latest)) {
			base.latest = p.At.Add(-time.Millisecond)
			base.setTime(base.At)
		}
	}
}

func (p *Point) setTime(at time.Time) {
	if !p.latest.IsZero() && at.After(p.latest) {
		at = p.latest
	}
	p.At = at
}

// connect sorts the points, and finds the route to each. Times rise along a chain, so a parent comes first.
func (c *Catalog) connect() {
	c.points = slices.SortedFunc(maps.Values(c.byID), func(a, b *Point) int { return cmp.Or(a.At.Compare(b.At), cmp.Compare(a.ID, b.ID)) })
	for _, p := range c.points {
		p.previous, p.root, p.followsHeld = c.baseOf(p), p, p.ID == c.held || p.appliesTo(c.held)
		parent := c.parentOf(p)
		if parent == nil {
			continue
		}
		p.root, p.followsHeld = parent.root, p.followsHeld || parent.followsHeld
		if p.previous == nil && parent.isWhole() {
			p.previous = parent
		}
	}
}

// appliesTo reports whether p is an increment that directly follows the point with an ID.
func (p *Point) appliesTo(id string) bool {
	return !p.IsSnapshot() && (p.link.Parent == id || p.link.Number == 1 && p.link.Base == id)
}

// baseOf returns the snapshot to which p applies directly, or nil.
func (c *Catalog) baseOf(p *Point) *Point {
	if p.IsSnapshot() || p.link.Number != 1 {
		return nil
	}
	return c.byID[p.link.Base]
}

// parentOf returns the increment to which p applies, or nil.
func (c *Catalog) parentOf(p *Point) *Point {
	if p.IsSnapshot() {
		return nil
	}
	parent := c.byID[p.link.Parent]
	if parent == nil || !parent.At.Before(p.At) { // so that no names can form a cycle
		return nil
	}
	return parent
}

// exclude removes a point whose file cannot be used.
func (c *Catalog) exclude(p *Point) {
	delete(c.byID, p.ID)
	c.connect()
}

// beginsUnlisted reports whether the chain of p continues one that the catalog lacks.
func (p *Point) beginsUnlisted() bool { return !p.IsSnapshot() && p.root.link.HasParent() }

// Newest returns the last point that has been listed, whether or not it can be restored.
func (c *Catalog) Newest() *Point { return c.points[len(c.points)-1] }

// ChooseRing returns the catalog of the only ring that had saved by a time, which is zero for the latest. Unless ring is
// empty, it must be a Catalog.Ring, or the ring's ID or name.
func ChooseRing(all []*Catalog, ring string, at time.Time) (*Catalog, error) {
	named := slices.DeleteFunc(slices.Clone(all), func(c *Catalog) bool { return ring != "" && !c.isNamed(ring) })
	if i := slices.IndexFunc(named, func(c *Catalog) bool { return c.Ring == ring }); i >= 0 {
		return named[i], nil
	}
	begun := slices.DeleteFunc(slices.Clone(named), func(c *Catalog) bool { return !at.IsZero() && c.points[0].At.After(at) })
	switch {
	case len(named) == 0:
		return nil, fmt.Errorf("it has no files of the ring %q; choose one of these:%s", ring, describeRings(all))
	case len(named) == 1:
		return named[0], nil
	case len(begun) == 1:
		return begun[0], nil
	}
	return nil, fmt.Errorf("%d rings have saved there; choose one:%s", len(named), describeRings(named))
}

func (c *Catalog) isNamed(ring string) bool {
	id, name, _ := strings.Cut(c.Ring, "-")
	isWholeID := id != "" && strings.HasPrefix(ring, id) && !strings.Contains(ring, "-")
	return ring == c.Ring || ring == name || isWholeID
}

func describeRings(all []*Catalog) string {
	var text strings.Builder
	for _, c := range all {
		fmt.Fprintf(&text, "\n  -ring %s, from %s to %s", shell.Quote(c.Ring), FormatTime(c.points[0].At), FormatTime(c.Newest().At))
	}
	return text.String()
}
