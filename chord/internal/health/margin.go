package health

import (
	"slices"

	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/internal/format/verdict"
)

// liveness records which members had failed at one moment, so that the parts of a report agree.
type liveness struct {
	// down holds the members that seem not to run, and failed those that run but do not serve this node.
	down, failed map[ring.ID]bool
	// dependent holds the members that serve only with the help of others, and so make up for no failure.
	dependent  map[ring.ID]bool
	conditions map[ring.ID]core.Condition
}

// liveness returns this node's current view of the members on both sides of conf.
func (mon *Monitor) liveness(conf *ring.Configuration) liveness {
	l := liveness{down: map[ring.ID]bool{}, failed: map[ring.ID]bool{}, dependent: map[ring.ID]bool{}, conditions: map[ring.ID]core.Condition{}}
	apart := mon.clocks.apartMembers()
	for _, m := range conf.All() {
		c := mon.core.Peers.Condition(m.ID.Node())
		if c != core.Healthy {
			l.conditions[m.ID] = c
		}
		switch {
		case c == core.Down:
			l.down[m.ID] = true
		case !c.Serves() || slices.Contains(apart, m.Name):
			l.failed[m.ID] = true
		case c != core.Healthy:
			l.dependent[m.ID] = true
		}
	}
	return l
}

func (l liveness) alive(m ring.Member) bool { return !l.down[m.ID] }

// working reports whether a member can take part in a quorum.
func (l liveness) working(m ring.Member) bool { return !l.down[m.ID] && !l.failed[m.ID] }

// reliable reports whether a member would keep working if another one failed.
func (l liveness) reliable(m ring.Member) bool { return l.working(m) && !l.dependent[m.ID] }

// intact reports whether a member can take part in the quorum of all its keys.
func (l liveness) intact(m ring.Member) bool {
	return l.working(m) && l.conditions[m.ID] != core.Damaged
}

// hasQuorum reports whether the working members include a quorum of every key's owners.
func (l liveness) hasQuorum(conf *ring.Configuration) bool { return isCovered(conf, l.working) }

// isCovered reports whether the present members include a quorum on each side that the ring needs.
func isCovered(conf *ring.Configuration, present func(ring.Member) bool) bool {
	if conf.Forced { // the old side is lost
		return conf.New.Covers(present)
	}
	return conf.Covers(present)
}

// allUnavailable reports whether no key can have a quorum, whichever members own it.
func (l liveness) allUnavailable(conf *ring.Configuration) bool {
	if conf.Forced { // the old side is lost
		return l.tooFew(&conf.New)
	}
	return slices.ContainsFunc(conf.Sides(), l.tooFew)
}

// tooFew reports whether the working members of a side cannot be a majority of any key's owners.
func (l liveness) tooFew(side *ring.Side) bool {
	owners, byZone := 0, map[string]int{}
	for _, m := range side.Members {
		zoneIsFull := side.ZoneAware() && byZone[m.Zone] == side.Faults()
		if l.working(m) && !zoneIsFull {
			owners++
			byZone[m.Zone]++
		}
	}
	return owners < ring.Majority(side.Copies())
}

// affectedKeys says which keys have lost their quorum.
func (l liveness) affectedKeys(conf *ring.Configuration) string {
	return verdict.LostKeys(&ringadmin.Status{AllUnavailable: l.allUnavailable(conf)})
}

// needsDamaged reports whether some quorums exist only if members with damaged data count.
func (l liveness) needsDamaged(conf *ring.Configuration) bool {
	return l.hasQuorum(conf) && !conf.BeingForced() && !conf.Covers(l.intact)
}

// shouldGetCallers reports whether a member holds its copies, is merely full, or is damaged while the ring needs it. All
// members that serve may be damaged, and one bad key must not take all of them out of a load balancer.
func (l liveness) shouldGetCallers(m ring.Member, conf *ring.Configuration) bool {
	switch l.conditions[m.ID] {
	case core.Full:
		return l.working(m)
	case core.Damaged:
		return l.needsDamaged(conf)
	}
	return l.reliable(m)
}

// namesWithout returns the sorted names of the members that lack a property.
func namesWithout(members []ring.Member, property func(ring.Member) bool) (names []string) {
	for _, m := range members {
		if !property(m) {
			names = append(names, m.Name)
		}
	}
	slices.Sort(names)
	return names
}

// report sets the fields of s that say whether all keys are available and what else may fail.
func (l liveness) report(conf *ring.Configuration, s *ringadmin.Status) {
	s.Quorum = l.hasQuorum(conf)
	s.AllUnavailable = l.allUnavailable(conf)
	s.NeedsDamaged = l.needsDamaged(conf)
	mayFail := ring.MaxMembers
	for _, side := range conf.Sides() {
		mayFail = min(mayFail, l.margin(side))
	}
	s.MayFail = &mayFail
	if zones := l.zones(conf); zones != nil {
		anyZone := !slices.ContainsFunc(zones, func(z ringadmin.ZoneStatus) bool { return !z.MayFail })
		s.Zones, s.ZoneMayFail = &zones, &anyZone
	}
}

// margin returns how many more members of a side may fail, whichever they are. A negative result is the
// smallest number of members that must recover to make all keys available again.
func (l liveness) margin(side *ring.Side) int {
	if side.Margin(l.working) >= 0 {
		return max(side.Margin(l.reliable), 0)
	}
	// The side can do without any f members or, if it is zone-aware, without those of one zone.
	failed, dispensable, byZone, zoneAware := 0, side.Faults(), map[string]int{}, side.ZoneAware()
	for _, m := range side.Members {
		if l.working(m) {
			continue
		}
		failed++
		if zoneAware {
			byZone[m.Zone]++
			dispensable = max(dispensable, byZone[m.Zone])
		}
	}
	return dispensable - failed
}

// zones describes the zones of the new side, or returns nil if it has none.
func (l liveness) zones(conf *ring.Configuration) (all []ringadmin.ZoneStatus) {
	if !conf.New.HasZones() {
		return nil
	}
	// During a change a member fails with its new zone, whatever zone the old side records for it.
	zoneOf := zonesByMember(conf.Sides()...)
	for _, z := range conf.New.Zones() {
		status := ringadmin.ZoneStatus{Name: z.Name, Members: len(z.Members)}
		for _, m := range z.Members {
			if l.alive(m) {
				status.Alive++
			}
		}
		status.MayFail = conf.Covers(func(m ring.Member) bool { return zoneOf[m.ID] != z.Name && l.reliable(m) })
		all = append(all, status)
	}
	return all
}
