package reconfig

import (
	"slices"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// A ring with a floor (Config.Floor) has no operator. An orchestrator starts and stops its members, often under new names
// and with empty disks, and cannot say whether one will return. These rules keep such a ring whole:
//
//  1. Members that stop leave, as far as the floor allows. The others keep their places and their data.
//  2. A joiner takes the place of a member that does not answer, however briefly it has been away.
//  3. Dead members above the floor are reaped at once if the ring could not survive another failure.
//
// Every removal is an ordinary ring change, so a wrong guess costs a copy of the data, and never a write. A member in
// memory has no place to keep, and follows the first rule in any ring.

// DefaultReapAfter is how long a ring waits for a member that has an operator.
const DefaultReapAfter = 10 * time.Minute

// Stop records that this member is about to stop. See JudgeStop.
func (d *Driver) Stop() {
	d.mu.Lock()
	defer d.mu.Unlock()
	delete(d.backoffs, ofMembers)
	d.stopping = true
}

// Stopping reports whether Stop was called.
func (d *Driver) Stopping() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.stopping
}

// hurries reports whether the rules of a floor apply to a member that is absent.
func (d *Driver) hurries(member ring.ID) bool {
	return d.Floor > 0 && d.ReapAfter > 0 && (d.Attended == nil || !d.Attended(member))
}

// reapAfter returns how long a member may be down, or a value below 1 for no limit.
func (d *Driver) reapAfter(member ring.ID) time.Duration {
	if d.Floor > 0 && d.ReapAfter > 0 && !d.hurries(member) {
		return max(d.ReapAfter, DefaultReapAfter)
	}
	return d.ReapAfter
}

// stays reports whether a member or a joiner will still be running after the change.
func (p *planner) stays(m ring.Member) bool { return p.up(m) && !p.stopping[m.ID] }

// isAbsent reports whether a member has not answered a poll that a quorum has. Without a quorum, this member may be the one that
// is cut off, and would remove a live member in place of a dead one.
func (p *planner) isAbsent(m ring.Member) bool { return p.polled && !p.up(m) && p.conf.Covers(p.up) }

// removeStopping adds to a plan the stopping members that can leave, and the absent ones without which the result would
// be safer. It adds none if those that stay would have no quorum anyway, as when the whole service stops.
func (p *planner) removeStopping(plan *ring.Plan) {
	if len(p.stopping) == 0 || !floorHolds(ruleStopLeaves) {
		return
	}
	rest := ring.Side{Replicas: p.conf.New.Replicas, Members: slices.Concat(p.conf.New.Members, plan.Join)}
	rest.Members = slices.DeleteFunc(rest.Members, func(m ring.Member) bool { return slices.Contains(plan.Remove, m.ID) })
	remove := slices.Clone(plan.Remove)
	dropEach := func(matches func(ring.Member) bool) {
		for _, m := range p.conf.New.Members {
			if rest.Has(m.ID) && matches(m) {
				remove = append(remove, m.ID)
				rest.Members = slices.DeleteFunc(rest.Members, func(o ring.Member) bool { return o.ID == m.ID })
			}
		}
	}
	stops := func(m ring.Member) bool { return p.stopping[m.ID] && (m.ID == p.Self || floorHolds(ruleTogether)) }
	dropEach(func(m ring.Member) bool { return stops(m) && p.isAboveFloor(&rest, m) })
	if len(remove) == len(plan.Remove) && rest.Covers(p.stays) {
		return
	}
	dropEach(func(m ring.Member) bool {
		absent := p.isAbsent(m) && (p.hurries(m.ID) || p.env.InMemory(m.ID))
		return absent && rest.Margin(p.stays) <= 0 && (p.isAboveFloor(&rest, m) || p.mustShrink(&rest))
	})
	dropEach(func(m ring.Member) bool { return stops(m) && p.mustShrink(&rest) })
	if len(rest.Members) > 0 && rest.Covers(p.stays) {
		plan.Remove = remove
	}
}

// isAboveFloor reports whether a side meets the floor without a member. Absent members do not count, because their disks may
// be gone.
func (p *planner) isAboveFloor(side *ring.Side, m ring.Member) bool {
	if p.env.InMemory(m.ID) || !floorHolds(ruleFloor) {
		return true
	}
	others := count(side, func(o ring.Member) bool { return o.ID != m.ID && p.up(o) && !p.env.InMemory(o.ID) })
	return p.Floor > 0 && others >= p.Floor
}

// mustShrink reports whether the floor must give way to the quorum. It does not below MinTolerantMembers, or a service that
// stops one copy at a time would leave all its data on one disk.
func (p *planner) mustShrink(side *ring.Side) bool {
	disks := count(side, func(m ring.Member) bool { return !p.env.InMemory(m.ID) })
	return p.Floor > 0 && disks > MinTolerantMembers && !side.Covers(p.stays)
}

// replacesAtOnce reports whether a joiner may take the place of a member without waiting for ReplaceAfter.
func (p *planner) replacesAtOnce(m ring.Member) bool {
	return p.hurries(m.ID) && p.isAbsent(m) && floorHolds(ruleReplace)
}

// reapsAtOnce reports whether a side cannot survive another failure, but could without its dead members. The loss of a
// zone takes its usual course, because the members of a zone tend to return together.
func (d *Driver) reapsAtOnce(side *ring.Side, up func(ring.Member) bool) bool {
	awaited := func(m ring.Member) bool { return !up(m) && !d.hurries(m.ID) }
	return d.Floor > 0 && !side.HasZones() && side.Margin(up) == 0 && !slices.ContainsFunc(side.Members, awaited) && count(side, up) >= max(d.Floor, MinTolerantMembers)
}

// AwaitsSpare reports whether the ring has no member to spare, and is about to gain one. A starting member is not ready
// until then, because its orchestrator would go on to kill another.
func (d *Driver) AwaitsSpare(conf *ring.Configuration, up func(ring.Member) bool) bool {
	if d.Floor == 0 || !floorHolds(ruleSpare) {
		return false
	}
	lacksSpare := func(side *ring.Side) bool { return side.Faults() > 0 && side.Margin(up) == 0 }
	return conf.Joint() && slices.ContainsFunc(conf.Sides(), lacksSpare) || d.reapsAtOnce(&conf.New, up)
}

func count(side *ring.Side, matches func(ring.Member) bool) (n int) {
	for _, m := range side.Members {
		if matches(m) {
			n++
		}
	}
	return n
}
