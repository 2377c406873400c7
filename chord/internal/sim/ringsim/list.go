package ringsim

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/listing"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/txn"
	"github.com/chord-plugin/chord-plugin/chord/internal/sim/fakelist"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// listEnv is the environment in which a node's listings run.
type listEnv struct {
	txnEnv
	placement *ring.Placement
}

var _ listing.WitnessRing = listEnv{}

// open returns a listing environment for the node's current placement.
func (r txnEnv) open(int) (listing.Ring, error) {
	if r.node.sim.kernel.Now > r.end {
		return nil, errDeadline
	}
	return listEnv{r, r.node.placement}, nil
}

func (r txnEnv) Scan(q txn.Range) (txn.ScanResult, error) {
	return listing.Scan(r.open, r.node.coordinator(), q)
}

// list lists the keys and values under prefix, starting from the node's cache of its previous listing.
func (r txnEnv) list(prefix string) (*backend.ListResult, error) {
	n := r.node
	kept := n.kept
	n.kept = nil // other listings may run concurrently
	res, next, err := listing.ListCached(r.open, n.coordinator(), listing.Query{
		Prefix: prefix,
		Values: true,
		Entry: func(key string, v *register.Value) *backend.Entry {
			return &backend.Entry{Key: key, Value: append([]byte{}, v.Data...), ModifyIndex: v.Index()}
		},
	}, kept)
	if next != nil {
		n.kept = next
	}
	return res, err
}

// auditNames lists the accounts without their values. No account may be missing, or older than in a listing
// that ended before this one began.
func (s *Sim) auditNames(r txnEnv) error {
	const prefix = "\x00account "
	before := maps.Clone(s.listed)
	res, err := listing.List(r.open, r.node.coordinator(), listing.Query{Prefix: prefix})
	if err != nil {
		return err
	}
	s.stats.KeyListings++
	now := map[string]uint64{}
	for _, it := range res.Items {
		now[it.Name] = it.Index
		s.listed[it.Name] = max(s.listed[it.Name], it.Index)
	}
	for key, index := range before {
		if now[key] < index && s.violation == nil {
			s.violation = fmt.Errorf("a listing without values shows %q at index %d, but an earlier one showed %d", key, now[key], index)
		}
	}
	return nil
}

func (l listEnv) Placement() *ring.Placement { return l.placement }

func (l listEnv) Self() ring.Node { return l.node.id }

func (l listEnv) Usable(member ring.Node) bool {
	n := l.node.sim.network.nodes[member]
	return n != nil && l.node.sees(n)
}

const (
	// stragglerTimeout is how long a listing waits for the remaining members once enough have answered.
	stragglerTimeout = 20 * time.Millisecond
	// nearTimeout is how long a listing waits for the near members.
	nearTimeout = 50 * time.Millisecond
	// maxPageCells is the maximum number of cells per page. It is small so that listings need several
	// pages.
	maxPageCells = 3
)

// listPageCells returns the maximum number of cells in a page of a listing. In half of the runs the keys of a
// workload fit into one page, so that a listing can use a witness.
func (s *Sim) listPageCells() int {
	if s.seed/4%2 == 1 {
		return 4 * maxPageCells
	}
	return maxPageCells
}

// afterVotes serves a question about prefix at a member that is in the listing's epoch, once its open votes
// have closed.
func (l listEnv) afterVotes(prefix string) func(to *node, serve func()) {
	epoch := l.placement.Configuration().Epoch
	return func(to *node, serve func()) {
		inEpoch := func() bool { return to.conf().Epoch == epoch && to.shard.Epoch() == epoch }
		if to.disk == nil || !inEpoch() {
			return
		}
		to.afterVotes(epoch, prefix, func() {
			if inEpoch() {
				serve()
			}
		})
	}
}

// gather queries members concurrently. Each answers if and when admit lets it.
func gather[R any](l listEnv, members []ring.Node, enough listing.Enough, admit func(to *node, serve func()), at func(to *node) R) (map[ring.Node]R, error) {
	return gatherUntil(l, members, enough, requestTimeout, func(R) bool { return false }, admit, at)
}

// gatherUntil is like gather, but ends after timeout, or with a reply for which last is true.
func gatherUntil[R any](l listEnv, members []ring.Node, enough listing.Enough, timeout time.Duration, last func(R) bool, admit func(to *node, serve func()), at func(to *node) R) (map[ring.Node]R, error) {
	s, from := l.node.sim, l.node.id
	answers := map[ring.Node]R{}
	l.wait(timeout, func(done func()) {
		for _, m := range members {
			s.network.deliver(from, m, false, func(to *node) {
				admit(to, func() {
					a := at(to)
					s.network.deliver(m, from, false, func(*node) {
						if answers == nil {
							return // late reply
						}
						had := enough(listing.RepliedIn(answers))
						answers[m] = a
						switch {
						case len(answers) == len(members), last(a):
							done()
						case !had && enough(listing.RepliedIn(answers)):
							s.kernel.After(stragglerTimeout, done)
						}
					})
				})
			})
		}
	})
	got := answers
	answers = nil
	if !enough(listing.RepliedIn(got)) {
		return nil, listing.ErrTooFewMembers
	}
	return got, nil
}

// member returns the fake that answers listing requests from a node's disk.
func (l listEnv) member(to *node, down []ring.Node) *fakelist.Member {
	return &fakelist.Member{
		Cells: to.disk.cells, Counter: to.disk.counter(), MaxCells: to.sim.listPageCells(), Local: to.id == l.node.id,
		First: func(key string) bool { return listing.SendsData(l.placement, to.id, key, down) },
	}
}

func (l listEnv) Pages(members []ring.Node, enough listing.Enough, q *listing.ScanRequest) (map[ring.Node]*listing.ScanReply, error) {
	return l.pages(members, enough, *q, requestTimeout, noneAgrees)
}

func (l listEnv) NearPages(members []ring.Node, q *listing.ScanRequest) (map[ring.Node]*listing.ScanReply, error) {
	return l.pages(members, listing.AllOf(nil), *q, nearTimeout, noneAgrees)
}

func (l listEnv) FarPages(members []ring.Node, enough listing.Enough, q *listing.ScanRequest, agrees func(*listing.ScanReply) bool) (map[ring.Node]*listing.ScanReply, error) {
	return l.pages(members, enough, *q, requestTimeout, agrees)
}

func noneAgrees(*listing.ScanReply) bool { return false }

// pages requests a page from members, until timeout or until one of them agrees.
func (l listEnv) pages(members []ring.Node, enough listing.Enough, q listing.ScanRequest, timeout time.Duration, agrees func(*listing.ScanReply) bool) (map[ring.Node]*listing.ScanReply, error) {
	if q.Values && !q.Sums {
		q.Down = listing.PreferZone(l.placement.Configuration(), l.node.zoneSetting, q.Down)
	}
	return gatherUntil(l, members, enough, timeout, agrees, l.afterVotes(q.Prefix), func(to *node) *listing.ScanReply {
		m := l.member(to, q.Down)
		m.OpenVotes = to.voter != nil && !to.voter.member.Quiet(q.Epoch, q.Prefix)
		return m.Page(&q)
	})
}

func (l listEnv) Changes(members []ring.Node, q func(member ring.Node) *listing.ChangesRequest) (map[ring.Node]*listing.ChangesReply, error) {
	if !listing.Covering(l.placement.Configuration())(func(m ring.Node) bool { return slices.Contains(members, m) }) {
		l.node.sim.stats.WitnessListings++
	}
	admit := func(to *node, serve func()) { l.afterVotes(q(to.id).Prefix)(to, serve) }
	return gather(l, members, listing.AllOf(members), admit, func(to *node) *listing.ChangesReply {
		req := q(to.id)
		keys, known := to.disk.changesAfter(req.Since)
		if !known {
			return &listing.ChangesReply{}
		}
		return l.member(to, nil).Changes(req, keys)
	})
}

func (l listEnv) Settle(key string) error {
	_, err := l.call(true, func(now register.Now, token uint64, timeout time.Duration) {
		l.node.shard.Rewrite(now, token, key, timeout)
	})
	return err
}
