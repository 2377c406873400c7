//go:build nodesim

package invariant

import (
	"math"
	"slices"
	"strings"

	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/store"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// This file follows what each store writes, and requires that it reads the same.

// A keyCopy is what one member has of a key.
type keyCopy struct {
	// states lists what the store has held, oldest first.
	states []state
	// accepted is the last write of the current incarnation, durable or not, and loaded its last read. Each may be nil.
	accepted, loaded *version
	// mayBeLost is set if the repair of a table had the right to drop the cell.
	mayBeLost bool
	promises
}

type state struct {
	*version
	// replaced is the value of Monitor.published from which on no read may find the version, or 0.
	replaced int
}

func (m *Monitor) copyAt(id ring.Node, key string) *keyCopy {
	copies := m.member(id).copies
	if copies[key] == nil {
		copies[key] = &keyCopy{states: []state{{version: m.history(key).absent}}}
	}
	return copies[key]
}

// since returns the states that a read can find which began at a value of Monitor.published.
func (c *keyCopy) since(began int) []state {
	i := len(c.states)
	for i > 0 && (c.states[i-1].replaced == 0 || c.states[i-1].replaced > began) {
		i--
	}
	return c.states[i:]
}

// possible returns the states that the disk can be in. There are several during a batch, and after a crash during one.
func (c *keyCopy) possible() []state { return c.since(math.MaxInt) }

// mayShow reports whether a read can find a ballot. The zero ballot stands for no cell.
func (c *keyCopy) mayShow(ballot register.Ballot, began int) bool {
	return ballot.IsZero() && c.mayBeLost || slices.ContainsFunc(c.since(began), func(s state) bool { return s.ballot == ballot })
}

// mayBe reports whether the cell that the member has last accepted can be one that passes a test.
func (c *keyCopy) mayBe(test func(*version) bool) bool {
	switch {
	case c.mayBeLost && test(c.states[0].version):
		return true
	case c.accepted != nil:
		return test(c.accepted)
	}
	return slices.ContainsFunc(c.possible(), func(s state) bool { return test(s.version) })
}

func (c *keyCopy) mayBeAt(ballot register.Ballot) bool {
	return c.mayBe(func(v *version) bool { return v.ballot == ballot })
}

// retains reports whether a member's disk has v, a later cell, or the open vote that writes v.
func (m *Monitor) retains(id ring.Node, v *version) bool {
	_, voted := m.member(id).storedVotes[v.ballot]
	return voted || slices.ContainsFunc(m.copyAt(id, v.key).possible(), func(s state) bool {
		return !s.ballot.Less(v.ballot)
	})
}

// WriteBatch records the requests of a batch, and requires that the store syncs before it calls them durable.
// logEnd is the number of the last entry in its change log.
func (m *Monitor) WriteBatch(s *store.Store, logEnd uint64, requests int, request func(int) (int, []register.Write, register.Ballot, []byte)) func(*error) {
	n := m.nodeOf(s)
	if n == nil {
		return func(*error) {}
	}
	var onceDurable []func()
	for i := range requests {
		index, writes, ballot, body := request(i)
		for _, w := range writes {
			if w.Mark == nil {
				logEnd++
				onceDurable = append(onceDurable, m.storeCell(n, &w, logEnd))
			}
			if len(n.shards) > 0 { // A founder stores its vote before it has shards.
				onceDurable = append(onceDurable, func() { m.recordSynced(n.shards[index], &w) })
			}
		}
		if !ballot.IsZero() {
			onceDurable = append(onceDurable, m.storeVote(n, ballot, body))
		}
	}
	syncs := n.Syncs()
	return func(err *error) {
		if !n.runs() || *err != nil {
			n.batch = nil
			return
		}
		if len(onceDurable) > 0 && n.Syncs() == syncs {
			m.failf("%s acknowledges a batch without a sync", n)
		}
		for _, record := range onceDurable {
			record()
		}
	}
}

func (m *Monitor) storeCell(n *incarnation, w *register.Write, number uint64) (onceDurable func()) {
	c, v := m.copyAt(n.id, w.Key), m.addVersion(n, w.Key, &w.Cell)
	c.states = append(c.states, state{version: v})
	n.batch = append(n.batch, c)
	return func() {
		v.holders.add(n.id)
		v.unsynced = slices.DeleteFunc(v.unsynced, func(id ring.Node) bool { return id == n.id })
		n.log = append(n.log, logEntry{v, number})
		if c.accepted == v && !w.Drop {
			c.highest = v.ballot
		}
	}
}

// recordSynced requires that a shard's writes become durable in order.
func (m *Monitor) recordSynced(s *shard, w *register.Write) {
	if w.Seq != s.synced+1 {
		m.failf("%s stores write %d of shard %d after write %d", s, w.Seq, s.index, s.synced)
	}
	s.synced = w.Seq
	if w.Mark != nil {
		s.marks[s.index] = max(s.marks[s.index], w.Mark.HighWater)
	}
}

// PublishBatch records that reads must find the cells of a batch.
func (m *Monitor) PublishBatch(s *store.Store) func() {
	return func() {
		n := m.nodeOf(s)
		if n == nil {
			return
		}
		m.published++
		for _, c := range n.batch {
			if c.mayBeLost { // A read that is under way may still find no cell.
				c.states = slices.Insert(c.states, len(c.states)-1, state{version: c.states[0].version})
				c.mayBeLost = false
			}
			states := c.possible()
			for i := range len(states) - 1 {
				states[i].replaced = m.published
			}
		}
		n.batch = nil
	}
}

// SwapTables allows the repair of a table to drop any cell, except for a key's current value at one of its owners.
func (m *Monitor) SwapTables(s *store.Store) {
	n := m.nodeOf(s)
	if n == nil {
		return
	}
	for key, c := range n.copies {
		h := m.history(key)
		v := h.current()
		if v == nil || !c.mayBeAt(v.ballot) || !m.owners(h, m.newestEpoch).has(n.id) {
			c.mayBeLost = true
		}
	}
}

// Load requires that the store returns the cell that it has last written.
func (m *Monitor) Load(s *store.Store, key string) func(*register.Cell, *error) {
	began := m.published
	return func(cell *register.Cell, err *error) {
		n := m.nodeOf(s)
		if n == nil {
			return
		}
		if *err == nil || !cell.IsZero() { // A damaged cell may still have its ballot.
			m.requireShown(n, key, cell.Accepted, began)
		}
		if *err == nil {
			m.requireValue(n, key, cell)
			m.copyAt(n.id, key).loaded = m.knownVersion(n, key, cell.Accepted)
		}
	}
}

func (m *Monitor) requireShown(n *incarnation, key string, ballot register.Ballot, began int) {
	if c := m.copyAt(n.id, key); !c.mayShow(ballot, began) {
		m.failf("the store of %s shows %q at %v, but has written %v", n, key, ballot, c.since(began))
	}
}

// Skim requires that a scan of cells or heads omits none, and returns only those that are current and durable.
func (m *Monitor) Skim(s *store.Store, opts store.SkimOptions, visit *func(*store.Row) error, skipTo func(*store.Row) string) func(*store.Skimmed, *error) {
	began, original := m.published, *visit
	var rows []skimmedRow
	*visit = func(row *store.Row) error {
		err := original(row)
		rows = append(rows, skimmedRow{string(row.Key), skipTo(row), row.Accepted})
		return err
	}
	return func(page *store.Skimmed, err *error) {
		n := m.nodeOf(s)
		if n == nil || *err != nil {
			return
		}
		for _, row := range rows {
			m.requireShown(n, row.key, row.ballot, began)
			m.requireDurable(n, row.key, row.ballot)
		}
		for key := range n.copies {
			if inPage(key, &opts, page) && isOmitted(key, rows) {
				m.requireShown(n, key, register.Ballot{}, began)
			}
		}
	}
}

type skimmedRow struct {
	key, skipTo string
	ballot      register.Ballot
}

func inPage(key string, opts *store.SkimOptions, page *store.Skimmed) bool {
	switch {
	case !strings.HasPrefix(key, opts.Prefix), key <= opts.After:
		return false
	case opts.UpTo != "" && key > opts.UpTo, page.More && key > page.Next:
		return false
	}
	return opts.Internal || opts.Prefix != "" || !isInternal(key)
}

// isOmitted reports whether key is neither among the rows, nor skipped at the caller's request.
func isOmitted(key string, rows []skimmedRow) bool {
	i, found := slices.BinarySearchFunc(rows, key, func(r skimmedRow, key string) int { return strings.Compare(r.key, key) })
	return !found && (i == 0 || rows[i-1].skipTo <= key)
}

func isInternal(key string) bool { return strings.HasPrefix(key, core.InternalPrefix) }

func (m *Monitor) requireDurable(n *incarnation, key string, ballot register.Ballot) {
	if !ballot.IsZero() && !m.knownVersion(n, key, ballot).holders.has(n.id) {
		m.failf("%s reports %q at %v before that is durable", n, key, ballot)
	}
}
