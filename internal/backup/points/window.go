package points

import (
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/chord-plugin/chord-plugin/internal/backup"
)

const (
	// usualBases is the number of snapshots up to a time whose increments are listed. Those of one snapshot go on for a
	// while after the next has begun. Of otherWriters more, the list has those that another process has saved. That may be a
	// copy of the ring.
	usualBases, otherWriters = 2, 2
	// maxListed is the number of points at which a catalog stops looking for a missing file.
	maxListed = 250_000
)

// A Span is the time for which a reader needs the points. A zero From stands for the latest point, and a zero To for no limit.
type Span struct{ From, To time.Time }

// A window says which increments a catalog has listed. A target may hold millions, but their names begin with the ID of
// their snapshot, so those near a time are a range of names.
type window struct {
	// bases has the sorted IDs of all snapshots. The range begins at first, and ends before last. At either end of bases,
	// it has no limit.
	bases       []string
	first, last int
}

// bound returns the limit for backup.IncrementRange at a position.
func (w *window) bound(i int) string {
	if i <= 0 || i >= len(w.bases) {
		return ""
	}
	return w.bases[i]
}

// countUntil returns the number of snapshots that began by a time, or of all if that is zero.
func (w *window) countUntil(at time.Time) int {
	i := slices.IndexFunc(w.bases, func(id string) bool { return backup.StartOf(id).After(at) })
	if i < 0 || at.IsZero() {
		return len(w.bases)
	}
	return i
}

// firstFor returns the start of the window for a time.
func (w *window) firstFor(at time.Time) int {
	count := w.countUntil(at)
	usual := max(count-usualBases, 0)
	for i := max(usual-otherWriters, 0); i < usual; i++ {
		if writerOf(w.bases[i]) != writerOf(w.bases[count-1]) {
			return i
		}
	}
	return usual
}

func writerOf(snapshotID string) string {
	_, tag, _ := strings.Cut(snapshotID, "-")
	return tag
}

// lacks reports whether the increments of a snapshot lie outside the window.
func (w *window) lacks(p *Point) bool {
	i, isBase := slices.BinarySearch(w.bases, p.ID)
	return isBase && (i < w.first || i >= w.last)
}

// ListSnapshots returns all files of a store but the increments and the marks of promotions.
func ListSnapshots(ctx context.Context, store backup.Store) ([]backup.File, error) {
	first, end := backup.AllIncrements()
	files, err := listRange(ctx, store, "", first)
	if err != nil {
		return nil, err
	}
	rest, err := listRange(ctx, store, end, "")
	files = append(files, rest...)
	return slices.DeleteFunc(files, func(f backup.File) bool { return backup.IsMark(f.Name) }), err
}

func listRange(ctx context.Context, store backup.Store, after, before string) (files []backup.File, _ error) {
	for f, err := range store.Range(ctx, after, before) {
		if err != nil {
			return nil, err
		}
		files = append(files, f)
	}
	return files, nil
}

// Load is like Catalogs, but lists the store. Its catalogs have all snapshots and the increments of a span, and list more
// increments when they need them.
func Load(ctx context.Context, store backup.Store, span Span) ([]*Catalog, error) {
	files, err := ListSnapshots(ctx, store)
	if err != nil {
		return nil, err
	}
	all := Catalogs(store, files)
	if len(all) == 0 { // A standby can do without snapshots.
		after, before := backup.AllIncrements()
		files, err = listRange(ctx, store, after, before)
		return Catalogs(store, files), err
	}
	for _, c := range all {
		if err := c.listSpan(ctx, span); err != nil {
			return nil, err
		}
	}
	slices.SortFunc(all, compareCatalogs)
	return all, nil
}

// listSpan adds the increments of a span to a catalog of snapshots.
func (c *Catalog) listSpan(ctx context.Context, span Span) error {
	if c.Ring == "" {
		return nil
	}
	lastStored := slices.MaxFunc(c.points, func(a, b *Point) int {
		if a.File.Modified.Equal(b.File.Modified) {
			return a.At.Compare(b.At)
		}
		return a.File.Modified.Compare(b.File.Modified)
	})
	w := &c.window
	w.bases = slices.Sorted(maps.Keys(c.byID))
	w.first, w.last = w.firstFor(span.From), max(w.countUntil(span.To), 1)
	if i := slices.Index(w.bases, lastStored.ID); i < w.first { // Its saver's clock was slow.
		if err := c.list(ctx, lastStored.ID, w.bound(i+1)); err != nil {
			return err
		}
	}
	if err := c.list(ctx, w.bound(w.first), w.bound(w.last)); err != nil {
		return err
	}
	return c.listUntil(ctx, span.To)
}

// listUntil extends the window until the next increment is after a time, and adds that one too. The time in a snapshot's
// name comes from its saver's clock, which may be fast.
func (c *Catalog) listUntil(ctx context.Context, at time.Time) error {
	for w := &c.window; w.last < len(w.bases); {
		next, err := c.firstAfterWindow(ctx)
		if err != nil || next == nil {
			return err
		}
		if next.At.After(at) {
			c.add(next)
			c.connect()
			return nil
		}
		if grew, err := c.listLater(ctx); err != nil || !grew {
			return err
		}
	}
	return nil
}

func (c *Catalog) firstAfterWindow(ctx context.Context) (*Point, error) {
	after, before := backup.IncrementRange(c.Ring, c.window.bound(c.window.last), "")
	for f, err := range c.store.Range(ctx, after, before) {
		if err != nil {
			return nil, err
		}
		if p, ring := pointOf(f); p.ID != "" && ring == c.Ring {
			return p, nil
		}
	}
	return nil, nil
}

// list adds the increments in a backup.IncrementRange.
func (c *Catalog) list(ctx context.Context, from, to string) error {
	after, before := backup.IncrementRange(c.Ring, from, to)
	files, err := listRange(ctx, c.store, after, before)
	for _, f := range files {
		if p, ring := pointOf(f); p.ID != "" && ring == c.Ring {
			c.add(p)
		}
	}
	c.boundSnapshots()
	c.connect()
	return err
}

// listEarlier doubles the window toward the past. It reports false if that is not possible.
func (c *Catalog) listEarlier(ctx context.Context) (bool, error) {
	w := &c.window
	if w.first == 0 || len(c.points) > maxListed {
		return false, nil
	}
	end := w.bound(w.first)
	w.first = max(w.first-(w.last-w.first), 0)
	return true, c.list(ctx, w.bound(w.first), end)
}

// listAround doubles the window in both directions, for a file that a wrong clock may have misplaced.
func (c *Catalog) listAround(ctx context.Context) (bool, error) {
	earlier, err := c.listEarlier(ctx)
	if err != nil {
		return false, err
	}
	later, err := c.listLater(ctx)
	return earlier || later, err
}

// listLater is like listEarlier, toward the future.
func (c *Catalog) listLater(ctx context.Context) (bool, error) {
	w := &c.window
	if w.last == len(w.bases) || len(c.points) > maxListed {
		return false, nil
	}
	start := w.bound(w.last)
	w.last = min(w.last+(w.last-w.first), len(w.bases))
	return true, c.list(ctx, start, w.bound(w.last))
}
