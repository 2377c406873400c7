package backup

import (
	"context"
	"errors"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"
)

const (
	// pruneWorkers is how many increments are deleted at once. An hour has up to 720 at the usual interval.
	pruneWorkers = 8
	// abandonedAfter is the age at which an unfinished increment is deleted.
	abandonedAfter = time.Hour
)

// pruneIncrements deletes those of the ring's increments whose snapshot is gone, whoever has deleted that. It returns the
// time of the oldest one that remains, or zero.
func (s *Series) pruneIncrements(ctx context.Context, names fileNames) (oldest time.Time, _ error) {
	if !s.NameRing {
		return time.Time{}, nil // Only the nodes' series has increments.
	}
	// The increments are listed first, because a snapshot exists before any of its own.
	increments, err := s.Store.List(ctx, linkPrefix+names.ring)
	if err != nil || len(increments) == 0 {
		return time.Time{}, err
	}
	snapshots, err := s.Store.List(ctx, names.head)
	if err != nil {
		return time.Time{}, err
	}
	present := map[string]bool{}
	for _, f := range snapshots {
		present[SnapshotID(f.Name)] = true
	}
	parseOwn := func(name string) (Link, bool) {
		link, ok := ParseLink(name)
		return link, ok && link.Ring == strings.TrimSuffix(names.ring, "-")
	}
	var orphans []string
	for _, f := range increments {
		switch link, own := parseOwn(f.Name); {
		case !own:
		case !present[link.Base]:
			orphans = append(orphans, f.Name)
		case oldest.IsZero() || link.At.Before(oldest):
			oldest = link.At
		}
	}
	return oldest, errors.Join(s.removeAll(ctx, orphans), s.Store.RemoveUnfinished(ctx, func(name string) bool {
		link, own := parseOwn(name)
		return own && time.Since(link.At) > abandonedAfter
	}))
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
