package reconfig

import (
	"slices"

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

// stays reports whether a member or a joiner will still be running after the change.
func (p *planner) stays(m ring.Member) bool { return p.up(m) && !p.stopping[m.ID] }

// removeStopping adds to a plan the stopping members that can leave, and the absent ones without which the result would
// be safer. It adds none if those that stay would have no quorum anyway, as when the whole service stops.
func (p *planner) removeStopping(plan *ring.Plan) {
	if len(p.stopping) == 0 || !floorHolds(ruleStopLeaves) {
		return
	}
	rest := ring.Side{Replicas: p.conf.New.Replicas, Members: slices.Concat(p.conf.New.Members, plan.Join)}
	rest.Members = slices.DeleteFunc(rest.Members, func(m ring.Member) bool { return slices.Contains(plan.Remove, m.ID) })
	remove := slices.Clone(plan.Remove)
	drop := func(m ring.Member) {
		remove = append(remove, m.ID)
		rest.Members = slices.DeleteFunc(rest.Members, func(o ring.Member) bool { return o.ID == m.ID })
	}
	for _, m := range p.conf.New.Members {
		if p.stopping[m.ID] && rest.Has(m.ID) && p.canSpare(&rest, m) && (m.ID == p.Self || floorHolds(ruleTogether)) {
			drop(m)
		}
	}
	if len(remove) == len(plan.Remove) && rest.Covers(p.stays) {
		return
	}
	for _, m := range p.conf.New.Members {
		mayReap := p.ReapAfter > 0 || p.env.InMemory(m.ID)
		if !p.up(m) && mayReap && rest.Has(m.ID) && rest.Margin(p.stays) <= 0 && p.canSpare(&rest, m) {
			drop(m)
		}
	}
	if len(rest.Members) > 0 && rest.Covers(p.stays) {
		plan.Remove = remove
	}
}

// canSpare reports whether a member that does not stay may be removed from a side. The floor gives way to the quorum, but
// not below MinTolerantMembers, or a service that stops one copy at a time would leave all its data on one disk.
func (p *planner) canSpare(side *ring.Side, m ring.Member) bool {
	if p.env.InMemory(m.ID) || !floorHolds(ruleFloor) {
		return true
	}
	if p.Floor == 0 {
		return false
	}
	disks := count(side, func(m ring.Member) bool { return !p.env.InMemory(m.ID) })
	return disks > p.Floor || disks > MinTolerantMembers && !side.Covers(p.stays)
}

// replacesAtOnce reports whether a joiner may take the place of a member without waiting for ReplaceAfter.
func (p *planner) replacesAtOnce(m ring.Member) bool {
	return p.Floor > 0 && p.polled && !p.up(m) && floorHolds(ruleReplace)
}

// reapsAtOnce reports whether a side cannot survive another failure, but could without its dead members. The loss of a
// zone takes its usual course, because the members of a zone tend to return together.
func (d *Driver) reapsAtOnce(side *ring.Side, up func(ring.Member) bool) bool {
	return d.Floor > 0 && d.ReapAfter > 0 && !side.HasZones() && side.Margin(up) == 0 && count(side, up) >= max(d.Floor, MinTolerantMembers)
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
