package points

import (
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/internal/backup"
)

// awayAfter is an outage after which a ring must look for a mark.
const awayAfter = 30 * time.Second

func (s *site) promoteStandby() {
	s.mark(backup.NewPromotion("west", s.catalog().Newest().At))
}

func (s *site) mark(p backup.Promotion) {
	target := &faultyStore{Store: s.dir, hasWritersClock: true}
	require.NoError(s.t, p.Mark(s.t.Context(), target, s.catalog().Ring))
}

func (s *site) dismissPromotions() {
	require.NoError(s.t, backup.DismissPromotions(s.t.Context(), &s.jobs))
}

// touchMarks gives the files of all marks another time.
func (s *site) touchMarks(at time.Time) {
	marks, err := s.dir.List(s.t.Context(), "replaced-")
	require.NoError(s.t, err)
	require.NotEmpty(s.t, marks)
	for _, f := range marks {
		require.NoError(s.t, os.Chtimes(s.dir.Path(f.Name), at, at))
	}
}

func TestOnlyARingThatWasAwayIsReplaced(t *testing.T) {
	for name, tc := range map[string]struct {
		events func(s *site, stop func())
		// A ring that is not replaced reports a promotion that it has run through.
		replaced, reported bool
	}{
		"it was down": {replaced: true, events: func(s *site, stop func()) {
			stop()
			s.wait(time.Second)
			s.promoteStandby()
			s.start("b", s.dir)
		}},
		"it was idle, and then down for a day": {replaced: true, events: func(s *site, stop func()) {
			s.wait(backup.Heartbeat - 2*testInterval)
			stop()
			s.wait(24 * time.Hour)
			s.promoteStandby()
			s.start("a", s.dir)
		}},
		"it was cut off from the target": {replaced: true, events: func(s *site, _ func()) {
			s.failing.Store(true)
			s.work(3 * time.Minute)
			s.promoteStandby()
			s.failing.Store(false)
		}},
		"it was cut off briefly": {replaced: true, events: func(s *site, _ func()) {
			s.failing.Store(true)
			s.work(awayAfter)
			s.promoteStandby()
			s.failing.Store(false)
		}},
		"it restarts long after it has run through a promotion": {reported: true, events: func(s *site, stop func()) {
			s.promoteStandby()
			s.work(5 * time.Minute)
			stop()
			s.start("a", s.dir)
		}},
		"it runs through a drill": {reported: true, events: func(s *site, _ func()) { s.promoteStandby() }},
		"it is idle, and restarts soon after a drill": {reported: true, events: func(s *site, stop func()) {
			s.wait(2 * testInterval)
			s.promoteStandby()
			s.wait(testInterval)
			stop()
			s.start("a", s.dir)
		}},
		"it has run through a drill with the time of the promotion": {replaced: true, events: func(s *site, stop func()) {
			at := time.Now().Add(backup.AliveWithin) // A ring that saves nothing gives every promotion this time.
			s.mark(backup.Promotion{By: "north", At: at})
			s.wait(backup.Heartbeat + 2*testInterval)
			stop()
			s.wait(time.Hour)
			s.mark(backup.Promotion{By: "west", At: at})
			s.start("a", s.dir)
		}},
		"it was restored since": {events: func(s *site, stop func()) {
			stop()
			s.promoteStandby()
			s.dismissPromotions()
			s.start("a", s.dir)
		}},
		"it was cut off, and dismissed the promotion unseen": {events: func(s *site, _ func()) {
			s.failing.Store(true)
			s.work(2 * backup.AliveWithin)
			s.promoteStandby()
			s.wait(time.Second)
			s.dismissPromotions()
			s.failing.Store(false)
		}},
		"it was cut off, and was replaced again after a dismissal": {replaced: true, events: func(s *site, _ func()) {
			s.failing.Store(true)
			s.work(2 * backup.AliveWithin)
			s.promoteStandby()
			s.mark(backup.Promotion{By: "north", At: time.Now()}) // An operator creates such a mark after -at standby.
			s.dismissPromotions()
			s.wait(time.Second)
			s.promoteStandby()
			s.failing.Store(false)
		}},
		"a mark is created by hand after it has saved again": {reported: true, events: func(s *site, _ func()) {
			s.failing.Store(true)
			s.work(2 * backup.AliveWithin)
			s.dismissPromotions()
			p := backup.NewPromotion("west", s.catalog().Newest().At)
			s.failing.Store(false)
			s.work(time.Minute)
			s.mark(p)
		}},
		"a dismissed mark was copied later": {events: func(s *site, stop func()) {
			s.promoteStandby()
			s.dismissPromotions()
			s.work(2 * time.Minute)
			stop()
			s.touchMarks(time.Now())
			s.start("a", s.dir)
		}},
		"the mark was copied together with that of an earlier promotion": {replaced: true, events: func(s *site, stop func()) {
			s.mark(backup.Promotion{By: "north", At: time.Now()})
			s.dismissPromotions()
			s.work(2 * time.Minute)
			stop()
			s.wait(time.Hour)
			s.promoteStandby()
			s.touchMarks(time.Now())
			s.start("a", s.dir)
		}},
		"the mark of a drill was copied before it saved again": {reported: true, events: func(s *site, stop func()) {
			s.mark(backup.Promotion{By: "west", At: time.Now().Add(backup.AliveWithin)})
			s.wait(backup.Heartbeat + 2*testInterval)
			stop()
			s.wait(time.Hour)
			s.touchMarks(time.Now())
			s.start("a", s.dir)
		}},
		"the target's clock is ahead, and the promotion is dismissed": {events: func(s *site, stop func()) {
			stop()
			s.wait(time.Second)
			s.promoteStandby()
			s.touchMarks(time.Now().Add(4 * time.Minute))
			stop = s.start("a", s.dir)
			s.wait(awayAfter)
			s.dismissPromotions()
			stop()
			s.start("a", s.dir)
		}},
		"the mark is hours ahead": {events: func(s *site, stop func()) {
			p := backup.NewPromotion("west", time.Now().Add(6*time.Hour))
			require.NoError(s.t, p.Mark(s.t.Context(), s.dir, s.catalog().Ring))
			stop()
			s.start("a", s.dir)
		}},
		"a ring with a longer name was replaced": {events: func(s *site, stop func()) {
			stop()
			p := backup.NewPromotion("west", time.Now())
			require.NoError(s.t, p.Mark(s.t.Context(), s.dir, s.catalog().Ring+"-copy"))
			s.start("a", s.dir)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			withSite(t, func(t *testing.T, s *site, stop func()) {
				tc.events(s, stop)
				s.work(2 * time.Minute)
				p, err := backup.ReadPromotion(t.Context(), &s.jobs)
				require.NoError(t, err)
				require.Equal(t, tc.replaced, p.By == "west")
				rival, err := backup.ReadRival(t.Context(), &s.jobs)
				require.NoError(t, err)
				require.Equal(t, tc.reported, rival.By == "west")
				s.requireCurrent(&replica{})
			})
		})
	}
}
