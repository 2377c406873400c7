package ringsim

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/listing"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/txn"
	"github.com/chord-plugin/chord-plugin/chord/internal/sim/fakelist"
	"github.com/chord-plugin/chord-plugin/chord/internal/sim/zonetest"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// scheduledKeys are the keys of a scheduledRing.
var scheduledKeys = []string{"x", "y"}

// A schedule says which writes arrive before each answer of a member to a listing, counting from 1. Those at 0
// arrive before the listing begins. "x:a0" means that the write of key x becomes durable at member a0. "x?a0"
// means that a0 votes for it, after it has waited for its earlier votes.
type schedule map[int]string

// scheduledRing is a ring in which each key has one write in flight, from the value "old" to "new". Members
// answer a listing one at a time, in the order of their names.
type scheduledRing struct {
	listing.Ring
	placement *ring.Placement
	members   []*scheduledMember
	self      *scheduledMember
	schedule  schedule
	pageCells int
	// hasty makes FarPages return with the first reply that agrees.
	hasty bool
	// intentsOf, if not zero, makes the writes intents of that transaction. The writes in beforeCommit arrive
	// when its status is first read, and it then commits.
	intentsOf    txn.ID
	beforeCommit string

	answers int
	// trips counts the requests that left the zone, and now advances by tripTime for each.
	trips         int
	tripTime, now time.Duration
	// chosen holds, for each instant at which a member answered, the keys whose writes were chosen. It omits the
	// instants between writes that arrive together, because they may arrive in any order.
	chosen []string
}

var _ listing.WitnessRing = (*scheduledRing)(nil)

type scheduledMember struct {
	ring.Member
	cells   map[string]register.Cell
	changed []string
	voted   []string // the keys of open and closed votes
	down    bool
}

// newScheduledRing returns a ring with a layout of zones, in which the member named self lists.
func newScheduledRing(layout []int, self string) *scheduledRing {
	conf := zonetest.Configuration(layout...)
	r := &scheduledRing{placement: ring.NewPlacement(conf), pageCells: len(scheduledKeys)}
	for _, m := range conf.All() {
		cells := map[string]register.Cell{}
		for _, key := range scheduledKeys {
			cells[key] = versionedCell(1, "old")
		}
		r.members = append(r.members, &scheduledMember{Member: m, cells: cells})
	}
	slices.SortFunc(r.members, func(a, b *scheduledMember) int { return strings.Compare(a.Name, b.Name) })
	r.self = r.member(self)
	return r
}

func versionedCell(version uint64, data string) register.Cell {
	return register.Cell{
		Accepted: register.Ballot{Time: version, Node: 1},
		Value:    register.Value{Live: true, Data: []byte(data), Create: 1, Hidden: true, Shown: version},
	}
}

func (r *scheduledRing) member(name string) *scheduledMember {
	return r.members[slices.IndexFunc(r.members, func(m *scheduledMember) bool { return m.Name == name })]
}

// deliver applies writes, given as in a schedule, and records what is then chosen.
func (r *scheduledRing) deliver(writes string) {
	for write := range strings.FieldsSeq(writes) {
		if key, name, ok := strings.Cut(write, "?"); ok {
			r.member(name).voted = append(r.member(name).voted, key)
			continue
		}
		key, name, _ := strings.Cut(write, ":")
		cell := versionedCell(2, "new")
		if !r.intentsOf.IsZero() {
			cell.Value = versionedCell(1, "old").Value
			cell.Value.Intent = &register.Intent{Txn: r.intentsOf, New: register.Content{Live: true, Data: []byte("new")}, Stamp: 2}
		}
		if m := r.member(name); !slices.Contains(m.changed, key) {
			m.cells[key], m.changed = cell, append(m.changed, key)
		}
	}
	chosen := ""
	for _, key := range scheduledKeys {
		if r.holders(key) >= ring.Majority(len(r.members)) {
			chosen += key
		}
	}
	r.chosen = append(r.chosen, chosen)
}

// holders counts the members that have accepted the write of a key, or voted for it.
func (r *scheduledRing) holders(key string) (n int) {
	for _, m := range r.members {
		if slices.Contains(m.changed, key) || slices.Contains(m.voted, key) {
			n++
		}
	}
	return n
}

// openVotes returns the keys of the votes that the member has not closed.
func (m *scheduledMember) openVotes() []string {
	return slices.DeleteFunc(slices.Clone(m.voted), func(key string) bool { return slices.Contains(m.changed, key) })
}

// closeVotes lets the open votes of a member commit, and closes them at that member alone.
func (r *scheduledRing) closeVotes(m *scheduledMember) {
	for _, key := range m.openVotes() {
		for _, other := range slices.Backward(r.members) {
			if r.holders(key) < ring.Majority(len(r.members)) {
				r.deliver(key + "?" + other.Name)
			}
		}
		r.deliver(key + ":" + m.Name)
	}
}

// askScheduled asks members in turn, until answer reports that its reply is the last.
func askScheduled[R any](r *scheduledRing, members []ring.Node, enough listing.Enough, answer func(m *scheduledMember, cells *fakelist.Member) (reply R, last bool)) (map[ring.Node]R, error) {
	asked := slices.DeleteFunc(slices.Clone(r.members), func(m *scheduledMember) bool { return !slices.Contains(members, m.ID.Node()) })
	if slices.ContainsFunc(asked, func(m *scheduledMember) bool { return m.Zone != r.self.Zone }) {
		r.trips++
		r.now += r.tripTime
	}
	replies := map[ring.Node]R{}
	for _, m := range asked {
		if m.down {
			continue
		}
		r.answers++
		r.closeVotes(m)
		r.deliver(r.schedule[r.answers])
		reply, last := answer(m, &fakelist.Member{
			Cells: m.cells, Counter: uint64(len(m.changed)), MaxCells: r.pageCells, Local: m == r.self,
			OpenVotes: len(m.openVotes()) > 0, First: func(string) bool { return true },
		})
		if replies[m.ID.Node()] = reply; last && enough(listing.RepliedIn(replies)) {
			break
		}
	}
	if !enough(listing.RepliedIn(replies)) {
		return nil, errors.New("too few members are up")
	}
	return replies, nil
}

func (r *scheduledRing) FarPages(members []ring.Node, enough listing.Enough, q *listing.ScanRequest, agrees func(*listing.ScanReply) bool) (map[ring.Node]*listing.ScanReply, error) {
	return askScheduled(r, members, enough, func(_ *scheduledMember, cells *fakelist.Member) (*listing.ScanReply, bool) {
		reply := cells.Page(q)
		return reply, r.hasty && agrees(reply)
	})
}

func (r *scheduledRing) Pages(members []ring.Node, enough listing.Enough, q *listing.ScanRequest) (map[ring.Node]*listing.ScanReply, error) {
	return r.FarPages(members, enough, q, func(*listing.ScanReply) bool { return false })
}

func (r *scheduledRing) NearPages(members []ring.Node, q *listing.ScanRequest) (map[ring.Node]*listing.ScanReply, error) {
	return r.Pages(members, listing.AllOf(nil), q)
}

func (r *scheduledRing) Changes(members []ring.Node, q func(ring.Node) *listing.ChangesRequest) (map[ring.Node]*listing.ChangesReply, error) {
	return askScheduled(r, members, listing.AllOf(members), func(m *scheduledMember, cells *fakelist.Member) (*listing.ChangesReply, bool) {
		req := q(m.ID.Node())
		return cells.Changes(req, m.changed[req.Since:]), false
	})
}

// Settle completes the write of a key, if it has reached any member.
func (r *scheduledRing) Settle(key string) error {
	r.trips++
	if r.holders(key) > 0 {
		for _, m := range r.members {
			r.deliver(key + ":" + m.Name)
		}
	}
	return nil
}

func (r *scheduledRing) Read(key string) (register.Value, error) {
	if slices.Contains(scheduledKeys, key) {
		err := r.Settle(key)
		return r.self.cells[key].Value, err
	}
	r.trips++
	r.deliver(r.beforeCommit)
	return register.Value{Live: true, Data: register.AppendStatus(nil, &register.Status{State: register.Committed})}, nil
}

func (r *scheduledRing) Scan(q txn.Range) (txn.ScanResult, error) {
	return listing.Scan(r.open, nil, q)
}

func (r *scheduledRing) open(int) (listing.Ring, error) { return r, nil }

func (r *scheduledRing) Placement() *ring.Placement { return r.placement }

func (r *scheduledRing) Self() ring.Node { return r.self.ID.Node() }

func (r *scheduledRing) Usable(ring.Node) bool { return true } // no failure has been detected yet

func (r *scheduledRing) Now() time.Duration { return r.now }

func (r *scheduledRing) Sleep(time.Duration) error { return nil }

func (r *scheduledRing) Each(n int, do func(int) error) (err error) {
	for i := range n {
		err = errors.Join(err, do(i))
	}
	return err
}

// A scheduledListing reads all keys of a ring atomically, and returns those that have the value "new".
type scheduledListing func(r *scheduledRing) (written string, err error)

// newCachedListing returns a listing that starts from the cache of its previous call.
func newCachedListing() scheduledListing {
	var kept *listing.Cache
	return func(r *scheduledRing) (written string, err error) {
		c, err := txn.New(txn.Config{})
		if err != nil {
			return "", err
		}
		var res *backend.ListResult
		res, kept, err = listing.ListCached(r.open, c, listing.Query{
			Values: true,
			Entry: func(key string, v *register.Value) *backend.Entry {
				return &backend.Entry{Key: key, Value: v.Data, ModifyIndex: v.Index()}
			},
		}, kept)
		if err != nil {
			return "", err
		}
		if !slices.Equal(res.Names(), scheduledKeys) {
			return "", fmt.Errorf("the listing has the keys %q", res.Names())
		}
		for _, it := range res.Items {
			if string(it.Entry.Value) == "new" {
				written += it.Name
			}
		}
		return written, nil
	}
}

// listInTransaction is the scheduledListing of a transaction.
func listInTransaction(r *scheduledRing) (written string, err error) {
	c, err := txn.New(txn.Config{})
	if err != nil {
		return "", err
	}
	results, err := c.Run(r, []txn.Op{{Verb: txn.GetTree}})
	if err == nil && len(results) != len(scheduledKeys) {
		return "", fmt.Errorf("the tree has %d keys", len(results))
	}
	for _, res := range results {
		if string(res.Value.Data) == "new" {
			written += res.Key
		}
	}
	return written, err
}

// checkAtomic runs a listing under a schedule. It returns an error unless the result was chosen at some
// instant during the listing.
func (r *scheduledRing) checkAtomic(list scheduledListing, s schedule) error {
	r.schedule, r.answers, r.chosen = s, 0, nil
	r.deliver(s[0])
	written, err := list(r)
	if err == nil && !slices.Contains(r.chosen, written) {
		err = fmt.Errorf("a listing shows the writes of %q, but those of %q were chosen in turn; schedule %v", written, slices.Compact(r.chosen), s)
	}
	return err
}
