package points

import (
	"context"
	"errors"
	"io"
	"iter"
	"os"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/internal/backup"
)

var errUnreachable = errors.New("unreachable")

// faultyStore can refuse all snapshots, one listing of them, or everything.
type faultyStore struct {
	backup.Store
	refusesSnapshots, refusesListing, isDown atomic.Bool
	// hasWritersClock gives the files the writer's time, as a local disk does.
	hasWritersClock bool
}

func (f *faultyStore) Put(ctx context.Context, name string, overwrite bool, write func(io.Writer) error, check func(io.Reader) error) error {
	if f.isDown.Load() || f.refusesSnapshots.Load() && !isIncrement(name) {
		return errUnreachable
	}
	err := f.Store.Put(ctx, name, overwrite, write, check)
	if err == nil && f.hasWritersClock {
		return os.Chtimes(f.Path(name), time.Now(), time.Now())
	}
	return err
}

func (f *faultyStore) List(ctx context.Context, prefix string) ([]backup.File, error) {
	if f.isDown.Load() || prefix == "chord-" && f.refusesListing.Swap(false) {
		return nil, errUnreachable
	}
	return f.Store.List(ctx, prefix)
}

func (f *faultyStore) Range(ctx context.Context, after, before string) iter.Seq2[backup.File, error] {
	if f.isDown.Load() {
		return func(yield func(backup.File, error) bool) { yield(backup.File{}, errUnreachable) }
	}
	return f.Store.Range(ctx, after, before)
}

// withFailingSnapshots runs a test on a site whose second snapshot has failed twice.
func withFailingSnapshots(t *testing.T, test func(t *testing.T, s *site, f *faultyStore)) {
	withNewSite(t, func(t *testing.T, s *site) {
		f := &faultyStore{Store: s.dir}
		s.start("a", f)
		s.work(time.Minute)
		f.refusesSnapshots.Store(true)
		s.wait(snapshotInterval)
		s.work(2 * time.Minute)
		test(t, s, f)
	})
}

func TestFailedListingExpiresNoIncrements(t *testing.T) {
	withFailingSnapshots(t, func(t *testing.T, s *site, f *faultyStore) {
		f.refusesListing.Store(true)
		s.work(3 * time.Minute)
		require.False(t, f.refusesListing.Load())
		s.requireCurrent(&replica{})
	})
}

func TestHoleBeforeAFailedSnapshotIsReported(t *testing.T) {
	withFailingSnapshots(t, func(t *testing.T, s *site, _ *faultyStore) {
		s.remove(5)
		s.work(3 * time.Minute)
		require.Contains(t, s.registry.Increments().Error, "does not find")
	})
}

// requireSameAsWholeListing requires that the window does not change which point is chosen for a time.
func (s *site) requireSameAsWholeListing(at time.Time) {
	want, err := s.catalog().Find(s.t.Context(), nil, at)
	require.NoError(s.t, err)
	got, err := s.load(Span{From: at, To: at}).Find(s.t.Context(), nil, at)
	require.NoError(s.t, err)
	require.Equal(s.t, want.File.Name, got.File.Name)
}

func TestFastClockOfASaverHidesNoPoint(t *testing.T) {
	for _, ahead := range []time.Duration{8 * time.Minute, 40 * time.Minute} {
		t.Run(ahead.String(), func(t *testing.T) {
			withNewSite(t, func(t *testing.T, s *site) {
				s.keep, s.clockAhead = 24, ahead
				s.start("a", s.dir)
				s.wait(35 * time.Minute)
				s.requireSameAsWholeListing(time.Time{})
				for _, age := range []time.Duration{3, 9, 14, 21, 28} {
					s.requireSameAsWholeListing(time.Now().Add(-ahead - age*time.Minute))
				}
			})
		})
	}
}

func TestCorrectedClockOfASaverHidesNoPoint(t *testing.T) {
	for _, mode := range []string{"directory", "bucket", "failing snapshots"} {
		t.Run(mode, func(t *testing.T) {
			t.Parallel()
			s := newSite(t)
			s.keep = 24
			f := &faultyStore{Store: s.dir, hasWritersClock: mode == "directory"}
			// Each bubble begins at the same time, so the second one sets the clock back.
			synctest.Test(t, func(t *testing.T) {
				s.t, s.clockAhead = t, 24*time.Hour
				s.wait(s.clockAhead)
				s.start("a", f)
				s.wait(15 * time.Minute)
			})
			synctest.Test(t, func(t *testing.T) {
				s.t, s.clockAhead = t, 0
				s.wait(16 * time.Minute)
				s.start("a", f)
				s.wait(25 * time.Minute)
				f.refusesSnapshots.Store(mode == "failing snapshots")
				s.wait(30 * time.Minute)
				s.requireSameAsWholeListing(time.Time{})
			})
		})
	}
}

func TestCopyWithTwoSnapshotsIsNotTakenForTheRing(t *testing.T) {
	withSite(t, func(t *testing.T, s *site, _ func()) {
		other := newSite(t)
		other.start("copy", s.dir)
		s.work(time.Minute)
		other.breakFeed()
		s.work(4 * time.Minute)
		require.ErrorContains(t, s.restore(&replica{}, time.Time{}), "two copies of the ring")
	})
}
