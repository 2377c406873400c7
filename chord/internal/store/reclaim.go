package store

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sort"
	"strings"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
)

// ErrNoSpace means that a compaction was abandoned because its output did not fit on the disk. The store has
// not failed.
var ErrNoSpace = errors.New("not enough free disk space for a compaction")

// errTablesInUse means that steps must wait for a scan to end; see awaitScans.
var errTablesInUse = fmt.Errorf("%w until a running scan releases the files that it reads", ErrNoSpace)

// stepBytes is the approximate size of the tables that one step compacts. A compaction removes its input
// only after it has written its output, so small steps need little free space.
const stepBytes = 8 << 20

// keyRange is the range [start, end) of Pebble's keys that one step compacts.
type keyRange struct {
	start, end string
	bytes      uint64 // size of the tables that start in the range
}

// ranges divides all keys into steps.
func (c *compactor) ranges() ([]keyRange, error) {
	if err := c.store.acquire(); err != nil {
		return nil, err
	}
	defer c.store.release()
	levels, err := c.store.db.SSTables()
	if err != nil {
		return nil, err
	}
	var tables []keyRange
	for _, t := range slices.Concat(levels...) {
		tables = append(tables, keyRange{start: string(t.Smallest.UserKey), bytes: t.Size})
	}
	slices.SortFunc(tables, func(a, b keyRange) int { return strings.Compare(a.start, b.start) })
	var ranges []keyRange
	r := keyRange{start: "\x00", end: "\xff"} // every key begins with a letter
	for _, t := range tables {
		if r.bytes >= c.store.volume.atOpen.scale(stepBytes) && t.start > r.start {
			ranges = append(ranges, keyRange{r.start, t.start, r.bytes})
			r.start, r.bytes = t.start, 0
		}
		r.bytes += t.bytes
	}
	return append(ranges, r), nil
}

// Reclaim compacts the whole store in small steps, and returns once the space of deleted and overwritten
// values has been freed. Reads and writes continue in the meantime. Values that an open Cut can read are
// kept. If a step does not fit on the disk, Reclaim runs the others and returns ErrNoSpace.
func (s *Store) Reclaim(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(s.running, cancel)()
	err := s.compactor.compactAll(ctx)
	s.compactor.resizeReserve()
	s.compactor.checkExhaustion()
	if err == nil {
		return nil
	}
	if s.running.Err() != nil {
		if err = s.disk.err(); err == nil {
			err = ErrClosed
		}
	}
	return fmt.Errorf("store: reclaim: %w", err)
}

// compactAll compacts every range. Ranges with known garbage go first, even if the garbage appears along
// the way, because they free space for the others.
func (c *compactor) compactAll(ctx context.Context) error {
	todo, err := c.ranges()
	for err == nil && len(todo) > 0 {
		var skipped []keyRange
		for _, r := range todo {
			if err := c.collect(ctx, eagerRatio, nil); err != nil && !errors.Is(err, ErrNoSpace) {
				return err
			}
			err := c.runExclusive(ctx, func() error { return c.compactRange(ctx, r) })
			if mayTryNextStep(err) {
				skipped = append(skipped, r)
			} else if err != nil {
				return err
			}
		}
		if len(skipped) == len(todo) {
			return ErrNoSpace
		}
		todo = skipped
	}
	return err
}

// collect compacts the ranges that are at least 1/ratio garbage, starting with the highest share. It stops
// early once enough, which may be nil, returns true.
func (c *compactor) collect(ctx context.Context, ratio uint64, enough func() bool) (err error) {
	// Each step clears a sample, so this bound only ends a race with new deletes.
	for steps, more := len(c.garbage.list())+1, true; more && steps > 0; steps-- {
		stepErr := c.runExclusive(ctx, func() error {
			if more = !c.store.HasCuts() && (enough == nil || !enough()); !more {
				return nil
			}
			r, found, err := c.mostGarbage(ratio)
			if more = found; !more {
				return err
			}
			return c.compactRange(ctx, r)
		})
		if mayTryNextStep(stepErr) {
			err = stepErr
		} else if stepErr != nil {
			return stepErr
		}
	}
	return err
}

// mayTryNextStep reports whether a step failed for lack of space that a step for another range may not need.
func mayTryNextStep(err error) bool {
	return errors.Is(err, ErrNoSpace) && !errors.Is(err, errTablesInUse)
}

// mostGarbage returns the range with the largest share of garbage, if that share is at least 1/ratio.
func (c *compactor) mostGarbage(ratio uint64) (best keyRange, found bool, err error) {
	samples := c.garbage.list()
	if len(samples) == 0 {
		return best, false, nil
	}
	ranges, err := c.ranges()
	if err != nil {
		return best, false, err
	}
	garbage := make([]uint64, len(ranges))
	for _, g := range samples {
		garbage[sort.Search(len(ranges), func(i int) bool { return g.row < ranges[i].end })] += g.bytes
	}
	most := 1 / float64(ratio)
	for i, r := range ranges {
		// A step has a fixed cost, a flush, so even a tiny range counts as a whole one.
		if share := float64(garbage[i]) / float64(max(r.bytes, c.store.volume.atOpen.scale(stepBytes))); share >= most {
			best, found, most = r, true, share
		}
	}
	return best, found, nil
}

// runExclusive runs step once no other step is running.
func (c *compactor) runExclusive(ctx context.Context, step func() error) error {
	select {
	case c.turn <- struct{}{}:
	case <-ctx.Done():
		return ctx.Err()
	}
	defer func() { <-c.turn }()
	return step()
}

// compactRange runs one step. It holds dbMu only for that step, so that Close never waits longer.
func (c *compactor) compactRange(ctx context.Context, r keyRange) error {
	if err := c.store.acquire(); err != nil {
		return err
	}
	defer c.store.release()
	if c.store.Damaged() {
		return register.ErrUnreadable
	}
	if !c.awaitScans(ctx) {
		return cmp.Or(ctx.Err(), errTablesInUse)
	}
	if !c.store.HasCuts() { // otherwise the garbage may outlive this step
		c.garbage.clear(r)
	}
	c.updateExhaustion()
	if c.l0Backlogged() {
		return ErrNoSpace
	}
	if err := c.touchPinned(r); err != nil {
		return err
	}
	err := c.store.disk.runStep(ctx, func(ctx context.Context) error {
		return c.store.db.Compact(ctx, []byte(r.start), []byte(r.end), false)
	})
	if err != nil && ctx.Err() == nil && !errors.Is(err, ErrNoSpace) {
		err = c.store.readError(fmt.Errorf("compact: %w", err))
	}
	c.awaitRemovals(ctx)
	if failed := c.store.disk.err(); failed != nil {
		return failed
	}
	return err
}

// touchPinned makes the next compaction of a range rewrite its tables if they hold values that were kept
// for a cut. Pebble rewrites a table in the last level only when something newer overlaps it. So
// touchPinned writes a range-key deletion, which has no other effect because the store uses no range keys.
func (c *compactor) touchPinned(r keyRange) error {
	start, end := []byte(r.start), []byte(r.end)
	levels, err := c.store.db.SSTables(pebble.WithProperties(), pebble.WithKeyRangeFilter(start, end))
	if err != nil {
		return c.store.readError(fmt.Errorf("read the properties of the tables: %w", err))
	}
	if !slices.ContainsFunc(slices.Concat(levels...), func(t pebble.SSTableInfo) bool { return t.Properties.SnapshotPinnedKeys > 0 }) {
		return nil
	}
	b := c.store.db.NewBatch()
	if err := b.RangeKeyDelete(start, end, nil); err != nil {
		return errors.Join(err, b.Close())
	}
	return c.store.apply(b)
}

// l0Backlogged reports whether steps must pause. Each step starts with a flush, and while no compaction
// fits, the flushed tables pile up until Pebble stops all writes, including deletes. Pebble keeps retrying
// its own compaction, which clears the backlog once there is space.
func (c *compactor) l0Backlogged() bool {
	const margin = 4 // for the flushes of full memtables
	return c.store.disk.abandonedWithin(2*noSpaceBackoff) && c.store.volume.measure().Full() &&
		c.store.db.Metrics().Levels[0].Sublevels >= stopWritesL0-margin
}

// awaitScans reports whether a step may start, after waiting for that if necessary. The tables that a step
// replaces stay on the disk until every scan that began before it has ended. Steps that continued in the
// meantime would free nothing and use up the reserve, so those tables may take only a quarter as much space
// as is left.
func (c *compactor) awaitScans(ctx context.Context) bool {
	return !c.store.volume.known() || pollBriefly(ctx, func() bool {
		return c.store.db.Metrics().Table.ZombieSize <= c.store.volume.usable(c.store.volume.measure())/4
	})
}

// awaitRemovals waits until Pebble has removed the tables that it no longer needs. It does that in the
// background, and the next step needs their space.
func (c *compactor) awaitRemovals(ctx context.Context) {
	pollBriefly(ctx, func() bool { return c.store.db.Metrics().Table.ObsoleteCount == 0 })
}

// pollBriefly reports whether done returns true within a second. The wait is short because the committer
// may be waiting for the step.
func pollBriefly(ctx context.Context, done func() bool) bool {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	for !done() {
		select {
		case <-time.After(removalPoll):
		case <-ctx.Done():
			return false
		}
	}
	return true
}

// HasCuts reports whether any Cut is open. A compaction cannot free values that a cut can read.
func (s *Store) HasCuts() bool {
	s.cutsMu.Lock()
	defer s.cutsMu.Unlock()
	return len(s.cuts) > 0
}
