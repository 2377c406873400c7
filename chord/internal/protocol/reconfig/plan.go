package reconfig

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// begin starts a change that was requested from this member or has become due. turn reports whether it is
// this member's turn to make the changes that any member could make, such as removing dead members. waiting
// describes what was held back, which does not block other work.
func (d *Driver) begin(r Ring, conf *ring.Configuration, turn bool) (waiting, err error) {
	p := planner{Driver: d, env: r, conf: conf, turn: turn, zones: r.Zones(), up: d.Down.up}
	c, err := p.plan()
	d.setUnconfirmed(c.unconfirmed)
	if (err != nil || c.next == nil) && !d.Stopping() {
		d.cancelRemovalsOfReturned(r, conf)
		return c.waiting, err
	}
	answers := r.PollProgress(conf)
	if err := d.checkAnswers(conf, c.Plan, answers); err != nil {
		return nil, err
	}
	// Gossip is late: it may report the zone of an earlier incarnation, or a member that has just stopped, and it finds
	// the members of a lost zone dead one at a time. Plan again with what the members themselves say.
	p.useAnswers(answers)
	if c, err = p.plan(); err != nil || c.next == nil {
		return c.waiting, err
	}
	if err := d.checkAnswers(conf, c.Plan, answers); err != nil {
		return nil, err
	}
	leaving := slices.DeleteFunc(conf.All(), func(m ring.Member) bool { return c.next.New.Has(m.ID) })
	details := []any{"epoch", c.next.Epoch, "joining", names(c.Join), "leaving", names(leaving)}
	if c.next.New.HasZones() {
		details = append(details, "moving", describeMoves(movesOf(c.next)), "zones", describeZones(&c.next.New), "copies", c.next.New.Copies())
	}
	d.Log.Info("starting a ring change", details...)
	if err := d.propose(r, conf, c.next); err != nil {
		return nil, fmt.Errorf("start a ring change: %w", err)
	}
	return c.waiting, nil
}

// cancelRemovalsOfReturned discards the waiting requests to remove members that have come back. Otherwise their next
// restart would get them removed.
func (d *Driver) cancelRemovalsOfReturned(r Ring, conf *ring.Configuration) {
	returned := slices.DeleteFunc(d.requestedRemovals(conf), func(id ring.ID) bool { return id == d.Self || d.Down.Downtime(id) > 0 })
	if len(returned) == 0 {
		return
	}
	answers := r.PollProgress(conf)
	for _, id := range returned {
		if _, responds := answers[id]; responds {
			m, _ := conf.Member(id)
			d.Log.Info("canceling the removal of a member that has returned", "member", m.Name)
			d.cancelRemoval(id)
		}
	}
}

// checkAnswers returns an error if the members' progress rules out starting a plan now.
func (d *Driver) checkAnswers(conf *ring.Configuration, plan ring.Plan, answers map[ring.ID]MemberProgress) error {
	for _, id := range sortedIDs(answers) {
		a := answers[id]
		m, _ := conf.Member(id)
		if id != d.Self && !a.Stopping && slices.Contains(plan.Remove, id) {
			d.cancelRemoval(id)
			return fmt.Errorf("%q was not removed because it is responding", m.Name)
		}
		// A member that has not yet dropped its unowned keys could not enter the next configuration.
		if a.Epoch != conf.Epoch || !a.Clean {
			return fmt.Errorf("the next ring change is waiting for %q to drop the keys that it no longer owns", m.Name)
		}
	}
	return nil
}

// planner determines the next change from one view of the members.
type planner struct {
	*Driver
	env   Ring
	conf  *ring.Configuration
	turn  bool
	zones map[ring.ID]string     // the zones in the members' settings
	up    func(ring.Member) bool // true for nodes that are not members yet
	// polled is set if the view comes from the members' answers. Only then does it show which of them are stopping.
	polled   bool
	stopping map[ring.ID]bool
}

// useAnswers replaces the view of gossip with the result of a poll.
func (p *planner) useAnswers(answers map[ring.ID]MemberProgress) {
	p.polled, p.zones, p.stopping = true, map[ring.ID]string{}, map[ring.ID]bool{}
	for id, a := range answers {
		p.zones[id] = a.Zone
		if a.Stopping {
			p.stopping[id] = true
		}
	}
	p.up = func(m ring.Member) bool {
		_, answered := answers[m.ID]
		return answered || !p.conf.New.Has(m.ID)
	}
}

// change is a plan and its result.
type change struct {
	ring.Plan
	// next is the joint configuration that starts the plan, or nil if the plan changes nothing.
	next *ring.Configuration
	// waiting says why further requests or moves are not part of the plan. It is unconfirmed if that is set.
	waiting     error
	unconfirmed *Unconfirmed
}

// plan determines which members join, which leave and which move to another zone.
func (p *planner) plan() (change, error) {
	remove := p.requestedRemovals(p.conf)
	if p.turn {
		remove = p.addReaped(remove)
	}
	backoff := p.checkMembersBackoff(p.env.Now())
	var held error
	if backoff != nil && len(remove)+len(p.stopping) > 0 {
		remove, p.stopping, held = nil, nil, backoff
	}
	joiners, refused := p.validJoiners(remove)
	if len(joiners) == 0 && refused != nil {
		return change{}, refused
	}
	if len(remove) >= len(p.conf.New.Members)+len(joiners) {
		return change{}, errors.New("the ring would have no members left")
	}
	var moves []Move
	// Zones are adopted in a change of their own, which needs the zone of every member.
	if p.conf.New.HasZones() || len(remove)+len(joiners) == 0 {
		moves = slices.DeleteFunc(CompareZones(p.conf, p.zones).Moves, func(m Move) bool { return slices.Contains(remove, m.ID) })
	}
	if backoff != nil && len(moves) > 0 {
		moves, held = nil, backoff
	}
	c, err := p.admit(remove, joiners, moves)
	c.waiting = cmp.Or(c.waiting, held)
	switch {
	case err != nil || c.next == nil:
		return c, err
	case !c.next.New.Covers(p.up):
		return c, p.noQuorumError(&c.next.New)
	case !c.next.New.Covers(p.takesWrites) && p.conf.New.Covers(p.takesWrites):
		return c, p.noRoomError(&c.next.New)
	case !p.turn && len(c.Join)+len(c.Remove) == 0 && !p.hasConfirmation():
		c.next = nil // every member sees the moves
	}
	return c, nil
}

func (p *planner) noQuorumError(next *ring.Side) error {
	gone := slices.DeleteFunc(slices.Clone(next.Members), p.up)
	return fmt.Errorf("the change would leave a ring of %d without a quorum, because these members are down: %s; start them, or remove them too", len(next.Members), names(gone))
}

// takesWrites reports whether a member is up and has room.
func (p *planner) takesWrites(m ring.Member) bool { return p.up(m) && (p.Full == nil || !p.Full(m.ID)) }

func (p *planner) noRoomError(next *ring.Side) error {
	unable := slices.DeleteFunc(slices.Clone(next.Members), p.takesWrites)
	return fmt.Errorf("the change would leave a ring of %d that takes no writes, because these members are full or down: %s; "+
		"make room, or add a member first", len(next.Members), names(unable))
}

// validJoiners returns the nodes that ask to join and would result in a valid configuration. It discards the
// other requests, and returns the reason for one of them.
func (p *planner) validJoiners(remove []ring.ID) (valid []ring.Member, refused error) {
	for _, m := range p.requestedJoins(p.env.Now(), p.conf) {
		more := append(slices.Clone(valid), m)
		plan := ring.Plan{Join: more, Remove: slices.Clone(remove)}
		p.replaceNamesakes(&plan)
		if _, err := p.conf.Begin(plan); err != nil {
			refused = fmt.Errorf("%q cannot join: %w", m.Name, err)
			p.cancelJoin(m.ID)
			continue
		}
		valid = more
	}
	return valid, refused
}

// build returns the change that consists of the given parts, and removes the dead members that the joiners
// replace and the stopping members that can leave.
func (p *planner) build(remove []ring.ID, joiners []ring.Member, moves []Move) (c change, err error) {
	c.Plan = ring.Plan{Join: joiners, Remove: slices.Clone(remove), Zones: map[ring.ID]string{}}
	for _, m := range moves {
		c.Zones[m.ID] = m.To
	}
	p.replaceDead(&c.Plan)
	p.removeStopping(&c.Plan)
	c.next, err = p.conf.Begin(c.Plan)
	return c, err
}

func sortedIDs[V any](m map[ring.ID]V) []ring.ID {
	return slices.SortedFunc(maps.Keys(m), ring.ID.Compare)
}
