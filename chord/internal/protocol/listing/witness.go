package listing

import (
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// A listing asks the members twice to find an instant at which a quorum held its cells. One member of that
// quorum, the witness, need not be asked again, because its page is its durable state at one instant. That
// instant serves as the listing's if the rest of the quorum answers before the witness is asked, and reports
// no change after the witness has answered. If the rest is near, the listing takes one round trip to a far
// member.
//
// The witness answers with the checksum of a page. Every version that sends checksums reads the page from
// one snapshot of its store, and replies once that snapshot is durable. A ChangesReply cannot replace it,
// because a member loads the changed cells one at a time.
//
// An open vote may belong to a transaction that has been acknowledged, although no page shows it yet. Every
// member waits for the votes that are open when a request arrives. That suffices for the members that are
// asked again, but the witness may vote again before it reads its page, so it reports whether it has.

// A WitnessRing is a Ring that can treat near and far members differently. On any other Ring, a first
// listing takes two round trips.
type WitnessRing interface {
	Ring
	// NearPages is like Pages for members that should answer promptly. It leaves out those that do not.
	NearPages(members []ring.Node, q *ScanRequest) (map[ring.Node]*ScanReply, error)
	// FarPages is like Pages, but waits only briefly for the other members once it has a reply for which
	// agrees is true. It may call agrees concurrently.
	FarPages(members []ring.Node, enough Enough, q *ScanRequest, agrees func(*ScanReply) bool) (map[ring.Node]*ScanReply, error)
}

// distantRatio is how many times longer than the near members a witness must take to count as distant.
const distantRatio = 4

// A MeasuredRing is a Ring that knows the latency of the network.
type MeasuredRing interface {
	Ring
	// RoundTrip returns the round-trip time to the farthest member, without time in queues, or 0 if it is not known.
	RoundTrip() time.Duration
}

// lanRoundTrip is the round-trip time below which a witness that answers late is busy, and not distant.
const lanRoundTrip = 2 * time.Millisecond

func (l *listing) onLAN() bool {
	r, ok := l.Ring.(MeasuredRing)
	if !ok {
		return false
	}
	trip := r.RoundTrip()
	return 0 < trip && trip < lanRoundTrip
}

// An instant is a time during the call at which a quorum held the agreed cells, unless one of the near
// members reports a change.
type instant struct {
	near []ring.Node
	// distant means that the time for the scan went into the round trip, and not into reading cells.
	distant bool
}

// nearMembers returns this node and as many members of its zone as form a quorum with any one other member.
// It returns nil if there are too few. Every member must own every key.
func (l *listing) nearMembers() []ring.Node {
	self, members := l.Self(), l.Placement().Configuration().New.Members
	if !l.Usable(self) {
		return nil
	}
	zone := members[slices.IndexFunc(members, func(m ring.Member) bool { return m.ID.Node() == self })].Zone
	near, want := []ring.Node{self}, ring.Majority(len(members))-1
	if !holds(ruleOneWitness) {
		return near
	}
	for _, m := range members {
		if id := m.ID.Node(); len(near) < want && zone != "" && m.Zone == zone && id != self && l.Usable(id) {
			near = append(near, id)
		}
	}
	if len(near) < want {
		return nil
	}
	return near
}

// witnessedPages is like Pages for the first page of a listing, which must request checksums. It asks the
// near members before the far ones, and sets l.instant if it finds a witness.
func (l *listing) witnessedPages(r WitnessRing, enough Enough, req *ScanRequest) (map[ring.Node]*ScanReply, error) {
	near := l.nearMembers()
	if near == nil {
		return l.Pages(l.members, enough, req)
	}
	began := l.Now()
	replies, err := r.NearPages(near, req)
	if err != nil {
		return nil, err
	}
	if len(replies) < len(near) {
		return l.Pages(l.members, enough, req)
	}
	agrees := func(reply *ScanReply) bool {
		return reply != nil && !slices.ContainsFunc(near, func(m ring.Node) bool { return !reply.sameSum(replies[m]) })
	}
	far := slices.DeleteFunc(slices.Clone(l.members), RepliedIn(replies))
	asked := l.Now()
	farReplies, err := r.FarPages(far, func(answered func(ring.Node) bool) bool {
		return enough(func(m ring.Node) bool { return slices.Contains(near, m) || answered(m) })
	}, req, agrees)
	if err != nil {
		return nil, err
	}
	if !holds(ruleNearBefore) {
		later, _ := r.NearPages(near, req)
		maps.Copy(replies, later)
	}
	if slices.ContainsFunc(far, func(m ring.Node) bool {
		return agrees(farReplies[m]) && (!farReplies[m].HadOpenVote || !holds(ruleWitnessNoOpenVote))
	}) {
		l.instant = &instant{near: near, distant: l.Now()-asked > distantRatio*(asked-began) && !l.onLAN()}
	}
	maps.Copy(replies, farReplies)
	return replies, nil
}

// movedByInstant returns the keys that may not have had their agreed cells at l.instant. It returns false if
// there is no such instant, or if the listing cannot use it. It does not merge the changes, so the listing
// can continue with refresh.
func (l *listing) movedByInstant() (moved map[string]bool, ok bool, err error) {
	if l.instant == nil || l.hasIntents() && holds(ruleInstantNoIntents) {
		return nil, false, nil
	}
	moved = map[string]bool{}
	near := l.instant.near
	if len(near) == 0 || !holds(ruleNearAfter) {
		return moved, true, nil
	}
	replies, err := l.Changes(near, l.changesRequest)
	if err != nil {
		return nil, false, err
	}
	for _, m := range near {
		reply := replies[m]
		if reply == nil || !reply.OK {
			return nil, false, errUnsettled
		}
		for i := range reply.Cells {
			c := &reply.Cells[i]
			if l.wasSkipped(c.Key) || l.beyond(c.Key) {
				continue
			}
			now, err := c.held()
			if err != nil {
				return nil, false, err
			}
			// A member also reports a write that was being synced during its scan, and a mere promise.
			if was, _ := l.agreedCell(c.Key); was.accepted().IsZero() || was.accepted() != now.accepted() {
				moved[c.Key] = true
			}
		}
	}
	return moved, true, nil
}

// hasIntents reports whether any agreed key has an intent.
func (l *listing) hasIntents() bool {
	for k := range l.agreed.all {
		if c := k.cell.cell; c != nil && c.Value.Intent != nil {
			return true
		}
	}
	return false
}

// resultAtInstant returns the result as of l.instant, or nil if that is not known. again is the result of
// decideIntents, which must have been called after the instant.
func (l *listing) resultAtInstant(again map[string]bool) (*backend.ListResult, error) {
	moved, ok, err := l.movedByInstant()
	if !ok {
		return nil, err
	}
	maps.Copy(moved, again)
	res, err := l.result(without(l.agreed.all, moved), moved)
	if errors.Is(err, errUnsettled) {
		return nil, nil // the moved keys may still fill the page
	}
	return res, err
}
