package ringsim

import (
	"bytes"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/reconfig"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// configFollower is the in-memory state with which a node follows the ring's configurations.
type configFollower struct {
	entering    bool          // a configuration is being entered
	purged      bool          // the node has dropped the keys that it does not own
	waiting     []func()      // called once purged is set
	nextRequest time.Duration // the node does not request the chain again before this time
}

func (n *node) conf() *ring.Configuration { return n.placement.Configuration() }

// placementOf returns the placement of a chosen or forced configuration. It reports a violation if two
// different configurations were chosen for one epoch.
func (s *Sim) placementOf(c *ring.Configuration) *ring.Placement {
	if c.Forced {
		name := string(c.Encode())
		if s.forced[name] == nil {
			s.forced[name] = ring.NewPlacement(c)
		}
		return s.forced[name]
	}
	p := s.placements[c.Epoch]
	if p == nil {
		p = ring.NewPlacement(c)
		s.placements[c.Epoch] = p
		s.countConfiguration(c)
	}
	if have := p.Configuration(); have != c && !bytes.Equal(have.Encode(), c.Encode()) && s.violation == nil {
		s.violation = fmt.Errorf("two configurations of epoch %d: %s and %s", c.Epoch, have.Encode(), c.Encode())
	}
	return p
}

// requestChain asks a node that is ahead for the configurations that this node has missed.
func (n *node) requestChain(of ring.Node) {
	now := n.sim.kernel.Now
	if !n.up || !n.sim.reconfigure || n.chain.nextRequest > now {
		return
	}
	n.chain.nextRequest = now + 30*time.Millisecond
	after, from := n.conf().Epoch, n.id
	n.sim.network.reach(from, of, false, func(to *node) {
		confs := to.configsAfter(after)
		n.sim.network.reach(to.id, from, false, func(n *node) { n.follow(confs) })
	})
}

// configsAfter returns the configurations that this node entered after epoch, oldest first.
func (n *node) configsAfter(epoch uint64) []*ring.Configuration {
	if n.disk == nil {
		return []*ring.Configuration{n.conf()}
	}
	var confs []*ring.Configuration
	for _, c := range n.disk.chain {
		if c.Epoch > epoch && c.Epoch <= n.conf().Epoch {
			confs = append(confs, c)
		}
	}
	return confs
}

// follow enters chosen configurations. It does nothing if the node is already entering others, since the
// node will hear of these again.
func (n *node) follow(confs []*ring.Configuration) {
	if !n.chain.entering {
		n.spawn(time.Hour, func(p *process) { _ = n.enter(p, confs) })
	}
}

// enter enters configurations, after waiting for any other process on this node that is doing so.
func (n *node) enter(p *process, confs []*ring.Configuration) error {
	for n.chain.entering {
		p.wait(5*time.Millisecond, func(func()) {})
	}
	n.chain.entering = true
	err := reconfig.Enter(enterEnv{p}, confs)
	n.chain.entering = false
	return err
}

// enterEnv is the environment in which reconfig.Enter and reconfig.Purge run on a node.
type enterEnv struct{ *process }

var (
	_ reconfig.Transitioner = enterEnv{}
	_ reconfig.CellStore    = enterEnv{}
)

func (e enterEnv) Current() *ring.Configuration { return e.node.conf() }

func (e enterEnv) Owns(conf *ring.Configuration) bool {
	_, member := conf.Member(e.node.full)
	return e.node.disk != nil && member
}

func (e enterEnv) AwaitPurge() error {
	return e.until(func(done func()) {
		if e.node.chain.purged {
			done()
		} else {
			e.node.chain.waiting = append(e.node.chain.waiting, done)
		}
	})
}

func (e enterEnv) Install(conf *ring.Configuration) error {
	if e.node.disk == nil {
		return nil
	}
	err := e.until(func(done func()) { e.node.disk.install(conf, done) })
	e.pause()
	return err
}

func (e enterEnv) Reconfigure(conf *ring.Configuration) {
	n := e.node
	p := n.sim.placementOf(conf)
	for n.pausedFor != 0 { // the shard must have processed the input before the configuration counts as entered
		e.wait(time.Millisecond, func(func()) {})
	}
	n.do(func(now register.Now) {
		if n.shard.Epoch() < conf.Epoch { // an interrupted attempt may have done this already
			n.shard.Reconfigure(now, p)
		}
	})
	e.reconfigureVotes(conf)
}

func (e enterEnv) Flush() error {
	if e.node.disk == nil {
		return nil
	}
	return e.until(e.node.disk.flush)
}

func (e enterEnv) Entered(conf *ring.Configuration) error {
	if !e.node.up {
		return errDeadline // the disk has failed
	}
	e.node.placement = e.node.sim.placementOf(conf)
	e.node.rankMembers()
	e.node.entered()
	return nil
}

// Keys returns one page of keys. The page size depends on the seed, and is small in some runs.
func (e enterEnv) Keys(after string) (keys []string, last string, more bool, err error) {
	e.pause()
	limit := 1 + int(e.node.sim.seed%8)
	for _, key := range slices.Sorted(maps.Keys(e.node.disk.cells)) {
		if key <= after {
			continue
		}
		if len(keys) == limit {
			return keys, last, true, nil
		}
		keys, last = append(keys, key), key
	}
	return keys, last, false, nil
}

func (e enterEnv) Drop(keys []string) error {
	return e.until(func(done func()) {
		e.node.call(func(now register.Now, token uint64) { e.node.shard.Drop(now, token, keys) }, func(register.Result) { done() })
	})
}

// until calls start and waits for it to complete, which only a crash prevents.
func (e enterEnv) until(start func(done func())) error {
	if !e.node.up || !e.wait(time.Hour, start) {
		return errDeadline
	}
	return nil
}

// pause waits for a short random time.
func (e enterEnv) pause() {
	k := e.node.sim.kernel
	d := k.Between(0, 2*time.Millisecond)
	if k.Chance(0.1) {
		d = k.Between(0, 300*time.Millisecond)
	}
	e.wait(d, func(func()) {})
}

// entered runs after the node enters a configuration, and after each restart.
func (n *node) entered() {
	n.copied = false
	if n.chain.purged = n.disk == nil; n.chain.purged {
		return
	}
	if n.conf().Joint() {
		n.startCopy()
	}
	by := n.placement
	n.spawn(time.Hour, func(p *process) {
		dropped, err := reconfig.Purge(enterEnv{p}, by, n.full)
		if err != nil {
			return
		}
		n.sim.stats.Dropped += dropped
		n.chain.purged = true
		for _, done := range n.chain.waiting {
			done()
		}
		n.chain.waiting = nil
	})
}

// unownedKeys returns the keys that the node stores but does not own.
func (n *node) unownedKeys() (keys []string) {
	for _, key := range slices.Sorted(maps.Keys(n.disk.cells)) {
		if !n.placement.Owns(n.full, key) {
			keys = append(keys, key)
		}
	}
	return keys
}
