package ringsim

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/cut"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/reconfig"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// checkZones runs after the last random fault. It checks that the ring works without a whole zone, that the
// zone can return, and that the ring adopts the zones in the members' settings. serves checks the
// operations of the run's workload.
func (s *Sim) checkZones(serves ...func() error) error {
	if s.zones == nil {
		return nil
	}
	if s.finalOutage() == nil { // the ring was never ready for it under load
		if err := s.checkZonesAdopted(); err != nil || !s.beginFinalOutage() {
			return err
		}
		s.run(time.Second)
		s.finishRingChanges()
	}
	o := s.finalOutage()
	if err := s.checkZoneOutage(serves); err != nil {
		return fmt.Errorf("without zone %s: %w", o.zone, err)
	}
	if err := s.checkZoneReturns(); err != nil {
		return fmt.Errorf("when zone %s returns: %w", o.zone, err)
	}
	return errors.Join(s.checkZonesAdopted(), s.violation)
}

// checkZoneOutage checks that everything works outside the zone of the final outage, and nothing inside.
func (s *Sim) checkZoneOutage(serves []func() error) error {
	if err := s.checkConfiguration(); err != nil {
		return err
	}
	side, lost := &s.placement.Configuration().New, len(s.lostMembers())
	if lost > 0 {
		s.stats.Outlasted++
	}
	if lost > side.Faults() {
		s.stats.OutlastedLarge++
	}
	for _, step := range slices.Concat([]func() error{s.checkRestart}, serves, []func() error{s.checkCutOff, s.checkJoinAndLeave}) {
		if err := step(); err != nil {
			return err
		}
	}
	if !s.reconfigure || s.finalOutage().kind != zoneDestroyed && s.kernel.Chance(0.6) {
		return nil
	}
	return s.checkZoneReaped()
}

// checkZoneReaped checks that the ring removes the zone of the final outage, although it learns of the
// members' deaths one at a time. checkProposal checks that it takes a single change.
func (s *Sim) checkZoneReaped() error {
	o, k := s.finalOutage(), s.kernel
	if side := &s.placement.Configuration().New; side.ZoneAware() && len(s.lostMembers()) > 0 {
		o.before = side
	}
	o.noticedAt = map[*node]time.Duration{}
	for _, n := range s.nodesIn(o.zone) {
		o.noticedAt[n] = k.Now + k.Between(0, 2*s.zones.reapAfter)
	}
	s.setReapAfter(s.zones.reapAfter)
	request := func() {}
	if len(s.newest().Configuration().All())-len(s.lostMembers()) < reconfig.MinTolerantMembers {
		request = s.removeLostMembers
	}
	return s.awaitRingChange("reaping the zone", request, func(*ring.Configuration) bool { return len(s.lostMembers()) == 0 })
}

// removeLostMembers does what an operator must if too few members would remain for an automatic removal.
func (s *Sim) removeLostMembers() {
	var ids []ring.ID
	for _, m := range s.lostMembers() {
		ids = append(ids, m.ID)
		s.zones.removals[m.ID] = true
	}
	_ = s.randomMember().driver.Remove(ids) // It is repeated.
}

// lostMembers returns the members of the newest configuration that are in the zone of the final outage.
func (s *Sim) lostMembers() []ring.Member {
	return slices.DeleteFunc(s.newest().Configuration().All(), func(m ring.Member) bool {
		n := s.network.nodes[m.ID.Node()]
		return n == nil || !n.lost()
	})
}

// randomMember returns a running member of the newest configuration.
func (s *Sim) randomMember() *node {
	conf := s.newest().Configuration()
	running := slices.DeleteFunc(s.up(), func(n *node) bool { return !conf.New.Has(n.full) })
	return running[s.kernel.Rand.IntN(len(running))]
}

// checkRestart checks that a member is admitted again after a restart.
func (s *Sim) checkRestart() error {
	n := s.randomMember()
	if !s.staleDisks || n.stale != nil {
		return nil // members are admitted unconditionally, or this one should not be
	}
	n.crash()
	n.start()
	for end := s.kernel.Now + maxLatency; !n.admitted; s.run(20 * time.Millisecond) {
		if s.kernel.Now > end {
			return fmt.Errorf("node %s was not admitted within %v of its restart", n.name, maxLatency)
		}
	}
	s.stats.OutageRestarts++
	s.announceReachability()
	s.run(time.Second) // its clock may be ahead of the others by MarkStep
	return nil
}

// scans are the operations that need a majority of every key's owners at once.
var scans = []struct {
	name string
	run  func(r txnEnv) error
}{
	{"a listing", func(r txnEnv) error { _, err := r.list("\x00account "); return err }},
	{"a snapshot", func(r txnEnv) error { return r.save(0, func(*cut.Item) {}) }},
}

// checkScans checks that listings and snapshots succeed at a member and at any other node.
func (s *Sim) checkScans() error {
	up := s.up()
	for _, n := range []*node{s.randomMember(), up[len(up)-1]} {
		for _, scan := range scans {
			err := s.awaitProcess(n, maxLatency, func(r txnEnv) error {
				for {
					if err := scan.run(r); err == nil || r.Sleep(50*time.Millisecond) != nil {
						return err
					}
				}
			})
			if err != nil {
				return fmt.Errorf("%s at node %s: %w", scan.name, n.name, err)
			}
		}
	}
	return nil
}

// awaitProcess runs body on a node, and runs the simulation until it returns.
func (s *Sim) awaitProcess(n *node, timeout time.Duration, body func(r txnEnv) error) error {
	err, ended := errDeadline, false
	n.spawn(timeout, func(p *process) { err, ended = body(txnEnv{fenceEnv{p}}), true })
	for end := s.kernel.Now + timeout + settleTime; !ended && s.kernel.Step(end); {
	}
	return err
}

// checkCutOff checks that a zone that is cut off completes no operation that needs a quorum.
func (s *Sim) checkCutOff() error {
	const timeout = 500 * time.Millisecond
	for _, n := range s.nodes {
		if !n.up || !n.lost() {
			continue
		}
		s.stats.CutOffNodes++
		served := func(what string) { s.violate("node %s is cut off, but completed %s", n.name, what) }
		for _, key := range s.keys {
			n.read(key, false, timeout, func(res register.Result) {
				if res.Outcome == register.Done {
					served("a read")
				}
			})
		}
		n.submit("\x00cut off", register.Change{Kind: register.Put}, timeout, func(res register.Result) {
			if res.Outcome == register.Done {
				served("a write")
			}
		})
		for _, scan := range scans {
			n.spawn(timeout, func(p *process) {
				if scan.run(txnEnv{fenceEnv{p}}) == nil && n.lost() {
					served(scan.name)
				}
			})
		}
	}
	s.run(2 * timeout)
	return s.violation
}

// checkJoinAndLeave checks that a new node can join one of the remaining zones and leave again.
func (s *Sim) checkJoinAndLeave() error {
	if !s.reconfigure {
		return nil
	}
	n := s.newNode(len(s.nodes), true)
	n.zone, n.skew = s.randomMember().zone, 0 // a skew beyond MaxDrift would be another fault
	n.zoneSetting, n.disk.chain = n.zone, []*ring.Configuration{s.placement.Configuration()}
	n.start()
	at := s.randomMember()
	err := s.awaitRingChange("a join", func() {
		s.requestJoin(n, at)
		s.confirmZones(at)
	}, func(c *ring.Configuration) bool { return c.New.Has(n.full) })
	if err != nil {
		return err
	}
	s.stats.OutageJoins++
	return s.awaitRingChange("a leave", func() { n.driver.Leave() }, func(c *ring.Configuration) bool {
		without, err := c.Begin(ring.Plan{Remove: []ring.ID{n.full}})
		return err == nil && (without == nil || !s.tolerates(without))
	})
}

// checkZoneReturns ends the final outage, and checks that the zone's nodes become members again if they were
// removed. That must need no confirmation if it restores the layout that the ring had before.
func (s *Sim) checkZoneReturns() error {
	o, k := s.finalOutage(), s.kernel
	conf := s.newest().Configuration()
	var returning []*node
	for _, n := range s.nodesIn(o.zone) {
		if _, member := conf.Member(n.full); member || n.disk == nil || !s.reconfigure {
			continue
		}
		if o.before == nil || o.before.Has(n.full) {
			returning = append(returning, n)
		}
		if n.dead() || n.stale != nil || k.Chance(0.5) {
			n.wipe(conf)
		}
	}
	s.endOutage()
	s.setReapAfter(s.zones.reapAfter)
	s.applyZoneSettings()
	if len(returning) == 0 {
		return s.awaitRingChange("catching up", func() {}, func(*ring.Configuration) bool { return true })
	}
	reaped := !slices.ContainsFunc(conf.New.Members, func(m ring.Member) bool { return m.Zone == o.zone })
	at := s.randomMember()
	err := s.awaitRingChange("rejoining", func() {
		for _, n := range returning {
			s.requestJoin(n, at)
		}
		if o.before == nil || len(conf.New.Members)+len(returning) != len(o.before.Members) {
			s.confirmZones(at)
		}
	}, func(c *ring.Configuration) bool {
		return !slices.ContainsFunc(returning, func(n *node) bool { return !c.New.Has(n.full) })
	})
	if err == nil && reaped {
		s.stats.ZonesReturned++
	}
	return err
}

// checkZonesAdopted checks that the ring puts each member into the zone in its settings, once the operator
// confirms. A member that is down may prevent that.
func (s *Sim) checkZonesAdopted() error {
	if !s.reconfigure {
		return nil
	}
	s.applyZoneSettings()
	return s.awaitRingChange("adopting the members' zones", func() { s.confirmZones(s.randomMember()) }, func(c *ring.Configuration) bool {
		_, gone := s.members()
		return len(gone) > 0 || s.zonesInForce(&c.New)
	})
}

// awaitRingChange drives the ring until it is in a final configuration for which done returns true. It
// discards earlier requests, which the ring may never be able to grant, and calls request repeatedly.
func (s *Sim) awaitRingChange(what string, request func(), done func(*ring.Configuration) bool) error {
	if !s.reconfigure {
		return nil
	}
	s.timeouts.StallTimeout = 10 * time.Second // a shorter one can roll back every join of several members
	for _, n := range s.nodes {
		if n.driver != nil {
			n.driver = n.newDriver()
		}
	}
	const limit = time.Minute
	for end := s.kernel.Now + limit; s.violation == nil; s.run(100 * time.Millisecond) {
		c := s.newest().Configuration()
		if !c.Joint() && done(c) {
			s.finishRingChanges()
			return errors.Join(s.violation, s.checkConfiguration())
		}
		if s.kernel.Now > end {
			running, _ := s.members()
			return fmt.Errorf("%s did not end within %v: %q", what, limit, s.driverErrors(running))
		}
		s.driveUntil = s.kernel.Now + time.Second
		request()
	}
	return s.violation
}
