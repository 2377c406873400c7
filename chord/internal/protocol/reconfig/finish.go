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
// all others that are worth waiting for. It rolls back a change that needs a member that is stuck.
func (d *Driver) finish(r Ring, conf *ring.Configuration) error {
	answers := r.PollProgress(conf)
	d.mu.Lock()
	for id, a := range answers {
		d.last[id] = a
		if a.Copied {
			delete(d.progress, id) // It has no work left, and must not count as stalled if it misses a poll.
		}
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
	var waiting, stuck []ring.Member
	for _, m := range missed {
		_, answered := answers[m.ID]
		gone, idle := d.Down.Downtime(m.ID), d.sinceProgress(m.ID, now)
		if conf.New.Has(m.ID) && (gone > d.DownTimeout || idle > d.StallTimeout) {
			stuck = append(stuck, m)
		}
		switch {
		case !conf.Old.Has(m.ID):
			waiting = append(waiting, m)
		case gone > d.DownAfter:
		case ok && d.Floor > 0 && !answered && !conf.New.Has(m.ID): // a rollout need not wait until gossip finds it dead
		case ok && idle > d.StallTimeout: // anti-entropy will repair it
		case ok && onlyJoins && d.Impaired != nil && d.Impaired(m.ID) && idle > d.ImpairedTimeout:
		default:
			waiting = append(waiting, m)
		}
	}
	if needsAny(conf, stuck) && conf.Old.Covers(d.Down.up) {
		d.Log.Warn("rolling back the ring change: members that it needs are down or make no progress", "members", d.describeLagging(stuck), "epoch", conf.Epoch)
		d.blame(stuck)
		return d.rollBack(r, conf)
	}
	for _, side := range conf.Sides() {
		if !ok && !side.Covers(d.Down.up) {
			return fmt.Errorf("epoch %d is waiting for %s: more members are down than the ring tolerates; start them, or see remove -force", conf.Epoch, names(d.Down.Members(side)))
		}
	}
	if (len(waiting) > 0 || !ok) && holds(ruleEnough) {
		return fmt.Errorf("epoch %d is waiting for %s to finish copying keys", conf.Epoch, d.describeLagging(waiting))
	}
	return d.propose(r, conf, conf.Finish(false))
}

// needsAny reports whether a joint configuration cannot finish without some of the given members. It needs all that join,
// because a member without its keys would only weaken the ring.
func needsAny(conf *ring.Configuration, members []ring.Member) bool {
	joins := func(m ring.Member) bool { return !conf.Old.Has(m.ID) }
	return slices.ContainsFunc(members, joins) || !conf.New.Tolerates(members)
}

// describeLagging names members that have not copied their keys, each with what is known to keep it from that.
func (d *Driver) describeLagging(members []ring.Member) string {
	d.mu.Lock()
	defer d.mu.Unlock()
	var all []string
	for _, m := range members {
		why := d.last[m.ID].Held
		if !d.Down.up(m) {
			why = "it is down"
		}
		if why != "" {
			all = append(all, fmt.Sprintf("%s (%s)", m.Name, why))
		} else {
			all = append(all, m.Name)
		}
	}
	slices.Sort(all)
	return strings.Join(all, ", ")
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
