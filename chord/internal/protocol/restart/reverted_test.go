package restart

import (
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// revertedAnnouncer is a member whose machine was reverted to a snapshot with memory. It is the same
// incarnation, but its peer remembers higher marks than it has.
type revertedAnnouncer struct {
	incarnation Incarnation
	rounds      int
	stopped     bool
}

func (a *revertedAnnouncer) Marks() uint64                { return 1000 }
func (a *revertedAnnouncer) Connections() map[ring.ID]any { return map[ring.ID]any{{}: "new"} }
func (a *revertedAnnouncer) Replaced(ring.ID, uint64)     { a.stopped = true }

func (a *revertedAnnouncer) Announce([]ring.ID, uint64) map[ring.ID]Seen {
	return map[ring.ID]Seen{{}: {Last: a.incarnation, Marks: 2000}}
}

func (a *revertedAnnouncer) Sleep(time.Duration) error {
	if a.rounds++; a.rounds > 5 {
		return errors.New("done")
	}
	return nil
}

// TestRevertedProcessStops checks that a running member acts on proof that it has gone back in time.
func TestRevertedProcessStops(t *testing.T) {
	a := &revertedAnnouncer{incarnation: Incarnation{Boot: 1, Started: 1}}
	r := &Restart{Incarnation: a.incarnation}
	r.MarkRejoined()
	r.AnnounceMarks(a, time.Second)
	if !a.stopped {
		t.Fatal("a peer has seen marks of 2000 from this incarnation, which now has 1000, and it keeps running")
	}
}

// TestRevertedProcessWithHigherMarks lets the marks pass those that the peer has seen before the two talk again.
func TestRevertedProcessWithHigherMarks(t *testing.T) {
	r, peer := &Restart{Marks: 10}, ring.ID{}
	r.MarkRejoined()
	require.False(t, r.Reverted(peer, 10), "from an earlier incarnation")
	r.beginAnnouncement([]ring.ID{peer}, 20)
	r.endAnnouncement(peer, 20)
	r.beginAnnouncement([]ring.ID{peer}, 90)
	require.True(t, r.Reverted(peer, 50))
	for marks := range uint64(2 * maxUnanswered) {
		r.beginAnnouncement([]ring.ID{peer}, 100+marks)
		for _, seen := range []uint64{0, 20, 90, 100, 100 + marks} {
			require.False(t, r.Reverted(peer, seen), "only the answers were lost")
		}
	}
}
