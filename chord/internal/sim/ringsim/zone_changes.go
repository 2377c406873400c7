package ringsim

import (
	"slices"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// zoneOperator rolls out the zone setting, moves nodes to other zones and confirms changes, until the
// workload ends.
type zoneOperator struct {
	sim   *Sim
	moves bool
	until time.Duration
}

func (o *zoneOperator) run() {
	s, k := o.sim, o.sim.kernel
	if k.Now > o.until || s.finalOutage() != nil {
		return
	}
	if i := slices.IndexFunc(s.nodes, func(n *node) bool { return n.zoneSetting != n.zone }); i >= 0 {
		s.restartWithZone(s.nodes[i], s.nodes[i].zone)
	}
	switch n, x := s.nodes[k.Rand.IntN(len(s.nodes))], k.Rand.Float64(); {
	case n.disk == nil:
	case x < 0.05:
		s.confirmZones(n)
	case x < 0.1 && o.moves && s.zones.outage == nil:
		n.zone = s.randomZone()
		s.restartWithZone(n, n.zone)
	case x < 0.12 && o.moves:
		s.restartWithZone(n, "") // by mistake; the member keeps its zone in the ring
	}
	k.After(k.Between(20*time.Millisecond, 200*time.Millisecond), o.run)
}

// restartWithZone changes a node's zone setting, which takes a restart.
func (s *Sim) restartWithZone(n *node, setting string) {
	if n.zoneSetting = setting; n.up {
		s.restart(n)
	}
}

// applyZoneSettings completes the rollout of the zone setting.
func (s *Sim) applyZoneSettings() {
	for _, n := range s.nodes {
		if n.zoneSetting != n.zone {
			s.restartWithZone(n, n.zone)
		}
	}
	s.run(200 * time.Millisecond)
	s.announceReachability()
}

// confirmZones has the operator confirm the change that waits at a member, if there is one.
func (s *Sim) confirmZones(at *node) {
	if !at.up {
		return
	}
	if u := at.driver.Unconfirmed(); u != nil && at.driver.Confirm(u.ID) == nil {
		s.zones.confirmed[at.conf().Epoch] = true
	}
}

// Zones returns the zone settings of the nodes that appear to be alive. While faults are active it
// occasionally reports a wrong zone, as gossip about an earlier incarnation would.
func (r reconfigEnv) Zones() map[ring.ID]string {
	s := r.node.sim
	zones := map[ring.ID]string{}
	for _, n := range s.nodes {
		if n.disk == nil || !r.node.sees(n) {
			continue
		}
		if zones[n.full] = n.zoneSetting; s.zones != nil && s.kernel.Now < s.faultsUntil && s.kernel.Chance(0.01) {
			zones[n.full] = staleZone
		}
	}
	return zones
}

// staleZone is a zone that only gossip reports. No member may be moved there.
const staleZone = "stale"

// checkProposal checks the rules for zones in a joint configuration that a member's driver proposes.
func (n *node) checkProposal(c *ring.Configuration) {
	s := n.sim
	for _, z := range c.Old.Zones() {
		seenDown := !slices.ContainsFunc(z.Members, func(m ring.Member) bool { return n.driver.Down.Downtime(m.ID) == 0 })
		if o := s.finalOutage(); seenDown || o != nil && o.noticedAt != nil && o.zone == z.Name {
			s.checkLostZone(c, z)
		}
	}
	if c.Old.HasZones() && !c.New.HasZones() {
		s.violate("node %s proposes to drop the zones in epoch %d", n.name, c.Epoch)
	}
	if slices.ContainsFunc(c.New.Members, func(m ring.Member) bool { return m.Zone == staleZone }) {
		s.violate("node %s proposes to move a member in epoch %d because of outdated gossip", n.name, c.Epoch)
	}
	shrinks := slices.ContainsFunc(c.Old.Members, func(m ring.Member) bool { return !c.New.Has(m.ID) })
	if c.New.Copies() < c.Old.Copies() && !shrinks && !s.zones.confirmed[c.Epoch-1] && !s.mayRestoreZone(c) {
		s.violate("node %s proposes to go from %d to %d copies in epoch %d, without confirmation", n.name, c.Old.Copies(), c.New.Copies(), c.Epoch)
	}
}

// mayRestoreZone reports whether c may be the return of a lost zone: it gives the ring its third zone, and at
// least as many copies as the ring once had with three.
func (s *Sim) mayRestoreZone(c *ring.Configuration) bool {
	if !c.Old.HasZones() || c.Old.ZoneAware() {
		return false
	}
	for epoch := s.initial.Epoch; epoch < c.Epoch && s.placements[epoch] != nil; epoch++ {
		if was := &s.placements[epoch].Configuration().New; was.ZoneAware() && was.Copies() <= c.New.Copies() {
			return true
		}
	}
	return false
}

// checkLostZone checks that c removes all members of a zone that is down, or none. Exceptions are members
// whose removal was requested, and members that a joiner replaces in the same zone or under the same name.
func (s *Sim) checkLostZone(c *ring.Configuration, z ring.Zone) {
	stay, reaped, replacements := 0, 0, 0
	for _, m := range z.Members {
		if c.New.Has(m.ID) {
			stay++
		} else if !s.zones.removals[m.ID] {
			reaped++
		}
	}
	for _, m := range c.New.Members {
		sameName := func(old ring.Member) bool { return old.Name == m.Name }
		if !c.Old.Has(m.ID) && (m.Zone == z.Name || slices.ContainsFunc(z.Members, sameName)) {
			replacements++
		}
	}
	if stay > 0 && reaped > replacements {
		s.violate("zone %s is down, and epoch %d would remove %d of its %d members", z.Name, c.Epoch, reaped, len(z.Members))
	}
}

// countZoneChanges updates the statistics for a joint configuration that has been completed.
func (s *Sim) countZoneChanges(c *ring.Configuration) {
	if !c.New.HasZones() {
		return
	}
	if !c.Old.HasZones() {
		s.stats.Adoptions++
	}
	shrinks := false
	for _, m := range c.Old.Members {
		i := slices.IndexFunc(c.New.Members, func(o ring.Member) bool { return o.ID == m.ID })
		if shrinks = shrinks || i < 0; i >= 0 && m.Zone != "" && m.Zone != c.New.Members[i].Zone {
			s.stats.Moves++
		}
	}
	if !shrinks && c.New.Replicas == c.Old.Replicas && c.New.Copies() < c.Old.Copies() {
		s.stats.Confirmed++
	}
	for _, z := range c.Old.Zones() {
		kept := func(m ring.Member) bool { return c.New.Has(m.ID) || s.zones.removals[m.ID] }
		if len(z.Members) > 1 && !slices.ContainsFunc(z.Members, kept) {
			s.stats.ZonesReaped++
		}
	}
}
