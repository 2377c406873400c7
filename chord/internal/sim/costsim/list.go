package costsim

import (
	"math"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/listing"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/txn"
	"github.com/chord-plugin/chord-plugin/chord/internal/sim/fakelist"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// List lists the names under a prefix. cache is what the previous listing of the prefix returned, or nil.
func (c Caller) List(prefix string, cache *listing.Cache) (*backend.ListResult, *listing.Cache, error) {
	return listing.ListCached(c.openRing, c.Txns(), listing.Query{Prefix: prefix}, cache)
}

// Scan implements txn.Registers.
func (c Caller) Scan(q txn.Range) (txn.ScanResult, error) {
	return listing.Scan(c.openRing, c.Txns(), q)
}

func (c Caller) openRing(int) (listing.Ring, error) { return lister{c}, nil }

// lister implements listing.WitnessRing. It waits for every member that is not known to be unreachable, so a
// frozen member blocks it.
type lister struct{ Caller }

func (l lister) Placement() *ring.Placement { return l.node.ring.Placement }

func (l lister) Self() ring.Node { return l.node.id }

func (l lister) Usable(member ring.Node) bool { return !l.node.ring.byNode[member].unreachable }

func (l lister) Pages(members []ring.Node, enough listing.Enough, q *listing.ScanRequest) (map[ring.Node]*listing.ScanReply, error) {
	return gather(l, members, enough, q.Prefix, func(m *node) *listing.ScanReply { return l.answerer(m, q.Down).Page(q) })
}

func (l lister) NearPages(members []ring.Node, q *listing.ScanRequest) (map[ring.Node]*listing.ScanReply, error) {
	return l.Pages(members, listing.AllOf(nil), q)
}

func (l lister) FarPages(members []ring.Node, enough listing.Enough, q *listing.ScanRequest, _ func(*listing.ScanReply) bool) (map[ring.Node]*listing.ScanReply, error) {
	return l.Pages(members, enough, q)
}

func (l lister) Changes(members []ring.Node, q func(member ring.Node) *listing.ChangesRequest) (map[ring.Node]*listing.ChangesReply, error) {
	return gather(l, members, listing.AllOf(members), q(members[0]).Prefix, func(m *node) *listing.ChangesReply {
		req := q(m.id)
		return l.answerer(m, nil).Changes(req, m.disk.changesAfter(req.Since))
	})
}

func (l lister) Settle(key string) error {
	_, err := l.call(l.node.driver(key), func(s *register.Shard, now register.Now, token uint64) { s.Rewrite(now, token, key, timeout) })
	return err
}

// answerer returns the state from which a member answers the listing.
func (l lister) answerer(m *node, down []ring.Node) *fakelist.Member {
	return &fakelist.Member{
		Cells: m.disk.cells, Counter: m.disk.counter, MaxCells: math.MaxInt, Local: m == l.node,
		First: func(key string) bool { return listing.SendsData(l.Placement(), m.id, key, down) },
	}
}

// gather sends a request about a prefix to members. Each waits for its open votes, reads its answer, and
// replies once what it has read is durable.
func gather[R any](l lister, members []ring.Node, enough listing.Enough, prefix string, answer func(m *node) R) (map[ring.Node]R, error) {
	replies, epoch := map[ring.Node]R{}, l.Placement().Configuration().Epoch
	_ = l.Each(len(members), func(i int) error {
		m := l.node.ring.byNode[members[i]]
		l.wait(func(done func()) {
			read := func() {
				reply := answer(m)
				m.disk.whenDurable(func() {
					m.send(l.node, 0, func() {
						replies[m.id] = reply
						done()
					})
				})
			}
			if !l.node.send(m, 0, func() { m.voter.member.Barrier(epoch, prefix, func(bool) { read() }) }) {
				done()
			}
		})
		return nil
	})
	if !enough(listing.RepliedIn(replies)) {
		return nil, listing.ErrTooFewMembers
	}
	return replies, nil
}
