package ringsim

import (
	"fmt"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// maxLatency is how long an operation may take if it begins after the last fault and a majority of its
// owners is up. It allows for continued message loss, and for the several sequential requests that a fence
// needs.
const maxLatency = 5 * time.Second

// finalChecks checks the invariants that must hold after the last fault.
func (s *Sim) finalChecks() error {
	if s.violation != nil {
		return s.violation
	}
	for _, n := range s.up() {
		for end := s.kernel.Now + maxLatency; n.shard.Busy() > 0; s.run(time.Millisecond) { // transaction recovery keeps starting new operations
			if s.kernel.Now > end {
				return fmt.Errorf("node %s still has %d operations %v after the last fault", n.name, n.shard.Busy(), settleTime)
			}
		}
	}
	if err := s.checkZones(s.checkVotesEnded, s.finalReads, s.finalWrites, s.checkFinalHolder, s.finalAudit, s.checkScans, s.checkFeed, s.checkVotesCommit); err != nil {
		return err
	}
	for _, step := range []func() error{s.checkConfiguration, s.checkVotesEnded, s.checkFeed, s.finalReads, s.finalListReads, s.checkDurable, s.checkInSync, s.checkTombstonesCollected, s.finalWrites, s.checkFinalHolder, s.finalAudit, s.checkVotesCommit, s.checkNothingNewer, s.checkInSync, s.finalDeletes, s.checkFeed, s.checkIsolated} {
		if err := step(); err != nil {
			return err
		}
	}
	return s.violation
}

// up returns the running nodes, except those that the final outage of a zone cuts off.
func (s *Sim) up() []*node {
	var up []*node
	for _, n := range s.nodes {
		if n.up && !n.lost() {
			up = append(up, n)
		}
	}
	return up
}

// newest returns the newest placement that any running node uses.
func (s *Sim) newest() *ring.Placement {
	newest := s.placement
	for _, n := range s.up() {
		if newest.Configuration().Epoch < n.conf().Epoch {
			newest = n.placement
		}
	}
	return newest
}

// checkConfiguration checks that the newest configuration is final, that every running node uses it, and
// that no node keeps keys that it does not own.
func (s *Sim) checkConfiguration() error {
	if !s.reconfigure {
		return nil
	}
	newest := s.newest()
	c := newest.Configuration()
	if c.Joint() {
		return fmt.Errorf("the ring is still in the joint configuration %d, %v after the last fault", c.Epoch, settleTime)
	}
	s.placement = newest
	for _, n := range s.up() {
		if n.conf().Epoch != c.Epoch {
			return fmt.Errorf("node %s is at epoch %d and the ring at %d, %v after the last fault", n.name, n.conf().Epoch, c.Epoch, settleTime)
		}
		if n.disk == nil {
			continue
		}
		if keys := n.unownedKeys(); len(keys) > 0 {
			return fmt.Errorf("node %s keeps the keys %q, which it does not own in the configuration %d", n.name, keys, c.Epoch)
		}
	}
	return nil
}

// finalReads reads every key at every node.
func (s *Sim) finalReads() error {
	for i, n := range s.up() {
		for _, key := range s.allKeys {
			err := s.await(fmt.Sprintf("the last read of %q at node %s", key, n.name), func(done func(register.Result)) {
				n.read(key, false, 0, done)
			}, func(call time.Duration, res register.Result) error {
				v := versionOf(&res.Value)
				s.record(100+i, call, input{kind: opGet, key: key}, output{data: v.data, index: v.index})
				return nil
			})
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// checkDurable checks that the chosen value of each key is on the disks of a quorum, and is no older than
// any write that a client has seen.
func (s *Sim) checkDurable() error {
	acknowledged := map[string]uint64{}
	for _, o := range s.history {
		in, out := o.Input.(input), o.Output.(output)
		acknowledged[in.key] = max(acknowledged[in.key], out.index)
	}
	for _, key := range s.allKeys {
		chosen, err := s.chosen(key)
		if err != nil {
			return err
		}
		at := chosen.Value.Write().Time
		if chosen.IsZero() {
			if at = s.forgotUpTo(key); at < acknowledged[key] {
				return fmt.Errorf("key %q: the owners have no cell and a floor of %d, but a write at %d was acknowledged", key, at, acknowledged[key])
			}
		}
		if at < acknowledged[key] {
			return fmt.Errorf("key %q: the owners agree on a write at %d, but one at %d was acknowledged", key, at, acknowledged[key])
		}
	}
	return nil
}

// chosen returns the cell that a quorum of disks agrees on.
func (s *Sim) chosen(key string) (register.Cell, error) {
	g := s.placement.Group(key)
	sets := map[register.Ballot]uint16{}
	for i, o := range g.Owners() {
		c := s.network.nodes[o].disk.cells[key]
		sets[c.Accepted] |= 1 << i
		if g.Quorum(sets[c.Accepted]) {
			return c, nil
		}
	}
	return register.Cell{}, fmt.Errorf("key %q was read, but no quorum of disks agrees: %v", key, sets)
}

// finalWrites writes a new value to every key.
func (s *Sim) finalWrites() error {
	up := s.up()
	for i, key := range s.allKeys {
		s.nextData++
		data := s.nextData
		n := up[i%len(up)]
		err := s.await(fmt.Sprintf("the last write of %q at node %s", key, n.name), func(done func(register.Result)) {
			n.submit(key, register.Change{Kind: register.Put, Data: encodeData(data)}, 0, done)
		}, func(call time.Duration, res register.Result) error {
			s.record(99, call, input{kind: opPut, key: key, data: data}, output{ok: true, index: res.Index})
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// checkNothingNewer checks that no owner holds a cell newer than the final write. An owner may hold an
// older one, because after a restart its floor can be ahead of every node's clock.
func (s *Sim) checkNothingNewer() error {
	s.run(2 * time.Second)
	for _, key := range s.allKeys {
		chosen, err := s.chosen(key)
		if err != nil {
			return err
		}
		g := s.placement.Group(key)
		for _, o := range g.Owners() {
			n := s.network.nodes[o]
			if have := n.disk.cells[key].Accepted; n.up && chosen.Accepted.Less(have) && len(n.disk.cells[key].Value.Tags) == 0 { // a tagged value is a dead write
				return fmt.Errorf("key %q: node %s has %v after the last write, but %v was chosen", key, n.name, have, chosen.Accepted)
			}
		}
	}
	return nil
}

// checkIsolated partitions every node from all others. An owner must still answer stale reads, but reads
// and writes that need other owners must not succeed.
func (s *Sim) checkIsolated() error {
	for _, a := range s.nodes {
		for _, b := range s.nodes {
			s.network.cut[[2]ring.Node{a.id, b.id}] = a != b
		}
	}
	for _, n := range s.up() {
		for _, key := range s.keys {
			g := s.placement.Group(key)
			i := g.Index(n.id)
			// During a ring change, a new owner may lack the key, and does not answer.
			joining := false
			if n.disk != nil && n.conf().Joint() {
				own := n.placement.Group(key)
				old := own.Old()
				joining = old.Index(n.id) < 0
			}
			if n.disk == nil || i < 0 || joining || g.Quorum(1<<i) {
				continue
			}
			err := s.await(fmt.Sprintf("a stale read of %q at its isolated owner %s", key, n.name), func(done func(register.Result)) {
				n.read(key, true, 0, done)
			}, func(time.Duration, register.Result) error { return nil })
			if err != nil {
				return err
			}
			var got []register.Result
			n.read(key, false, time.Second, func(res register.Result) { got = append(got, res) })
			n.submit(key, register.Change{Kind: register.Put, Data: encodeData(0)}, time.Second, func(res register.Result) { got = append(got, res) })
			s.run(2 * time.Second)
			if len(got) != 2 {
				return fmt.Errorf("key %q: two operations at isolated node %s got %d results", key, n.name, len(got))
			}
			for _, res := range got {
				if res.Outcome == register.Done || res.Outcome == register.Refused {
					return fmt.Errorf("key %q: isolated node %s answered %v", key, n.name, res.Outcome)
				}
			}
		}
	}
	return nil
}

// run advances simulated time by d.
func (s *Sim) run(d time.Duration) {
	end := s.kernel.Now + d
	for s.kernel.Step(end) {
	}
	s.kernel.Now = end
}

// outcomeError is the error of an operation whose outcome was not Done.
type outcomeError register.Outcome

func (e outcomeError) Error() string { return "ended as " + register.Outcome(e).String() }

// await starts an operation and runs the simulation until it ends. The operation must succeed within
// maxLatency. It is retried if the node is overloaded, which the small tables of the simulation make
// likely.
func (s *Sim) await(what string, begin func(done func(register.Result)), ended func(call time.Duration, res register.Result) error) error {
	for first := s.kernel.Now; ; s.run(10 * time.Millisecond) {
		call := s.kernel.Now
		var result *register.Result
		begin(func(res register.Result) { result = &res })
		for result == nil && s.kernel.Step(first+maxLatency) {
		}
		switch {
		case result == nil || s.kernel.Now > first+maxLatency:
			return fmt.Errorf("%s took more than %v", what, maxLatency)
		case result.Outcome == register.Overloaded:
			continue
		case result.Outcome != register.Done:
			return fmt.Errorf("%s %w", what, outcomeError(result.Outcome))
		}
		s.stats.Slowest = max(s.stats.Slowest, s.kernel.Now-first)
		return ended(call, *result)
	}
}
