package txnsim

import (
	"fmt"
	"slices"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/listing"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/txn"
	"github.com/chord-plugin/chord-plugin/chord/internal/sim/fakelist"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// member holds one member's copies of the registers. In some runs every member owns every key, and one of
// them occasionally receives a change late, since a write needs only a majority. In the other runs each key
// has a single owner, and the other members' copies are ignored. With zones, every member receives every
// key, and a whole zone may miss a change.
type member struct {
	id      ring.ID
	zone    string
	cells   map[string]register.Cell
	changed map[string]uint64 // by key, the change counter at its last change
	changes uint64
}

func newMember(i int, zone string) *member {
	return &member{id: memberID(i), zone: zone, cells: map[string]register.Cell{}, changed: map[string]uint64{}}
}

func (m *member) take(key string, v register.Value) {
	if was := m.cells[key]; was.Accepted.Less(v.Write()) {
		m.changes++
		m.cells[key], m.changed[key] = register.Cell{Accepted: v.Write(), Value: v}, m.changes
	}
}

// replicate sends a change to the members.
func (w *world) replicate(key string, v register.Value) {
	var late *member
	if (w.zoned() && w.downZone == "" || !w.zoned() && w.copies == members) && w.Chance(0.5) {
		late = w.members[w.Rand.IntN(len(w.members))]
	}
	for _, m := range w.members {
		switch {
		case w.down(m):
		case m == late, late != nil && w.zoned() && m.zone == late.zone:
			w.After(w.Between(0, maxLatency), func() { m.take(key, v) })
		default:
			m.take(key, v)
		}
	}
}

// placement returns the ring's current placement with the given number of owners per key.
func (w *world) placement(copies int) *ring.Placement {
	conf := &ring.Configuration{RingID: "00000000000000000000000000000001", Epoch: uint64(w.epoch) + 1, Level: ring.Level, New: ring.Side{Replicas: copies}}
	for i, m := range w.members {
		conf.New.Members = append(conf.New.Members, ring.Member{ID: m.id, Name: fmt.Sprint(i), Tokens: 1 + (5*i+7*w.epoch)%16, Zone: m.zone})
	}
	slices.SortFunc(conf.New.Members, func(a, b ring.Member) int { return a.ID.Compare(b.ID) })
	return ring.NewPlacement(conf)
}

func memberID(i int) ring.ID { return ring.NodeID(fmt.Appendf(nil, "member %d", i)) }

// listEnv is the environment in which package listing runs.
type listEnv struct {
	*port
	placed *ring.Placement
}

var _ listing.WitnessRing = listEnv{}

// Scan implements txn.Registers.
func (e *port) Scan(q txn.Range) (txn.ScanResult, error) {
	return listing.Scan(e.openRing, e.n.c, q)
}

func (e *port) openRing(int) (listing.Ring, error) {
	if e.w.Now >= e.deadline {
		return nil, errNoQuorum
	}
	return listEnv{e, e.w.placement(e.w.copies)}, nil
}

func (l listEnv) Placement() *ring.Placement { return l.placed }

// Self returns the ID of a client while the member with the node's number is down.
func (l listEnv) Self() ring.Node {
	if l.w.down(l.w.members[l.n.number]) {
		return memberID(-1).Node()
	}
	return l.w.members[l.n.number].id.Node()
}

func (l listEnv) Usable(id ring.Node) bool { return l.w.reachable(id) != nil }

// gather queries members, each at a different moment. A member in another epoch does not reply.
func gather[R any](l listEnv, targets []ring.Node, enough listing.Enough, at func(id ring.Node, m *member) *R) (map[ring.Node]*R, error) {
	replies := map[ring.Node]*R{}
	_ = l.Each(len(targets), func(i int) error { // members that fail are left out
		var reply *R
		err := l.call(false, func() {
			if m := l.w.reachable(targets[i]); m != nil && uint64(l.w.epoch)+1 == l.placed.Configuration().Epoch {
				reply = at(targets[i], m)
			}
		})
		if err == nil && reply != nil {
			replies[targets[i]] = reply
		}
		return err
	})
	if !enough(listing.RepliedIn(replies)) {
		return nil, listing.ErrTooFewMembers
	}
	if l.w.downZone != "" {
		l.w.stats.OutageScans++
	}
	return replies, nil
}

func (l listEnv) answers(id ring.Node, m *member, down []ring.Node) *fakelist.Member {
	return &fakelist.Member{Cells: m.cells, Counter: m.changes, MaxCells: 3 + len(m.cells)/3, Local: id == l.Self(),
		First: func(key string) bool { return listing.SendsData(l.placed, id, key, down) }}
}

func (l listEnv) Pages(targets []ring.Node, enough listing.Enough, q *listing.ScanRequest) (map[ring.Node]*listing.ScanReply, error) {
	return gather(l, targets, enough, func(id ring.Node, m *member) *listing.ScanReply { return l.answers(id, m, q.Down).Page(q) })
}

func (l listEnv) NearPages(targets []ring.Node, q *listing.ScanRequest) (map[ring.Node]*listing.ScanReply, error) {
	return l.Pages(targets, listing.AllOf(nil), q)
}

func (l listEnv) FarPages(targets []ring.Node, enough listing.Enough, q *listing.ScanRequest, _ func(*listing.ScanReply) bool) (map[ring.Node]*listing.ScanReply, error) {
	return l.Pages(targets, enough, q)
}

func (l listEnv) Changes(targets []ring.Node, q func(member ring.Node) *listing.ChangesRequest) (map[ring.Node]*listing.ChangesReply, error) {
	return gather(l, targets, listing.AllOf(targets), func(id ring.Node, m *member) *listing.ChangesReply {
		req := q(id)
		var keys []string
		for key, at := range m.changed {
			if at > req.Since {
				keys = append(keys, key)
			}
		}
		slices.Sort(keys)
		return l.answers(id, m, nil).Changes(req, keys)
	})
}

// Settle sends a key to the members that missed it during an outage. Without zones it does nothing, because a
// lagging member catches up on its own.
func (l listEnv) Settle(key string) error {
	if !l.w.zoned() {
		return nil
	}
	return l.call(false, func() {
		if v, ok := l.w.values[key]; ok {
			l.w.replicate(key, v)
		}
	})
}
