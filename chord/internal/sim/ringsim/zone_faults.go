package ringsim

import (
	"slices"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// outageKind is the way in which a zone fails.
type outageKind uint8

const (
	// zoneCutOff leaves the zone's nodes running. They reach only each other, and still get requests.
	zoneCutOff outageKind = iota
	// zoneKilled stops the nodes, which keep their disks.
	zoneKilled
	// zoneDestroyed stops the nodes and breaks their disks.
	zoneDestroyed
)

// outage is the failure of a whole zone.
type outage struct {
	zone string
	kind outageKind
	// final marks the run's last outage. It outlasts all other faults, and the ring has to work during it;
	// see checkZoneOutage.
	final bool
	// before is the side from which the checks had the zone reaped, if that side was zone-aware.
	before *ring.Side
	// noticedAt is set while the checks have the zone reaped. It holds the time until which failure detection
	// still reports each of the zone's nodes as alive.
	noticedAt map[*node]time.Duration
}

// zoneFaults injects short outages of random zones, whether or not the ring tolerates them, and then begins
// the final outage.
type zoneFaults struct {
	sim            *Sim
	finalAt, until time.Duration
}

func (f *zoneFaults) run() {
	s, k := f.sim, f.sim.kernel
	if s.zones.outage != nil {
		s.endOutage()
	}
	next := k.Between(200*time.Millisecond, time.Second)
	switch {
	case k.Now > f.until:
		return
	case k.Now >= f.finalAt:
		if s.beginFinalOutage() {
			return
		}
		next = 50 * time.Millisecond
	case k.Chance(0.4):
		s.beginOutage(&outage{zone: s.randomZone(), kind: outageKind(k.Rand.IntN(int(zoneDestroyed)))})
		next = k.Between(100*time.Millisecond, 2*time.Second)
	}
	k.After(min(next, f.until+1-k.Now), f.run)
}

// beginOutage fails a zone. Its nodes stop one after another, and the other nodes notice with a delay.
func (s *Sim) beginOutage(o *outage) {
	k := s.kernel
	s.zones.outage = o
	if s.newest().Configuration().Joint() {
		s.stats.JointOutages++
	}
	const spread = 200 * time.Millisecond
	k.After(k.Between(spread, 2*spread), s.announceReachability)
	if o.kind == zoneCutOff {
		s.stats.ZoneCuts++
		s.network.cutOff = o.zone
		return
	}
	s.stats.ZoneKills++
	for _, n := range s.nodesIn(o.zone) {
		k.After(k.Between(0, spread), func() {
			switch {
			case s.zones.outage != o:
			case o.kind == zoneDestroyed && n.disk != nil:
				n.destroy()
			case n.up:
				n.crash()
			}
		})
	}
}

// endOutage reconnects or restarts the zone that is out.
func (s *Sim) endOutage() {
	zone := s.zones.outage.zone
	s.zones.outage, s.network.cutOff = nil, ""
	for _, n := range s.nodesIn(zone) {
		if !n.up && !n.dead() {
			n.start()
		}
	}
	s.announceReachability()
}

// beginFinalOutage fails a zone that the ring must be able to do without, and reports whether there is one.
// It prefers large zones.
func (s *Sim) beginFinalOutage() bool {
	k := s.kernel
	possible := s.possibleConfigurations()
	if slices.ContainsFunc(possible, func(c *ring.Configuration) bool { return !s.zonesInForce(&c.New) }) {
		return false
	}
	members := possible[0].New.Members
	for _, i := range k.Rand.Perm(len(members)) {
		zone := members[i].Zone
		doomed := s.nodesIn(zone)
		if slices.ContainsFunc(possible, func(c *ring.Configuration) bool { return !s.tolerates(c, doomed...) }) || !s.chainSurvivesWithout(doomed...) {
			continue
		}
		o := &outage{zone: zone, kind: []outageKind{zoneCutOff, zoneCutOff, zoneKilled, zoneKilled, zoneDestroyed}[k.Rand.IntN(5)], final: true}
		if s.restores {
			o.kind = zoneDestroyed // a restore waits for members that will return; see termRegisters.Usable
		} else if !s.reconfigure {
			o.kind = min(o.kind, zoneKilled) // nothing could replace the members
		}
		s.spareDisks = 0
		if k.Chance(0.8) {
			s.setReapAfter(time.Hour) // the operator expects the zone back
		}
		s.beginOutage(o)
		return true
	}
	return false
}

// possibleConfigurations returns the newest configuration that a node has entered, followed by the proposals
// that may still succeed it.
func (s *Sim) possibleConfigurations() []*ring.Configuration {
	newest := s.placements[s.newestEpoch()].Configuration()
	possible := []*ring.Configuration{newest}
	for _, c := range s.proposed {
		if c.Epoch > newest.Epoch {
			possible = append(possible, c)
		}
	}
	return possible
}

// setReapAfter changes how long members may be down before they are removed.
func (s *Sim) setReapAfter(d time.Duration) {
	s.reapAfter = d
	for _, n := range s.nodes {
		if n.driver != nil {
			n.driver.ReapAfter = d
		}
	}
}

// finalOutage returns the final outage while it lasts, and nil otherwise.
func (s *Sim) finalOutage() *outage {
	if s.zones == nil || s.zones.outage == nil || !s.zones.outage.final {
		return nil
	}
	return s.zones.outage
}

// lost reports whether the node is in the zone of the final outage.
func (n *node) lost() bool {
	o := n.sim.finalOutage()
	return o != nil && o.zone == n.zone
}

// unnoticed reports whether the node is lost, but failure detection still reports it as alive.
func (n *node) unnoticed() bool {
	return n.lost() && n.sim.kernel.Now < n.sim.finalOutage().noticedAt[n]
}

// powerless reports whether an outage keeps the node from starting.
func (n *node) powerless() bool {
	z := n.sim.zones
	return z != nil && z.outage != nil && z.outage.zone == n.zone && z.outage.kind != zoneCutOff
}

// sees reports whether other is up, and not separated from this node by the outage of a zone. Failure
// detection notices such an outage, unlike the short partitions of faults.repartition.
func (n *node) sees(other *node) bool { return other.up && !n.sim.network.separates(n, other) }
