package restart

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// Announcer is the environment of a member that announces its marks.
type Announcer interface {
	// Marks returns the sum of the member's marks, which never decreases.
	Marks() uint64
	// Connections returns the connections to the other members. A reestablished connection has a different
	// value.
	Connections() map[ring.ID]any
	// Announce announces the marks to members. For each member that answers, it returns what that member has
	// seen of this one.
	Announce(members []ring.ID, marks uint64) map[ring.ID]Seen
	// Replaced is called if another member has admitted a later incarnation while this process was paused. If
	// boot is not a later one, that member has seen a later state of this incarnation; see Restart.Reverted.
	Replaced(by ring.ID, boot uint64)
	Sleep(d time.Duration) error
}

// maxAnnounce is the number of members that are notified of higher marks per round, so that the cost does
// not grow with the ring. One informed member is enough to reject a directory, and a rejoining member asks
// all of them.
const maxAnnounce = 4

// announcement records the marks that were announced over a connection, and the round of the last try.
type announcement struct {
	conn  any
	marks uint64
	round int
}

// AnnounceMarks announces the marks until Sleep returns an error. In each round it notifies all members with
// a new connection, and takes turns among those that know of lower marks.
func (r *Restart) AnnounceMarks(t Announcer, interval time.Duration) {
	last := map[ring.ID]announcement{}
	for round := 1; t.Sleep(interval) == nil; round++ {
		marks, conns := t.Marks(), t.Connections()
		maps.DeleteFunc(last, func(id ring.ID, was announcement) bool { return conns[id] != was.conn })
		var targets, behind []ring.ID
		for id := range conns {
			switch was, known := last[id]; {
			case !r.mayAnnounce(id):
			case !known:
				targets = append(targets, id)
			case was.marks != marks:
				behind = append(behind, id)
			}
		}
		slices.SortFunc(behind, func(a, b ring.ID) int { return cmp.Or(last[a].round-last[b].round, a.Compare(b)) })
		for _, id := range behind[:min(len(behind), maxAnnounce)] {
			targets, last[id] = append(targets, id), announcement{conns[id], last[id].marks, round} // a silent member does not block the others
		}
		slices.SortFunc(targets, ring.ID.Compare)
		r.beginAnnouncement(targets, marks)
		answers := t.Announce(targets, marks)
		for _, id := range targets {
			seen, ok := answers[id]
			if !ok {
				continue // it will be notified again
			}
			last[id] = announcement{conns[id], marks, round}
			if seen.Last.Boot > r.Incarnation.Boot || r.Reverted(id, seen.Marks) {
				t.Replaced(id, seen.Last.Boot)
				return
			}
			r.endAnnouncement(id, marks)
		}
	}
}
