package ringsim

import (
	"fmt"
	"slices"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// ringKey is the register that holds the configuration. It is absent during epoch 1.
const ringKey = "\x00ring"

// ringChanger requests random ring changes until the workload ends. The members carry them out
// concurrently, using package reconfig.
type ringChanger struct {
	sim   *Sim
	until time.Duration // no requests after this time
}

func (d *ringChanger) run() {
	k := d.sim.kernel
	if k.Now > d.until {
		return
	}
	n, member := d.sim.nodes[k.Rand.IntN(len(d.sim.nodes))], d.sim.nodes[k.Rand.IntN(len(d.sim.nodes))]
	if n.disk != nil {
		d.request(n, member)
	}
	if k.Chance(0.05) {
		d.renew(d.sim.nodes[k.Rand.IntN(len(d.sim.nodes))])
	}
	pause := k.Between(20*time.Millisecond, 100*time.Millisecond)
	if d.sim.votes != nil {
		pause *= time.Duration(1 + d.sim.seed/2%4) // members vote only between ring changes
	}
	k.After(pause, d.run)
}

// request asks for n to join if it is outside the ring, and to leave if it is inside. If n is down, it asks
// member to remove n.
func (d *ringChanger) request(n, member *node) {
	k := d.sim.kernel
	if _, in := n.conf().Member(n.full); in {
		switch {
		case d.sim.zones != nil && k.Chance(0.9): // the layout should last for a while
		case n.up && k.Chance(0.3):
			n.driver.Leave()
		case !n.up && member.up && member.disk != nil:
			if z := d.sim.zones; z != nil {
				z.removals[n.full] = true
			}
			_ = member.driver.Remove([]ring.ID{n.full}) // fails if the driver has too many requests already
		}
		return
	}
	d.sim.requestJoin(n, member)
}

// requestJoin has n ask member to let it join.
func (s *Sim) requestJoin(n, member *node) {
	if !n.up {
		return
	}
	if n.driver.Leaving() {
		n.driver = n.newDriver() // the node has left, and now rejoins
	}
	m := n.member()
	s.network.deliver(n.id, member.id, false, func(to *node) {
		if to.disk != nil {
			_ = to.driver.Join(s.clock(), m, ring.Level) // a later request retries
		}
	})
}

// gossip repeatedly tells one node about the epoch of another. It never stops.
func (d *ringChanger) gossip() {
	k := d.sim.kernel
	a, b := d.sim.nodes[k.Rand.IntN(len(d.sim.nodes))], d.sim.gossipTurns.next(k, d.sim.nodes)
	if a != b && a.up {
		from, epoch := a.id, a.conf().Epoch
		d.sim.network.reach(a.id, b.id, false, func(b *node) {
			if b.conf().Epoch < epoch {
				b.requestChain(from)
			}
		})
	}
	k.After(k.Between(20*time.Millisecond, 150*time.Millisecond), d.gossip)
}

func (n *node) member() ring.Member {
	return ring.Member{ID: n.full, Name: n.name, Tokens: 8, Zone: n.zoneSetting}
}

// survivable reports whether c works despite the disks that are broken permanently. If so, it records c, so
// that no disk that c needs is broken later.
func (s *Sim) survivable(c *ring.Configuration) bool {
	if !s.tolerates(c) {
		return false
	}
	s.proposed = append(s.proposed, c)
	return true
}

// tolerates reports whether c still has its quorums without the dead members, the zone of the final outage,
// and doomed.
func (s *Sim) tolerates(c *ring.Configuration, doomed ...*node) bool {
	down := func(m ring.Member) bool {
		n := s.network.nodes[m.ID.Node()] // nil if it has a new identity
		return n == nil || n.dead() || n.stale != nil || n.lost() || slices.Contains(doomed, n)
	}
	if s.staleDisks && c.Joint() && !c.Old.ZoneAware() && !c.New.ZoneAware() {
		// A member that restarts needs a majority of the old and new members together; see restart.Enough.
		if all := c.All(); len(slices.DeleteFunc(c.All(), down)) < ring.Majority(len(all)) {
			return false
		}
	}
	return !slices.ContainsFunc(c.Sides(), func(side *ring.Side) bool { return !mustSurvive(side, down) })
}

// renew wipes a node that is not a member and gives it a new identity.
func (d *ringChanger) renew(n *node) {
	s := d.sim
	if n.disk == nil || n.dead() || n.stale != nil || s.finalOutage() != nil {
		return
	}
	last := n.disk.chain[len(n.disk.chain)-1]
	in := func(c *ring.Configuration) bool {
		_, member := c.Member(n.full)
		return member && c.Epoch >= last.Epoch
	}
	if in(last) || slices.ContainsFunc(s.proposed, in) || !s.chainSurvivesWithout(n) {
		return
	}
	n.wipe(last)
	n.start()
}

// wipe stops the node, and gives it a new identity and a disk that holds only conf.
func (n *node) wipe(conf *ring.Configuration) {
	s := n.sim
	if n.up {
		n.crash()
	}
	delete(s.network.nodes, n.id)
	n.full = ring.NodeID(fmt.Appendf(nil, "%s renewed %d of %d", n.name, n.boot, s.seed))
	n.id = n.full.Node()
	n.disk = &disk{node: n, cells: map[string]register.Cell{}, fences: register.Fences{}, chain: []*ring.Configuration{conf}}
	n.stale = nil
	s.network.nodes[n.id] = n
	s.stats.Renewed++
}

// newestEpoch returns the highest epoch that any node has entered.
func (s *Sim) newestEpoch() uint64 {
	newest := s.initial.Epoch
	for s.placements[newest+1] != nil {
		newest++
	}
	return newest
}

// chainSurvivesWithout reports whether every configuration that some node still has to enter is on the disk
// of a node that is not doomed.
func (s *Sim) chainSurvivesWithout(doomed ...*node) bool {
	has := map[uint64]bool{}
	newest := s.newestEpoch()
	oldest := newest
	for _, m := range s.nodes {
		if slices.Contains(doomed, m) || m.disk == nil || m.disk.broken {
			continue
		}
		for _, c := range m.disk.chain {
			has[c.Epoch] = true
		}
		last := m.disk.chain[len(m.disk.chain)-1]
		if _, member := last.Member(m.full); member || len(m.disk.cells) > 0 { // other nodes may skip epochs
			oldest = min(oldest, last.Epoch)
		}
	}
	for e := oldest; e <= newest; e++ {
		if !has[e] {
			return false
		}
	}
	return true
}

func (s *Sim) violate(format string, args ...any) {
	if s.violation == nil {
		s.violation = fmt.Errorf(format, args...)
	}
}

// countConfiguration updates the statistics for a configuration that is entered for the first time.
func (s *Sim) countConfiguration(c *ring.Configuration) {
	before := s.placements[c.Epoch-1]
	switch {
	case before == nil:
	case c.Joint():
		s.stats.Joint++
	case before.Configuration().Joint() && slices.Equal(c.New.Members, before.Configuration().Old.Members) && c.New.Replicas == before.Configuration().Old.Replicas:
		s.stats.Aborted++
	default:
		s.stats.Final++
		if joint := before.Configuration(); joint.Joint() {
			s.countZoneChanges(joint)
		}
	}
}
