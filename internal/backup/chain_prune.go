package backup

import (
	"context"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"
)

const (
	// pruneWorkers is how many increments are deleted at once. An hour has up to 720 at the usual interval.
	pruneWorkers = 8
	// pruneBatch is how many are listed before they are deleted.
	pruneBatch = 5000
	// abandonedAfter is the age at which an unfinished increment is deleted.
	abandonedAfter = time.Hour
)

// retained describes the increments that a series keeps: those from its oldest recent snapshot on. That includes the
// increments of a later snapshot that has failed, through which the chain leads. Of the earlier increments, it spares
// those of a snapshot that is present and no daily, because that belongs to a copy of the ring or cannot be deleted.
type retained struct {
	series *Series
	names  fileNames
	// from and dailies are results of SnapshotID.
	from    string
	dailies map[string]bool
}

// retainedIncrements returns what a series keeps, given the result of prune, and the file that it is saving.
func (s *Series) retainedIncrements(names fileNames, kept []keptFile, current fileName) *retained {
	r := &retained{series: s, names: names, from: SnapshotID(current.name), dailies: map[string]bool{}}
	for _, f := range kept {
		switch id := SnapshotID(f.name); f.fate {
		case recent:
			r.from = min(r.from, id)
		case daily:
			r.dailies[id] = true
		}
	}
	return r
}

func (r *retained) ring() string { return strings.TrimSuffix(r.names.ring, "-") }

// parseOwn is ParseLink for the increments of the series' ring.
func (r *retained) parseOwn(name string) (_ Link, ok bool) {
	link, ok := ParseLink(name)
	return link, ok && link.Ring == r.ring()
}

// oldest returns the time of the oldest increment that is kept, or zero.
func (r *retained) oldest(ctx context.Context) (time.Time, error) {
	if !r.series.NameRing {
		return time.Time{}, nil // Only the nodes' series has increments.
	}
	after, before := IncrementRange(r.ring(), r.from, "")
	for f, err := range r.series.Store.Range(ctx, after, before) {
		if link, own := r.parseOwn(f.Name); own || err != nil {
			return link.At, err
		}
	}
	return time.Time{}, nil
}

// pruneOthers deletes the ring's other increments. It lists only the names between those that stay.
func (r *retained) pruneOthers(ctx context.Context) error {
	if !r.series.NameRing {
		return nil
	}
	spared, err := r.listSpared(ctx)
	if err != nil {
		return err
	}
	from := ""
	for _, id := range append(spared, r.from) {
		if err := r.pruneBetween(ctx, from, id); err != nil {
			return err
		}
		from = AfterSnapshot(id)
	}
	return r.series.Store.RemoveUnfinished(ctx, func(name string) bool {
		link, own := r.parseOwn(name)
		return own && time.Since(link.At) > abandonedAfter
	})
}

// listSpared returns the sorted IDs of the snapshots before from that keep their increments.
func (r *retained) listSpared(ctx context.Context) (ids []string, _ error) {
	snapshots, err := r.series.Store.List(ctx, r.names.head+r.names.ring)
	for _, f := range snapshots {
		id := SnapshotID(f.Name)
		if id != "" && id < r.from && !r.dailies[id] {
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	return slices.Compact(ids), err
}

// pruneBetween deletes the increments in an IncrementRange. It works in batches, so that it gets through any backlog.
func (r *retained) pruneBetween(ctx context.Context, from, to string) error {
	var batch []Link
	after, before := IncrementRange(r.ring(), from, to)
	for f, err := range r.series.Store.Range(ctx, after, before) {
		if err != nil {
			return err
		}
		if link, own := r.parseOwn(f.Name); own {
			batch = append(batch, link)
		}
		if len(batch) == pruneBatch {
			if err := r.removeUnlessSpared(ctx, batch); err != nil {
				return err
			}
			batch = nil
		}
	}
	return r.removeUnlessSpared(ctx, batch)
}

// removeUnlessSpared looks for the snapshots again, because one may have appeared while the increments were listed.
func (r *retained) removeUnlessSpared(ctx context.Context, links []Link) error {
	if len(links) == 0 {
		return nil
	}
	spared, err := r.listSpared(ctx)
	if err != nil {
		return err
	}
	var names []string
	for _, link := range links {
		if _, isSpared := slices.BinarySearch(spared, link.Base); !isSpared {
			names = append(names, link.Name())
		}
	}
	return r.series.removeAll(ctx, names)
}

// removeAll deletes files, and stops at the first error.
func (s *Series) removeAll(ctx context.Context, names []string) error {
	deletions, ctx := errgroup.WithContext(ctx)
	deletions.SetLimit(pruneWorkers)
	for _, name := range names {
		deletions.Go(func() error {
			if err := ctx.Err(); err != nil {
				return err
			}
			return s.remove(ctx, name)
		})
	}
	return deletions.Wait()
}
