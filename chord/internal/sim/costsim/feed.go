package costsim

import (
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/feed"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// Changes calls the change feed of a prefix without waiting. cursor is nil in the first call.
func (c Caller) Changes(prefix string, cursor *feed.Cursor) (*feed.Result, error) {
	return feed.Changes(feedRing{c}, feed.Query{Scope: feed.Scope{Prefix: prefix}, Cursor: cursor})
}

// feedRing implements feed.Ring. Unless the protocol needs no further reply, it waits for every member that is
// not known to be unreachable.
type feedRing struct{ Caller }

func (f feedRing) Placement() (*ring.Placement, error) { return f.node.ring.Placement, nil }

func (f feedRing) RoundTrip() (farthest time.Duration) {
	for _, m := range f.node.ring.members {
		farthest = max(farthest, f.node.roundTrip(m))
	}
	return farthest
}

func (f feedRing) Rewrite(key string) error { return lister(f).Settle(key) }

func (f feedRing) Logs(members []ring.Node, request func(ring.Node) *feed.LogRequest, receive func(ring.Node, *feed.LogReply) feed.Wait) error {
	return askMembers(f.Caller, members, request, feed.AnswerLog, receive)
}

func (f feedRing) Cells(members []ring.Node, request *feed.CellsRequest, receive func(ring.Node, *feed.CellsReply) feed.Wait) error {
	return askMembers(f.Caller, members, func(ring.Node) *feed.CellsRequest { return request }, feed.AnswerCells, receive)
}

func (f feedRing) Await(*feed.Idle, time.Duration) (map[ring.Node]feed.Position, error) {
	return nil, errors.New("waiting for changes is not simulated")
}

// askMembers sends members their requests, and passes the replies to receive for as long as that asks for more.
func askMembers[Q, R any](c Caller, members []ring.Node, request func(ring.Node) *Q, answer func(feed.Member, *Q) (*R, error), receive func(ring.Node, *R) feed.Wait) (err error) {
	missing := 0
	c.wait(func(done func()) {
		take := func(m ring.Node, reply *R, failure error) {
			if missing == 0 {
				return // the caller has stopped waiting
			}
			if missing, err = missing-1, failure; err != nil || receive(m, reply) == feed.WaitNone || missing == 0 {
				missing = 0
				done()
			}
		}
		for _, id := range members {
			m, q := c.node.ring.byNode[id], request(id)
			serve := func() {
				reply, err := answer(feedMember{Caller{m}}, q)
				m.disk.whenDurable(func() { m.send(c.node, 0, func() { take(id, reply, err) }) })
			}
			if c.node.send(m, 0, func() { m.spawn(serve) }) {
				missing++
			}
		}
	})
	return err
}

// feedMember implements feed.Member for a ring that never changes, and a log that is never trimmed. The log has
// only the last entry of each key.
type feedMember struct{ Caller }

// logPosition returns the position after a disk's nth write.
func logPosition(n uint64) feed.Position { return feed.Position{Log: 1, Number: n} }

func (m feedMember) RequireEpoch(uint64) error { return nil }

func (m feedMember) AwaitVotes(epoch uint64, prefix string) error {
	m.wait(func(done func()) { m.node.voter.member.Barrier(epoch, prefix, func(bool) { done() }) })
	return nil
}

func (m feedMember) LogEnd() feed.Position { return logPosition(m.node.disk.counter) }

func (m feedMember) LogOrigin() feed.Position { return logPosition(0) }

func (m feedMember) ReadLog(after feed.Position, match func(string) bool, limit int) (entries []feed.Entry, next feed.Position, more bool, err error) {
	d := m.node.disk
	for _, key := range d.changesAfter(after.Number) {
		if c, stored := d.cells[key]; stored && match(key) {
			entries = append(entries, feed.NewEntry(logPosition(d.changed[key]), key, c.Accepted, intentOf(&c)))
		}
	}
	slices.SortFunc(entries, func(a, b feed.Entry) int { return int(a.At.Number) - int(b.At.Number) })
	if len(entries) > limit {
		return entries[:limit], entries[limit-1].At, true, nil
	}
	return entries, m.LogEnd(), false, nil
}

func (m feedMember) Ballots(keys []string) (ballots []register.Ballot, err error) {
	for _, key := range keys {
		ballots = append(ballots, m.node.disk.cells[key].Accepted)
	}
	return ballots, nil
}

func (m feedMember) Cells(scope feed.Scope, after string, visit func([]byte, register.Ballot, register.TxnID) bool) error {
	cells := m.node.disk.cells
	for _, key := range slices.Sorted(maps.Keys(cells)) {
		if c := cells[key]; key > after && scope.Contains(key) && !visit([]byte(key), c.Accepted, intentOf(&c)) {
			break
		}
	}
	return nil
}

func (m feedMember) Configurations(uint64, int) ([]*ring.Configuration, error) { return nil, nil }

// intentOf returns the transaction of a cell's intent, or zero.
func intentOf(c *register.Cell) (id register.TxnID) {
	if c.Value.Intent != nil {
		id = c.Value.Intent.Txn
	}
	return id
}
