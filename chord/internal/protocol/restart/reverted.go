package restart

import (
	"slices"

	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// A process whose machine is reverted to a snapshot with memory does not restart, and so does not rejoin. Its
// marks follow the clock, and may soon pass those that its peers have seen. What gives it away is that a peer
// has seen marks that the process does not remember announcing.

// maxUnanswered limits the unanswered announcements that are remembered for each member.
const maxUnanswered = 16

// told is what this process has announced to one member: any marks up to answered, and those in unanswered.
type told struct {
	answered   uint64
	unanswered []uint64
}

// maxTold limits the members for which announcements are remembered, including former members.
const maxTold = 4 * ring.MaxMembers

// Reverted reports whether the marks that a member has seen of this one prove that this one has gone back in
// time. It is false until the member is admitted, because Rejoin makes its own check.
func (r *Restart) Reverted(by ring.ID, seen uint64) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	t := r.told[by]
	return r.admitted && seen > max(r.Marks, t.answered) && !slices.Contains(t.unanswered, seen)
}

// beginAnnouncement records that the members may see marks from now on.
func (r *Restart) beginAnnouncement(members []ring.ID, marks uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.told) > maxTold {
		r.Marks, r.told = marks, nil
	}
	if r.told == nil {
		r.told = map[ring.ID]told{}
	}
	for _, id := range members {
		t := r.told[id]
		if t.unanswered = slices.Compact(append(t.unanswered, marks)); len(t.unanswered) > maxUnanswered {
			t = told{t.unanswered[0], t.unanswered[1:]}
		}
		r.told[id] = t
	}
}

// endAnnouncement records that a member has answered the latest announcement.
func (r *Restart) endAnnouncement(id ring.ID, marks uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.told[id] = told{answered: marks}
}
