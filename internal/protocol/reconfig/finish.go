package reconfig

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// copyProgress records when a member's copying last made progress.
type copyProgress struct {
	work uint64
	at   time.Time
}

// finish ends a joint configuration once enough members have entered it and copied their keys, and so have
// all others that are worth waiting for. It rolls the change back if a joining member is down or makes no
// progress, or if the operator has withdrawn a change of zones that makes none.
func (d *Driver) finish(r Ring, conf *ring.Configuration) error {
	answers := r.PollProgress(conf)
	d.mu.Lock()
	for id, a := range answers {
		d.last[id] = a
	}
	d.mu.Unlock()
	if conf.Forced {
		return d.endForced(r, conf, answers)
	}
	now := r.Now()
	p := ring.Progress{Entered: map[ring.ID]bool{}, Synced: map[ring.ID]bool{}}
	for id, a := range answers {
		p.Entered[id] = a.Epoch >= conf.Epoch || !holds(ruleEntered)
		p.Synced[id] = a.Epoch == conf.Epoch && a.Copied
	}
	ok, missed := conf.MayFinish(p)
	ok = ok || !holds(ruleEnough)
	// If a member leaves, the others gain keys, and should get the full time to copy them.
	onlyJoins := !slices.ContainsFunc(conf.Old.Members, func(m ring.Member) bool { return !conf.New.Has(m.ID) })
	var waiting []string
	var failed []ring.Member
	for _, m := range missed {
		gone := d.Down.Downtime(m.ID)
		joins := !conf.Old.Has(m.ID)
		switch {
		case joins && (gone > d.JoinerDownTimeout || d.stalled(m.ID, now)):
			failed = append(failed, m)
		case gone > d.DownAfter && !joins:
		case ok && !joins && d.stalled(m.ID, now): // alive but stalled; anti-entropy will repair it
		case ok && !joins && onlyJoins && d.Impaired != nil && d.Impaired(m.ID) && d.sinceProgress(m.ID, now) > d.ImpairedTimeout:
		default:
			waiting = append(waiting, d.describeWaiting(m))
		}
	}
	if len(failed) > 0 {
		d.Log.Warn("rolling back the ring change: joining members are down or make no progress", "members", names(failed), "epoch", conf.Epoch)
		d.blame(failed)
		return d.rollBack(r, conf)
	}
	if !ok && d.strandedByZones(conf) {
		d.Log.Warn("rolling back the ring change: its zones do not tolerate the members that are down", "members", names(d.Down.Members(&conf.New)), "epoch", conf.Epoch)
		return d.rollBack(r, conf)
	}
	if !ok {
		if moves := withdrawnMoves(conf, r.Zones(), answers); len(moves) > 0 && d.blockedByStalls(conf, p, now) {
			d.Log.Warn("rolling back the ring change: it makes no progress, and members have their previous zone setting again", "withdrawn", describeMoves(moves), "epoch", conf.Epoch)
			return d.rollBack(r, conf)
		}
	}
	for _, side := range conf.Sides() {
		if !ok && !side.Covers(d.Down.up) {
			return fmt.Errorf("epoch %d is waiting for %s: more members are down than the ring tolerates; start them, or see remove -force", conf.Epoch, names(d.Down.Members(side)))
		}
	}
	if (len(waiting) > 0 || !ok) && holds(ruleEnough) {
		slices.Sort(waiting)
		return fmt.Errorf("epoch %d is waiting for %s to finish copying keys", conf.Epoch, strings.Join(waiting, ", "))
	}
	return d.propose(r, conf, conf.Finish(false))
}

// strandedByZones reports whether the live members cover Old, but have not covered a New with zones for
// JoinerDownTimeout. Zones can make New depend on members that Old does without, although none of them joins.
func (d *Driver) strandedByZones(conf *ring.Configuration) bool {
	return conf.New.HasZones() && conf.Old.Covers(d.Down.up) &&
		!conf.New.Covers(func(m ring.Member) bool { return d.Down.Downtime(m.ID) <= d.JoinerDownTimeout })
}

// withdrawnMoves returns the moves of a joint configuration whose members have their previous zone setting
// again. Gossip and the member's answer must agree: gossip may describe an earlier incarnation, and a member
// that is still rejoining answers without a zone.
func withdrawnMoves(conf *ring.Configuration, announced map[ring.ID]string, answers map[ring.ID]MemberProgress) []Move {
	return slices.DeleteFunc(movesOf(conf), func(m Move) bool {
		zone, alive := announced[m.ID]
		a, answered := answers[m.ID]
		return !alive || !answered || zone != m.From || a.Zone != m.From
	})
}

// blockedByStalls reports whether the live members cover Old, while the change cannot finish without members
// whose copying has stalled.
func (d *Driver) blockedByStalls(conf *ring.Configuration, p ring.Progress, now time.Time) bool {
	stalled := map[ring.ID]bool{}
	for _, m := range conf.New.Members {
		stalled[m.ID] = !p.Synced[m.ID] && d.stalled(m.ID, now)
	}
	return conf.Old.Covers(d.Down.up) && !conf.New.Covers(func(m ring.Member) bool { return !stalled[m.ID] })
}

// describeWaiting returns a member's name, followed by what blocks its copying.
func (d *Driver) describeWaiting(m ring.Member) string {
	d.mu.Lock()
	defer d.mu.Unlock()
	if why := d.last[m.ID].Held; why != "" {
		return fmt.Sprintf("%s (%s)", m.Name, why)
	}
	return m.Name
}

// stalled reports whether a member's copying has made no progress for StallTimeout.
func (d *Driver) stalled(id ring.ID, now time.Time) bool {
	return d.sinceProgress(id, now) > d.StallTimeout
}

// sinceProgress returns how long a member's copying has made no progress.
func (d *Driver) sinceProgress(id ring.ID, now time.Time) time.Duration {
	d.mu.Lock()
	defer d.mu.Unlock()
	work := d.last[id].Work
	m, ok := d.progress[id]
	if !ok || m.work != work {
		d.progress[id] = copyProgress{work, now}
		return 0
	}
	return now.Sub(m.at)
}

// joinBackoff delays the next try of a member whose join was rolled back.
type joinBackoff struct {
	until time.Time
	delay time.Duration
}

// blame records which joining members caused a rollback.
func (d *Driver) blame(members []ring.Member) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.blamed = members
}

// Entered notifies the driver that the member has moved from one configuration to another.
func (d *Driver) Entered(now time.Time, from, to *ring.Configuration) {
	if from.Joint() && !to.Joint() && to.New.Replicas == from.Old.Replicas && slices.Equal(to.New.Members, from.Old.Members) {
		d.onRolledBack(now, from)
	}
	if to.Joint() {
		d.warnOfNewZones(to)
	}
}

// onRolledBack starts a backoff for the joining members that caused a rollback, and lets the others retry
// immediately. A member that did not perform the rollback blames the joiners that are down, or all of them
// if none is down. A member with better information still admits the others.
func (d *Driver) onRolledBack(now time.Time, joint *ring.Configuration) {
	gone := d.Down.Members(&joint.New)
	d.mu.Lock()
	defer d.mu.Unlock()
	for name, a := range d.backoffs {
		if now.Sub(a.until) > d.MaxJoinBackoff {
			delete(d.backoffs, name)
		}
	}
	joined := func(m ring.Member) bool { return !joint.Old.Has(m.ID) }
	blamed := d.blamed
	d.blamed = nil
	if blamed == nil && slices.ContainsFunc(gone, joined) {
		blamed = gone
	}
	if blamed == nil {
		blamed = joint.New.Members
	}
	for _, m := range blamed {
		if joined(m) {
			a := d.backoffs[m.Name]
			a.delay = min(max(2*a.delay, d.MinJoinBackoff), d.MaxJoinBackoff)
			a.until = now.Add(a.delay)
			d.backoffs[m.Name] = a
			delete(d.joins, m.ID)
		}
	}
}
