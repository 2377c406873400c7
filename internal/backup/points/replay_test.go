package points

import (
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// TestReplayReportsExactlyWhatChanged goes through daily snapshots, a broken chain and repeated changes after a snapshot.
func TestReplayReportsExactlyWhatChanged(t *testing.T) {
	withNewSite(t, func(t *testing.T, s *site) {
		s.keep, s.keepDays = 3, 3
		began := time.Now()
		for range 2 {
			stop := s.start("a", s.dir)
			s.work(2 * snapshotInterval)
			stop()
			s.wait(24 * time.Hour)
		}
		s.start("a", s.dir)
		s.work(snapshotInterval + time.Minute)
		s.breakFeed()
		s.work(3 * time.Minute)

		for _, from := range []time.Time{began.Add(-time.Hour), began.Add(25 * time.Hour), time.Now().Add(-time.Minute)} {
			c := s.load(Span{From: from})
			end, err := c.Find(t.Context(), nil, time.Time{})
			require.NoError(t, err)
			var present []string
			steps := map[[2]time.Time]map[string]Event{}
			start, err := (&Merger{Progress: func(string) {}}).Replay(t.Context(), c, from, end, func(c Change) {
				step := [2]time.Time{c.After, c.Until}
				switch {
				case c.Event == Present:
					present = append(present, c.Key)
				case steps[step] == nil:
					steps[step] = map[string]Event{c.Key: c.Event}
				default:
					steps[step][c.Key] = c.Event
				}
			})
			require.NoError(t, err)
			require.True(t, !start.After(from) || from.Before(began))
			require.ElementsMatch(t, slices.Collect(maps.Keys(s.difference(time.Time{}, start))), present)

			reached := start
			for _, step := range slices.SortedFunc(maps.Keys(steps), func(a, b [2]time.Time) int { return a[0].Compare(b[0]) }) {
				require.Empty(t, s.difference(reached, step[0]), "changes are left out")
				require.Equal(t, s.difference(step[0], step[1]), steps[step])
				reached = step[1]
			}
			require.Empty(t, s.difference(reached, time.Now()))
		}
	})
}

// difference returns what has happened to the keys between two times. The ring is empty at the zero time.
func (s *site) difference(after, until time.Time) map[string]Event {
	before, now, events := state{}, s.stateAt(until), map[string]Event{}
	if !after.IsZero() {
		before = s.stateAt(after)
	}
	for key := range before {
		if _, exists := now[key]; !exists {
			events[key] = Deleted
		}
	}
	for key, value := range now {
		old, existed := before[key]
		switch {
		case !existed:
			events[key] = Created
		case old != value:
			events[key] = Overwritten
		}
	}
	delete(events, tokenKey)
	return events
}
