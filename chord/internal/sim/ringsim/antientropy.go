package ringsim

import (
	"maps"
	"slices"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/antientropy"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// repairer has pairs of members take turns at anti-entropy, also during ring changes. The two compare the
// keys that they both own, and each adopts the other's newer cells.
type repairer struct {
	sim   *Sim
	pause time.Duration
	until time.Duration
}

func (r *repairer) run() {
	k := r.sim.kernel
	if k.Now > r.until {
		return
	}
	if pairs := r.sim.pairs(); len(pairs) > 0 {
		if p := r.sim.repairTurns.next(k, pairs); p[0].up && p[0].admitted {
			p[0].compare(p[1])
			if k.Chance(0.2) {
				p[0].spawn(10*time.Second, func(pr *process) { _ = fenceEnv{pr}.settleDead() })
			}
		}
	}
	k.After(k.Between(r.pause/4, r.pause), r.run)
}

// pairs returns every ordered pair of members. The first of a pair starts the comparison.
func (s *Sim) pairs() (all [][2]*node) {
	for _, a := range s.nodes {
		for _, b := range s.nodes {
			if a != b && a.disk != nil && b.disk != nil {
				all = append(all, [2]*node{a, b})
			}
		}
	}
	return all
}

// compare runs anti-entropy between this node and another.
func (n *node) compare(with *node) {
	p, boot := n.placement, n.boot
	n.spawn(10*time.Second, func(pr *process) {
		c := antientropy.Comparison{Pair: antiEntropyEnv{fenceEnv{pr}, with.full, p}, CatchingUp: n.sim.seed%3 == 0}
		for after, more := "", true; more && n.boot == boot; {
			var err error
			if after, more, err = c.Next(after); err != nil {
				break
			}
		}
		n.sim.stats.Repaired += c.Received + c.Given
	})
}

// antiEntropyEnv is the environment in which an antientropy.Comparison runs between two nodes in one epoch.
type antiEntropyEnv struct {
	fenceEnv
	with ring.ID
	by   *ring.Placement
}

var _ antientropy.Pair = antiEntropyEnv{}

func (p antiEntropyEnv) epoch() uint64 { return p.by.Configuration().Epoch }

// requestPeer sends a request to the other node, which replies only if it is in the same epoch. The two
// nodes also exchange their fence tables.
func (p antiEntropyEnv) requestPeer(at func(to *node) (answer func())) error {
	if p.node.conf().Epoch != p.epoch() {
		return errEpochOver
	}
	entries := p.node.fenceTable()
	return p.request(p.with.Node(), func(to *node, reply func(func())) {
		to.learnFences(entries, nil)
		if !to.up || to.conf().Epoch != p.epoch() || to.sim.reconfigure && !to.chain.purged {
			return
		}
		answer, theirs := at(to), to.fenceTable()
		reply(func() {
			p.node.learnFences(theirs, nil)
			answer()
		})
	})
}

func (p antiEntropyEnv) Digest(after string) (r *antientropy.Range, err error) {
	caller := p.node.full
	err = p.requestPeer(func(to *node) func() {
		page := to.sharedPage(caller, antientropy.Query{After: after})
		d := antientropy.NewDigest()
		d.Add(page.Notes)
		return func() { r = &antientropy.Range{Next: page.Next, More: page.More, Hash: d.Sum()} }
	})
	return r, err
}

func (p antiEntropyEnv) Mine(q antientropy.Query) (*antientropy.Page, error) {
	if p.node.conf().Epoch != p.epoch() {
		return nil, errEpochOver
	}
	return p.node.sharedPage(p.with, q), nil
}

func (p antiEntropyEnv) Theirs(q antientropy.Query) (page *antientropy.Page, err error) {
	caller := p.node.full
	err = p.requestPeer(func(to *node) func() {
		found := to.sharedPage(caller, q)
		return func() { page = found }
	})
	return page, err
}

func (p antiEntropyEnv) Take(keys []string) (brought, left int, err error) {
	if len(keys) == 0 {
		return 0, 0, nil
	}
	var cells []keyCell
	err = p.requestPeer(func(to *node) func() {
		remote := to.cellsOf(keys)
		return func() { cells = remote }
	})
	if err != nil {
		return 0, 0, err
	}
	p.wait(requestTimeout, func(done func()) {
		p.node.adopt(p.epoch(), cells, func(succeeded int) {
			brought = succeeded
			done()
		})
	})
	return brought, len(cells) - brought, nil
}

func (p antiEntropyEnv) Give(keys []string) (brought, left int, err error) {
	if len(keys) == 0 {
		return 0, 0, nil
	}
	cells, entries := p.node.cellsOf(keys), p.node.fenceTable()
	err = p.request(p.with.Node(), func(to *node, reply func(func())) {
		to.learnFences(entries, nil)
		to.adopt(p.epoch(), cells, func(succeeded int) { reply(func() { brought = succeeded }) })
	})
	return brought, len(cells) - brought, err
}

// InFlightSince returns a recent timestamp in some runs, so that recently written keys are compared a second
// time.
func (p antiEntropyEnv) InFlightSince() uint64 {
	now := p.node.time().Wall
	if p.node.sim.seed%4 == 0 {
		return now - min(now, uint64(time.Second/time.Microsecond))
	}
	return register.MaxTime
}

func (p antiEntropyEnv) Sleep(d time.Duration) error {
	if p.node.conf().Epoch != p.epoch() {
		return errEpochOver
	}
	return p.fenceEnv.Sleep(d / 2)
}

// keyCell is a cell in transit between two nodes.
type keyCell struct {
	key  string
	cell register.Cell
}

// clean returns c in the form in which it is sent to other nodes.
func (n *node) clean(c register.Cell) register.Cell {
	n.shard.Clean(&c.Value)
	return c
}

// cellsOf returns the node's cells for those of keys that it has.
func (n *node) cellsOf(keys []string) (cells []keyCell) {
	for _, key := range keys {
		if c, ok := n.disk.cells[key]; ok {
			cells = append(cells, keyCell{key, n.clean(c)})
		}
	}
	return cells
}

// sharedPage returns one page of the node's cells for the keys that member with also owns. Pages are small
// in some runs, so that a comparison needs several.
func (n *node) sharedPage(with ring.ID, q antientropy.Query) *antientropy.Page {
	page, limit := &antientropy.Page{Next: q.After}, 1+n.sim.seed%8
	for _, key := range slices.Sorted(maps.Keys(n.disk.cells)) {
		switch {
		case key <= q.After, len(q.Keys) > 0 && !slices.Contains(q.Keys, key):
			continue
		case q.UpTo != "" && key > q.UpTo:
			return page
		case page.Scanned == limit && len(q.Keys) == 0:
			page.More = true
			return page
		}
		page.Next = key
		page.Scanned++
		c := n.disk.cells[key]
		if c = *n.disk.fences.Vouched(n.id, &c); !c.IsZero() && n.placement.Owns(n.full, key) && n.placement.Owns(with, key) {
			page.Notes = append(page.Notes, antientropy.Note{Key: key, Time: c.Accepted.Time, Node: c.Accepted.Node, Live: !c.Value.IsTombstone()})
		}
	}
	return page
}

// adopt adopts cells that were copied in epoch. It calls done with the number adopted, unless the node
// crashes.
func (n *node) adopt(epoch uint64, cells []keyCell, done func(succeeded int)) {
	n.callEach(len(cells), func(i int, now register.Now, token uint64) {
		n.shard.Adopt(now, token, epoch, cells[i].key, cells[i].cell)
	}, done)
}
