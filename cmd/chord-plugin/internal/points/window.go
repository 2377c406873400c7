package points

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/chord-plugin/chord-plugin/internal/agent/backup"
)

const (
	// maxSkew is how far the time in a snapshot's name may be ahead of the times of its increments.
	maxSkew = 5 * time.Minute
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

// ListSnapshots returns all files of a store but the increments.
func ListSnapshots(ctx context.Context, store backup.Store) ([]backup.File, error) {
	first, end := backup.AllIncrements()
	files, err := listRange(ctx, store, "", first)
	if err != nil {
		return nil, err
	}
	rest, err := listRange(ctx, store, end, "")
	return append(files, rest...), err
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
	// The increments of one snapshot go on for a while after the next has begun.
	w.first, w.last = max(w.countUntil(span.From)-2, 0), len(w.bases)
	if !span.To.IsZero() {
		w.last = max(w.countUntil(span.To.Add(maxSkew)), w.first+1)
	}
	if lastStored.ID < w.bound(w.first) { // Its saver's clock was slow.
		if err := c.list(ctx, lastStored.ID, backup.AfterSnapshot(lastStored.ID)); err != nil {
			return err
		}
	}
	return c.list(ctx, w.bound(w.first), w.bound(w.last))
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
	grew, err := c.listEarlier(ctx)
	w := &c.window
	if err != nil || w.last == len(w.bases) || len(c.points) > maxListed {
		return grew, err
	}
	start := w.bound(w.last)
	w.last = min(w.last+(w.last-w.first), len(w.bases))
	return true, c.list(ctx, start, w.bound(w.last))
}
