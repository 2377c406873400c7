package ringsim

import (
	"fmt"
	"slices"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/antientropy"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// convergeTimeout is how long after the last fault anti-entropy may take to bring all owners in sync, and
// garbage collection to remove the tombstones.
const convergeTimeout = 20 * time.Second

// repairRound is the longest time in which anti-entropy compares every pair of members once.
const repairRound = 10 * time.Second

// startMaintenance runs anti-entropy and tombstone collection, if they are enabled, until the given time.
func (s *Sim) startMaintenance(until time.Duration) {
	if s.repair {
		(&repairer{sim: s, pause: min(100*time.Millisecond, repairRound/time.Duration(len(s.pairs())+1)), until: until}).run()
	}
	if s.forget {
		(&tombstoneCollector{sim: s, pause: 300 * time.Millisecond, until: until}).run()
	}
}

// eventually runs maintenance until check returns nil or convergeTimeout expires.
func (s *Sim) eventually(checkErr func() error) error {
	end := s.kernel.Now + convergeTimeout
	for s.kernel.Now < end {
		if checkErr() == nil {
			return nil
		}
		until := s.kernel.Now + time.Second
		s.startMaintenance(until)
		s.run(time.Second + 500*time.Millisecond)
	}
	if err := checkErr(); err != nil {
		return fmt.Errorf("%w, %v after the last fault", err, convergeTimeout)
	}
	return nil
}

// checkInSync checks that all running owners of a key eventually hold the same cell.
func (s *Sim) checkInSync() error {
	if !s.repair {
		return nil
	}
	return s.eventually(func() error {
		for _, key := range append(slices.Clone(s.allKeys), ringKey) {
			var first *node
			g := s.placement.Group(key)
			for _, o := range g.Owners() {
				n := s.network.nodes[o]
				if !n.up {
					continue
				}
				if first == nil {
					first = n
				}
				a, b := withoutFenceTags(first.disk.cells[key]), withoutFenceTags(n.disk.cells[key])
				lacks := heldOf(&a).Lacks(heldOf(&b)) || heldOf(&b).Lacks(heldOf(&a))
				if lacks || a.Accepted == b.Accepted && string(register.AppendCell(nil, &a)) != string(register.AppendCell(nil, &b)) {
					return fmt.Errorf("key %q: node %s has %v and node %s has %v", key, first.name, a.Accepted, n.name, b.Accepted)
				}
			}
		}
		return nil
	})
}

// checkTombstonesCollected checks that the tombstone of a deleted key is eventually collected if all of its
// owners are up.
func (s *Sim) checkTombstonesCollected() error {
	if !s.forget || s.placement.Configuration().Joint() {
		return nil
	}
	return s.eventually(func() error {
		for _, n := range s.up() {
			if n.disk == nil {
				continue
			}
			for _, key := range n.tombstones() {
				if s.allOwnersUp(key) && !s.live(key) {
					return fmt.Errorf("key %q: node %s still has a tombstone", key, n.name)
				}
			}
		}
		return nil
	})
}

// allOwnersUp reports whether all owners of key are up.
func (s *Sim) allOwnersUp(key string) bool {
	g := s.placement.Group(key)
	return !slices.ContainsFunc(g.Owners(), func(o ring.Node) bool { return !s.network.nodes[o].up })
}

// live reports whether any owner of key holds a value or an intent. An owner with an older tombstone must then
// be repaired rather than collect it.
func (s *Sim) live(key string) bool {
	g := s.placement.Group(key)
	return slices.ContainsFunc(g.Owners(), func(o ring.Node) bool {
		d := s.network.nodes[o].disk
		c := d.cells[key]
		return !d.fences.Vouched(o, &c).Value.IsTombstone()
	})
}

// forgotUpTo returns the highest floor among the running owners that have no cell for key.
func (s *Sim) forgotUpTo(key string) (at uint64) {
	g := s.placement.Group(key)
	for _, o := range g.Owners() {
		n := s.network.nodes[o]
		if c := n.disk.cells[key]; n.up && c.IsZero() {
			_, floor := n.shard.Promises()
			at = max(at, floor.Time)
		}
	}
	return at
}

// finalDeletes deletes every key, waits for the tombstones to be collected, and checks that no value has
// reappeared.
func (s *Sim) finalDeletes() error {
	up := s.up()
	for i, key := range s.allKeys {
		n := up[i%len(up)]
		err := s.await(fmt.Sprintf("the last delete of %q at node %s", key, n.name), func(done func(register.Result)) {
			n.submit(key, register.Change{Kind: register.Delete}, 0, done)
		}, func(call time.Duration, res register.Result) error {
			s.record(98, call, input{kind: opPut, key: key}, output{ok: true, index: res.Index})
			return nil
		})
		if err != nil {
			return err
		}
	}
	err := s.eventually(func() error {
		for _, key := range s.allKeys {
			g := s.placement.Group(key)
			for _, o := range g.Owners() {
				if n := s.network.nodes[o]; s.forget && !s.placement.Configuration().Joint() && s.allOwnersUp(key) && n.disk.has(key) {
					return fmt.Errorf("key %q was deleted, and node %s still has a cell", key, n.name)
				}
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	return s.finalReads()
}

func (d *disk) has(key string) bool {
	_, ok := d.cells[key]
	return ok
}

func heldOf(c *register.Cell) antientropy.CellState {
	return antientropy.CellState{Accepted: c.Accepted, Live: !c.Value.IsTombstone()}
}

// withoutFenceTags returns c without the fields that each owner clears on its own once it knows that the
// value is chosen.
func withoutFenceTags(c register.Cell) register.Cell {
	c.Value.Tags, c.Value.Undo, c.Value.WasTagged = nil, nil, false
	return c
}
