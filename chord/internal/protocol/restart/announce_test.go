package restart

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// fakeAnnouncer is an Announcer with some silent peers.
type fakeAnnouncer struct {
	conns  map[ring.ID]any
	silent []ring.ID
	marks  uint64
	heard  map[ring.ID]uint64
	asked  []int // number of members notified in each round
	// before is called before each round. Returning false ends the loop.
	before func(round int) bool
}

func (a *fakeAnnouncer) Marks() uint64                { return a.marks }
func (a *fakeAnnouncer) Connections() map[ring.ID]any { return a.conns }
func (a *fakeAnnouncer) Replaced(ring.ID, uint64)     { panic("no later incarnation exists") }

func (a *fakeAnnouncer) Announce(members []ring.ID, marks uint64) map[ring.ID]Seen {
	a.asked = append(a.asked, len(members))
	answers := map[ring.ID]Seen{}
	for _, id := range members {
		if !slices.Contains(a.silent, id) {
			a.heard[id], answers[id] = marks, Seen{}
		}
	}
	return answers
}

func (a *fakeAnnouncer) Sleep(time.Duration) error {
	if !a.before(len(a.asked)) {
		return context.Canceled
	}
	return nil
}

// TestAnnounceInTurns checks that all members eventually learn the marks, four at a time, even if the first
// four are silent. A member with a new connection is notified immediately.
func TestAnnounceInTurns(t *testing.T) {
	a := &fakeAnnouncer{conns: map[ring.ID]any{}, heard: map[ring.ID]uint64{}}
	var ids []ring.ID
	for i := range 12 {
		ids = append(ids, ring.NodeID([]byte{byte(i)}))
		a.conns[ids[i]] = "first"
	}
	slices.SortFunc(ids, ring.ID.Compare)
	a.before = func(round int) bool {
		switch round {
		case 2:
			a.marks, a.silent = 7, ids[:maxAnnounce]
		case 5:
			for _, id := range ids[maxAnnounce:] {
				require.EqualValues(t, 7, a.heard[id])
			}
			a.silent, a.conns[ids[11]] = nil, "second"
		}
		return round < 7
	}
	var r Restart
	r.MarkRejoined()
	r.AnnounceMarks(a, time.Second)
	require.Equal(t, []int{12, 0, 4, 4, 4, 5, 0}, a.asked)
	for _, id := range ids {
		require.EqualValues(t, 7, a.heard[id])
	}
}
