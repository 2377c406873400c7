package reconfig

import (
	"slices"

	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// StopCost is what a ring loses if a member stops now.
type StopCost uint8

const (
	// CostsNothing means that the ring keeps its quorum, or that no running member is left to miss it.
	CostsNothing StopCost = iota
	// CostsQuorum means that the members that keep running lose their quorum until others return.
	CostsQuorum
	// CostsData means that the member is in memory, so the quorum cannot return with it.
	CostsData
)

// StopView is what a stopping member knows about the others.
type StopView struct {
	// Answers holds the result of a poll that began after Driver.Stop. Of two members that stop at the same time, at least
	// one therefore knows of the other.
	Answers map[ring.ID]MemberProgress
	// Stopped holds the members that have said, in this poll or an earlier one, that they are stopping.
	Stopped map[ring.ID]bool
	// Outsiders is set if nodes may be running that could be members, and are not. They are joining, have left and have yet
	// to confirm that, or were removed while they were cut off.
	Outsiders bool
}

// JudgeStop says what it would cost if this member stopped now, and whether waiting could lower that cost or let the
// member leave. The caller asks again after every wait, and decides how long to wait.
func (d *Driver) JudgeStop(r Ring, conf *ring.Configuration, view StopView) (cost StopCost, wait bool) {
	p := planner{Driver: d, env: r, conf: conf}
	p.useAnswers(view.Answers)
	answers := func(m ring.Member) bool {
		_, answered := view.Answers[m.ID]
		return answered
	}
	stays := func(m ring.Member) bool { return answers(m) && !p.stopping[m.ID] }
	harmless, hasQuorum := conf.Covers(stays), conf.Covers(answers)
	switch {
	case harmless:
	case r.InMemory(d.Self):
		cost = CostsData
	case slices.ContainsFunc(conf.All(), stays) && conf.Covers(func(m ring.Member) bool { return answers(m) || view.Stopped[m.ID] }):
		cost = CostsQuorum
	}

	if !hasQuorum {
		return cost, p.awaitsQuorum(func(m ring.Member) bool { return !view.Stopped[m.ID] })
	}
	if conf.Joint() {
		return cost, floorHolds(ruleAwaitChange)
	}
	var plan ring.Plan
	p.removeStopping(&plan)
	if slices.Contains(plan.Remove, d.Self) {
		return cost, true
	}
	// A quorum does not rule out a partition. The members that are silent may be those that keep running.
	isSilent := func(m ring.Member) bool { return !answers(m) && !view.Stopped[m.ID] }
	if !harmless && p.awaitsQuorum(isSilent) {
		return cost, true
	}
	return cost, !harmless && (len(plan.Remove) > 0 && floorHolds(ruleAwaitChange) || view.Outsiders && floorHolds(ruleAwaitJoiner))
}

// awaitsQuorum reports whether a stopping member that finds no quorum should wait for one, because it may be cut off
// from members that need it in order to shrink the ring. A ring at its floor does not shrink, and in a ring of three, the
// others either have a quorum or have lost it without this member's doing.
func (p *planner) awaitsQuorum(mayStay func(ring.Member) bool) bool {
	members := p.conf.All()
	mayShrink := p.Floor > 0 && (p.env.InMemory(p.Self) || len(members) > p.Floor)
	return mayShrink && len(members) != MinTolerantMembers && slices.ContainsFunc(members, mayStay) && floorHolds(ruleAwaitQuorum)
}
