package points

import (
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"filippo.io/age"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/internal/backup"
)

// withSite runs a test on a site whose node "a" has saved for a minute.
func withSite(t *testing.T, test func(t *testing.T, s *site, stop func())) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t)
		stop := s.start("a", s.dir)
		s.work(time.Minute)
		test(t, s, stop)
	})
}

func TestAnyMomentIsRestored(t *testing.T) {
	withSite(t, func(t *testing.T, s *site, stop func()) {
		began := time.Now()
		s.start("b", s.dir)
		s.work(time.Minute)
		stop()
		s.work(snapshotInterval)
		for at := began; at.Before(time.Now()); at = at.Add(23 * time.Second) {
			r := &replica{}
			require.NoError(t, s.restore(r, at))
			require.WithinRange(t, r.point.At, at.Add(-5*testInterval), at)
		}
		require.Len(t, s.catalog().Periods(), 1)
		require.EqualValues(t, 2, s.snapshots.Load())
		s.requireCurrent(&replica{})
	})
}

func TestSnapshotIsNoPointBeforeItsCut(t *testing.T) {
	withSite(t, func(t *testing.T, s *site, _ func()) {
		began := s.catalog().points[0].At
		require.ErrorContains(t, s.restore(&replica{}, began), "the nearest later point is -at 2000-01-01T00:00:01.001Z")
		require.NoError(t, s.restore(&replica{}, began.Add(1001*time.Millisecond)))
	})
}

func TestFastClockHidesNoIncrements(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t)
		s.clockAhead = 10 * time.Minute
		began := time.Now()
		s.start("a", s.dir)
		s.work(time.Minute)
		c := s.catalog()
		latest, err := c.Find(t.Context(), nil, time.Time{})
		require.NoError(t, err)
		r := &replica{}
		require.NoError(t, r.moveTo(t, c, latest, ""))
		require.Equal(t, s.stateAt(time.Now()), r.keys)
		require.Less(t, s.registry.Increments().Through, began)

		c.SetHeld(latest.link.Base) // A standby has loaded the snapshot before it had any increments.
		require.False(t, latest.PrecedesHeld(began))
	})
}

func TestStandbyCrossesSnapshotsWithoutLoadingThem(t *testing.T) {
	withSite(t, func(t *testing.T, s *site, _ func()) {
		r := &replica{}
		for range 3 * snapshotInterval / (30 * time.Second) {
			s.work(30 * time.Second)
			s.follow(r)
		}
		s.requireCurrent(r)
		require.Equal(t, 1, r.loads)
	})
}

func TestOnlyRetainedSnapshotsHaveIncrements(t *testing.T) {
	withSite(t, func(t *testing.T, s *site, _ func()) {
		// A copy of the ring under another name has saved this.
		ofCopy := s.dir.Path(strings.Replace(s.catalog().Newest().File.Name, "01234567", "01234567-copy", 1))
		require.NoError(t, os.WriteFile(ofCopy, nil, 0o600))
		s.wait(6 * snapshotInterval)
		require.NoError(t, os.Remove(ofCopy))
		c := s.catalog()
		periods := c.Periods()
		require.Len(t, periods, 1)
		require.Empty(t, periods[0].Missing)
		require.InDelta(t, 12, periods[0].Increments, 2, "one a minute, since the older of two snapshots")
		require.Equal(t, periods[0].From, s.registry.Increments().Oldest)
	})
}

func TestBadIncrementIsNamedWithTheNearestPoints(t *testing.T) {
	for want, spoil := range map[string]func(path, other string) error{
		"is missing":      func(path, _ string) error { return os.Remove(path) },
		"damaged":         func(path, _ string) error { return os.Truncate(path, 200) },
		"it was saved as": func(path, other string) error { return copyFile(other, path) },
	} {
		t.Run(want, func(t *testing.T) {
			withSite(t, func(t *testing.T, s *site, _ func()) {
				s.wait(snapshotInterval)
				all := s.catalog().points
				require.NoError(t, spoil(s.dir.Path(all[3].File.Name), s.dir.Path(all[1].File.Name)))
				for _, p := range all[3:5] {
					err := s.restore(&replica{}, p.At)
					require.ErrorContains(t, err, want)
					require.ErrorContains(t, err, all[3].ID)
					require.ErrorContains(t, err, "nearest earlier point is -at "+FormatTime(all[2].At)+", and the nearest later")
				}
				require.NoError(t, s.restore(&replica{}, all[2].At))
				s.requireCurrent(&replica{})
			})
		})
	}
}

func copyFile(from, to string) error {
	data, err := os.ReadFile(from)
	if err != nil {
		return err
	}
	return os.WriteFile(to, data, 0o600)
}

func TestIncrementsLeadAroundADamagedSnapshot(t *testing.T) {
	withSite(t, func(t *testing.T, s *site, _ func()) {
		s.work(snapshotInterval)
		c := s.catalog()
		first, second := s.dir.Path(c.points[0].File.Name), s.dir.Path(routeTo(c.Newest())[0].File.Name)
		require.NoError(t, os.Truncate(second, 200))
		r := &replica{}
		s.requireCurrent(r)
		require.Len(t, r.warnings, 1)

		require.NoError(t, copyFile(first, second))
		require.ErrorContains(t, s.restore(&replica{}, time.Time{}), "it follows a snapshot of")
	})
}

func TestFailingTargetCausesNoCuts(t *testing.T) {
	withSite(t, func(t *testing.T, s *site, _ func()) {
		s.failing.Store(true)
		s.work(10 * time.Second)
		reads := s.reads.Load()
		s.work(2 * time.Minute)
		require.Equal(t, reads, s.reads.Load())
		status := s.registry.Increments()
		require.True(t, status.Overdue)
		require.InDelta(t, 130, status.UnsavedSeconds, 10)
		require.Equal(t, "they fail at a: no space left", status.Error)

		s.failing.Store(false)
		s.work(20 * time.Second)
		s.requireCurrent(&replica{})
		require.EqualValues(t, 1, s.snapshots.Load())
	})
}

func TestBrokenChainLeadsToOneSnapshot(t *testing.T) {
	for cause, harm := range map[string]func(s *site, stop func()){
		"removed by force": func(s *site, _ func()) { s.breakFeed() },
		"a does not find":  func(s *site, _ func()) { s.remove(0) },
		"-000002-":         func(s *site, _ func()) { s.remove(2) },
		"b does not find": func(s *site, stop func()) {
			stop()
			s.dir = backup.NewDirectory(s.t.TempDir())
			s.start("b", s.dir)
		},
	} {
		t.Run(cause, func(t *testing.T) {
			withSite(t, func(t *testing.T, s *site, stop func()) {
				r, reported := &replica{}, ""
				s.follow(r)
				harm(s, stop)
				for range 18 {
					s.work(10 * time.Second)
					reported += s.registry.Increments().Error
				}
				require.Contains(t, reported, cause)
				require.EqualValues(t, 2, s.snapshots.Load())
				s.follow(r)
				s.requireCurrent(r)
				require.Equal(t, 2, r.loads)
			})
		})
	}
}

func TestChainThatKeepsBreakingGetsFewerSnapshots(t *testing.T) {
	withSite(t, func(t *testing.T, s *site, _ func()) {
		for range 8 * time.Minute / testInterval {
			s.breakFeed()
			s.wait(testInterval)
		}
		require.InDelta(t, 6, s.snapshots.Load(), 1)
	})
}

func TestSeveralRingsNeedAChoice(t *testing.T) {
	all := Catalogs(nil, []backup.File{
		{Name: "chord-aaaaaaaa-prod-20270101T000000Z-k3x6qa2m.snap"},
		{Name: "chord-bbbbbbbb-prod-20270102T000000Z-k3x6qa2n.snap.age"},
		{Name: "notes.txt"},
	})
	for _, ring := range []string{"", "prod", "other"} {
		_, err := ChooseRing(all, ring, time.Time{})
		require.ErrorContains(t, err, `-ring bbbbbbbb-prod, from 2027-01-02T00:00:00.000Z`)
	}
	require.Error(t, all[0].CheckNotSuperseded(all))
	require.NoError(t, all[1].CheckNotSuperseded(all))
	for ring, at := range map[string]time.Time{"aaaaaaaa": {}, "aaaaaaaa-prod": {}, "": all[0].Newest().At} {
		c, err := ChooseRing(all, ring, at)
		require.NoError(t, err)
		require.Same(t, all[0], c)
	}
}

func TestStandbyNeedsNoFileThatItHasApplied(t *testing.T) {
	withSite(t, func(t *testing.T, s *site, stop func()) {
		r := &replica{}
		s.follow(r)
		s.work(time.Minute)
		stop()
		s.remove(2)
		s.follow(r)
		s.requireCurrent(r)
		require.Equal(t, 1, r.loads)
	})
}

func TestMissingIncrementBeforeASnapshotIsNamed(t *testing.T) {
	withSite(t, func(t *testing.T, s *site, _ func()) {
		s.wait(snapshotInterval)
		c := s.catalog()
		lost := c.parentOf(routeTo(c.Newest())[1])
		s.remove(slices.Index(c.points, lost))
		require.ErrorContains(t, s.restore(&replica{}, lost.At), lost.ID+"* is missing")
	})
}

func TestNewRecipientsBeginWithASnapshot(t *testing.T) {
	withSite(t, func(t *testing.T, s *site, stop func()) {
		stop()
		key, err := age.GenerateHybridIdentity()
		require.NoError(t, err)
		s.recipients = backup.Recipients{key.Recipient()}
		s.start("a", s.dir)
		s.work(time.Minute)
		for _, p := range routeTo(s.catalog().Newest()) {
			require.True(t, strings.HasSuffix(p.File.Name, ".age"), p.File.Name)
		}
	})
}

func TestChainOfACopyIsNotTakenForTheRings(t *testing.T) {
	withSite(t, func(t *testing.T, s *site, _ func()) {
		newSite(t).start("copy", s.dir)
		s.work(2 * time.Minute)
		require.ErrorContains(t, s.restore(&replica{}, time.Time{}), "two copies of the ring")
		require.NoError(t, s.restore(&replica{}, s.catalog().Newest().At))
	})
}
