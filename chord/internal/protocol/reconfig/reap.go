package reconfig

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/internal/base/shell"
)

// Dead members are reaped once they are due, or replaced earlier by joining members. A zone is lost if all of
// its members are down. It is reaped in one change or not at all, because one at a time, 2+2+1 would pass
// through 2+1+1, whose three copies include a dead member.

// MinTolerantMembers is the size of the smallest ring that tolerates a failure.
const MinTolerantMembers = 3

// MayReap reports whether a side reaps its dead members with disks, if the given members with disks remain. A ring
// of fewer than MinTolerantMembers would gain no copy, and would lose the quorum that a returning member restores. A
// ring shrinks below its floor only if it has no member to spare.
func (d *Driver) MayReap(s *ring.Side, up, remains func(ring.Member) bool) bool {
	remaining := count(s, remains)
	return remaining >= MinTolerantMembers && (remaining >= d.Floor || s.Margin(up) == 0)
}

// lostZones returns the names of the zones in which no member is up.
func lostZones(s *ring.Side, up func(ring.Member) bool) map[string]bool {
	lost := map[string]bool{}
	for _, z := range s.Zones() {
		if !slices.ContainsFunc(z.Members, up) {
			lost[z.Name] = true
		}
	}
	return lost
}

// noteLostZones records when each zone was last lost. It forgets a zone once its other members have had time
// to follow the first one that returned.
func (d *Driver) noteLostZones(now time.Time, s *ring.Side) {
	lost := lostZones(s, d.Down.up)
	d.mu.Lock()
	defer d.mu.Unlock()
	maps.DeleteFunc(d.lostAt, func(_ string, at time.Time) bool { return now.Sub(at) >= d.replaceAfter() })
	for zone := range lost {
		d.lostAt[zone] = now
	}
}

// replaceAfter returns ReplaceAfter, or ReapAfter if dead members are reaped sooner than that.
func (d *Driver) replaceAfter() time.Duration {
	if d.ReapAfter > 0 {
		return min(d.ReplaceAfter, d.ReapAfter)
	}
	return d.ReplaceAfter
}

// recentlyLost reports whether a zone was lost within the last replaceAfter.
func (d *Driver) recentlyLost(zone string) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	_, lost := d.lostAt[zone]
	return lost
}

// shouldReap reports whether a member has been down long enough to be removed. There is no point in waiting
// for a member whose data is lost.
func (p *planner) shouldReap(id ring.ID) bool {
	gone := p.Down.Downtime(id)
	if gone == 0 {
		return false
	}
	if after := p.reapAfter(id); after > 0 && gone >= after {
		return true
	}
	return gone >= p.DownAfter && (p.env.InMemory(id) || p.reapsAtOnce(&p.conf.New, p.Down.up) && floorHolds(ruleReapAtOnce))
}

// addReaped returns remove plus the dead members that are due to be reaped.
func (p *planner) addReaped(remove []ring.ID) []ring.ID {
	side := &p.conf.New
	if !slices.ContainsFunc(side.Members, func(m ring.Member) bool { return p.shouldReap(m.ID) }) {
		return remove
	}
	lost := lostZones(side, p.up)
	reapsDisks := p.MayReap(side, p.up, func(m ring.Member) bool {
		return !slices.Contains(remove, m.ID) && !p.shouldReap(m.ID) && !p.env.InMemory(m.ID)
	})
	var due []ring.Member
	partly := map[string]bool{} // the zones with a member that stays
	for _, m := range side.Members {
		switch {
		case slices.Contains(remove, m.ID):
		case p.shouldReap(m.ID) && (reapsDisks || p.env.InMemory(m.ID)):
			due = append(due, m)
		default:
			partly[m.Zone] = true
		}
	}
	all := slices.Clone(remove)
	for _, m := range due {
		if !partly[m.Zone] || !lost[m.Zone] && !p.recentlyLost(m.Zone) {
			all = append(all, m.ID)
		}
	}
	if side.HasZones() && len(all) > len(remove) && p.weakens(ring.Plan{Remove: all}) {
		return remove
	}
	return all
}

// weakens reports whether a plan leaves a side that its live members do not cover, or one with fewer copies
// of which some are still on dead members.
func (p *planner) weakens(plan ring.Plan) bool {
	next, err := p.conf.Begin(plan)
	if err != nil || next == nil {
		return false
	}
	down := func(m ring.Member) bool { return !p.up(m) }
	return !next.New.Covers(p.up) || next.New.Copies() < p.conf.New.Copies() && slices.ContainsFunc(next.New.Members, down)
}

// replaceNamesakes removes the dead members whose names the plan's joiners have. Such a member has returned
// with an empty data directory. It returns the other joiners.
func (p *planner) replaceNamesakes(plan *ring.Plan) (others []ring.Member) {
	if p.ReapAfter <= 0 {
		return plan.Join
	}
	gone := p.Down.Members(&p.conf.New)
	for _, m := range plan.Join {
		i := slices.IndexFunc(gone, func(g ring.Member) bool { return g.Name == m.Name })
		if i < 0 {
			others = append(others, m)
		} else if !slices.Contains(plan.Remove, gone[i].ID) {
			plan.Remove = append(plan.Remove, gone[i].ID)
		}
	}
	return others
}

// replaceDead removes one dead member for each of the plan's joiners: the one with its name, or else one in
// its zone, or else one in another zone, unless that zone is lost or the ring would keep fewer copies.
func (p *planner) replaceDead(plan *ring.Plan) {
	joiners := p.replaceNamesakes(plan)
	if p.ReapAfter <= 0 || len(joiners) == 0 {
		return
	}
	side := &p.conf.New
	dead := slices.DeleteFunc(slices.Clone(side.Members), func(m ring.Member) bool {
		return p.Down.Downtime(m.ID) < p.replaceAfter() && !p.replacesAtOnce(m) || slices.Contains(plan.Remove, m.ID)
	})
	places := 0
	for _, j := range joiners {
		i := slices.IndexFunc(dead, func(m ring.Member) bool { return !side.HasZones() || m.Zone == j.Zone })
		if i < 0 {
			places++
			continue
		}
		plan.Remove = append(plan.Remove, dead[i].ID)
		dead = slices.Delete(dead, i, i+1)
	}
	lost := lostZones(side, p.up)
	for _, m := range dead {
		if places == 0 || lost[m.Zone] || p.recentlyLost(m.Zone) {
			continue
		}
		more := *plan
		more.Remove = append(slices.Clone(plan.Remove), m.ID)
		if next, err := p.conf.Begin(more); err == nil && next.New.Copies() >= side.Copies() {
			*plan = more
			places--
		}
	}
}

// CheckRemoval returns an error if removing the members in drop would take a lost zone apart, so that the
// ring keeps fewer copies and some of them on the rest of that zone.
func CheckRemoval(s *ring.Side, drop []ring.ID, up func(ring.Member) bool) error {
	dropped := func(m ring.Member) bool { return slices.Contains(drop, m.ID) }
	rest := ring.Side{Replicas: s.Replicas, Members: slices.DeleteFunc(slices.Clone(s.Members), dropped)}
	if rest.Copies() >= s.Copies() {
		return nil
	}
	for _, z := range s.Zones() {
		stay := slices.DeleteFunc(slices.Clone(z.Members), dropped)
		if len(stay) > 0 && len(stay) < len(z.Members) && !slices.ContainsFunc(z.Members, up) {
			return fmt.Errorf("all of zone %s is down, and removing only part of it would leave %d copies of each key, counting those on %s; remove the zone in one change: chord-plugin remove %s",
				z.Name, rest.Copies(), names(stay), shell.Operands(sortedNames(z.Members)...))
		}
	}
	return nil
}
