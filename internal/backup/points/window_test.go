package points

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/internal/backup"
)

// perSnapshot is the number of increments that an idle site saves between two snapshots.
const perSnapshot = int(snapshotInterval / backup.Heartbeat)

func TestCostDoesNotGrowWithTheHistory(t *testing.T) {
	withNewSite(t, func(t *testing.T, s *site) {
		const snapshots = 16
		s.keep = snapshots
		s.start("a", s.dir)
		s.wait((snapshots + 1) * snapshotInterval)
		standby := &replica{}
		s.follow(standby)
		for name, do := range map[string]func(){
			"the latest point": func() { s.requireCurrent(&replica{}) },
			"an old point":     func() { require.NoError(t, s.restore(&replica{}, time.Now().Add(-snapshots/2*snapshotInterval))) },
			"an update":        func() { s.follow(standby) },
			"the saver":        func() { s.wait(snapshotInterval) },
		} {
			s.listed.Store(0)
			do()
			require.Less(t, int(s.listed.Load()), snapshots+6*perSnapshot, name)
		}
	})
}

func TestOldDaysKeepOneSnapshot(t *testing.T) {
	withNewSite(t, func(t *testing.T, s *site) {
		s.keepDays = 3
		var firsts []time.Time
		for range 5 {
			began := time.Now()
			stop := s.start("a", s.dir)
			s.work(time.Minute)
			firsts = append(firsts, began)
			s.wait(3 * snapshotInterval)
			stop()
			s.wait(24*time.Hour - time.Since(began))
		}
		require.ErrorContains(t, s.restore(&replica{}, firsts[1].Add(time.Hour)), "has nothing from")
		for _, first := range firsts[2:] {
			r, at := &replica{}, first.Add(snapshotInterval/2)
			require.NoError(t, s.restore(r, at))
			require.True(t, r.point.IsSnapshot())
			require.WithinDuration(t, first, r.point.At, time.Minute)
			require.False(t, s.catalog().ExplainsGap(r.point, at))
		}
		periods := s.catalog().Periods()
		require.Len(t, periods, 1)
		require.Less(t, periods[0].Increments, 2*perSnapshot+2)
	})
}

func TestSlowClockOfASaverHidesNoPoint(t *testing.T) {
	withNewSite(t, func(t *testing.T, s *site) {
		s.keep = 8
		stop := s.start("a", s.dir)
		s.wait(5 * snapshotInterval)
		s.work(2 * time.Minute)
		stop()
		// Only the names of the increments are compared with their contents, so those stay empty.
		newest := s.catalog().Newest()
		base := routeTo(newest)[0]
		misnamed := strings.Replace(base.File.Name, "2000", "1999", 1)
		require.NoError(t, os.WriteFile(s.dir.Path(misnamed), nil, 0o600))
		later := base.File.Modified.Add(time.Hour)
		require.NoError(t, os.Chtimes(s.dir.Path(misnamed), later, later))
		link := newest.link.Next(misnamed, time.Now())
		require.NoError(t, os.WriteFile(s.dir.Path(link.Name()), nil, 0o600))

		p, err := s.load(Span{}).Find(t.Context(), nil, time.Time{})
		require.NoError(t, err)
		require.Equal(t, link.Tag, p.ID)
	})
}

func TestDamagedSnapshotsWidenTheListing(t *testing.T) {
	withNewSite(t, func(t *testing.T, s *site) {
		s.keep = 8
		s.start("a", s.dir)
		s.wait(4*snapshotInterval + time.Minute)
		for _, p := range s.catalog().points[1:] {
			if p.IsSnapshot() {
				require.NoError(t, os.Truncate(s.dir.Path(p.File.Name), 200))
			}
		}
		r := &replica{}
		s.requireCurrent(r)
		require.Len(t, r.warnings, 4)
	})
}

func TestStandbyThatIsBehindTakesTheCheaperWay(t *testing.T) {
	for _, tc := range []struct {
		name string
		// churn is the number of keys that come and go, and loads the expected number of whole loads.
		churn, loads int
	}{
		{"few changes", 0, 1},
		{"many keys have come and gone", 2 * marginKeys, 2},
	} {
		t.Run(tc.name, func(t *testing.T) {
			withNewSite(t, func(t *testing.T, s *site) {
				s.keep = 8
				s.start("a", s.dir)
				s.work(time.Minute)
				r := &replica{}
				s.follow(r)
				for range tc.churn {
					s.change()
				}
				s.wait(5*snapshotInterval + time.Minute)
				s.requireCurrent(r)
				require.Equal(t, tc.loads, r.loads)
			})
		})
	}
}

func TestLongChainIsNotFollowed(t *testing.T) {
	const ring, hours, perHour = "01234567", 48, 720
	var files []backup.File
	var link backup.Link
	for hour := range hours {
		began := time.Date(2027, 1, 1, hour, 0, 0, 0, time.UTC)
		snapshot := fmt.Sprintf("chord-%s-%s-aaaaaaaa.snap", ring, began.Format(backup.StampLayout))
		files = append(files, backup.File{Name: snapshot, Size: 1 << 20})
		for i := range perHour {
			link = link.Next(snapshot, began.Add(time.Duration(i+1)*testInterval-time.Second))
			files = append(files, backup.File{Name: link.Name(), Size: 1 << 10})
		}
	}
	c := Catalogs(nil, files)[0]
	for behind, tooLong := range map[int]bool{2 * perHour: false, 24 * perHour: true} {
		c.SetHeld(c.points[len(c.points)-behind].ID)
		require.Equal(t, tooLong, c.isTooLongToFollow(c.Newest()), "%d increments", behind)
	}
}

func TestRivalFirstIncrementsAreNoGap(t *testing.T) {
	const snapshot = "chord-01234567-20270101T000000Z-aaaaaaaa.snap"
	at := time.Date(2027, 1, 1, 0, 0, 5, 0, time.UTC)
	files := []backup.File{{Name: snapshot}, {Name: backup.Link{}.Next(snapshot, at).Name()}}
	files = append(files, backup.File{Name: backup.Link{}.Next(snapshot, at.Add(time.Second)).Name()})
	require.Len(t, Catalogs(nil, files)[0].Periods(), 1)
}
