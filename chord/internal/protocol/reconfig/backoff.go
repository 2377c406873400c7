package reconfig

import (
	"fmt"
	"slices"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// The requests of a change that was rolled back remain, and are tried again after a delay.

// A backoff delays the next try of a part of a change.
type backoff struct {
	until time.Time
	delay time.Duration
	// lagging describes the members that the change could not do without.
	lagging string
}

// ofMembers is the key in Driver.backoffs for the removals and moves, which are tried together. A joiner has its name
// as the key, because it may return with a new identity.
const ofMembers = ""

// blame records which members have made this one roll back the current change.
func (d *Driver) blame(members []ring.Member) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.blamed = members
}

// Entered notifies the driver that the member has moved from one configuration to another.
func (d *Driver) Entered(now time.Time, from, to *ring.Configuration) {
	switch {
	case to.Joint():
		d.warnOfNewZones(to)
	case !from.Joint():
	case to.New.Replicas == from.Old.Replicas && slices.Equal(to.New.Members, from.Old.Members):
		d.onRolledBack(now, from)
	default:
		d.mu.Lock()
		defer d.mu.Unlock()
		delete(d.backoffs, ofMembers) // With other members, the change may succeed.
	}
}

// onRolledBack starts the backoffs. If joiners have caused the rollback, the rest of the change is tried again at once.
func (d *Driver) onRolledBack(now time.Time, joint *ring.Configuration) {
	blamed := d.takeBlamed(joint)
	lagging := d.describeLagging(blamed)
	stays := func(m ring.Member) bool { return joint.Old.Has(m.ID) }
	joiners := slices.DeleteFunc(blamed, stays)

	d.mu.Lock()
	defer d.mu.Unlock()
	for key, b := range d.backoffs {
		if now.Sub(b.until) > d.MaxBackoff {
			delete(d.backoffs, key)
		}
	}
	if len(joiners) == 0 {
		d.backOff(now, ofMembers, lagging)
		joiners = slices.DeleteFunc(slices.Clone(joint.New.Members), stays)
	}
	for _, m := range joiners {
		d.backOff(now, m.Name, lagging)
		delete(d.joins, m.ID)
	}
}

// takeBlamed returns the members that have caused a rollback. A member that did not perform it suspects the joiners that
// are down, or else all members that it has not seen finish. One with better information still admits the other joiners.
func (d *Driver) takeBlamed(joint *ring.Configuration) []ring.Member {
	d.mu.Lock()
	defer d.mu.Unlock()
	blamed := d.blamed
	d.blamed = nil
	if blamed != nil {
		return blamed
	}
	goneJoiners := slices.DeleteFunc(d.Down.Members(&joint.New), func(m ring.Member) bool { return joint.Old.Has(m.ID) })
	if len(goneJoiners) > 0 {
		return goneJoiners
	}
	finished := func(m ring.Member) bool { return d.Down.up(m) && d.last[m.ID].Copied }
	return slices.DeleteFunc(slices.Clone(joint.New.Members), finished)
}

// backOff starts or doubles a backoff. The caller must hold d.mu.
func (d *Driver) backOff(now time.Time, key, lagging string) {
	delay := min(max(2*d.backoffs[key].delay, d.MinBackoff), d.MaxBackoff)
	d.backoffs[key] = backoff{until: now.Add(delay), delay: delay, lagging: lagging}
}

// checkBackoff returns an error while a backoff lasts. The text stays the same, so that a log has it once. The caller
// must hold d.mu.
func (d *Driver) checkBackoff(now time.Time, key string) error {
	b := d.backoffs[key]
	if !now.Before(b.until) {
		return nil
	}
	what, why := "the last ring change", ""
	if key != ofMembers {
		what = fmt.Sprintf("the previous join of %q", key)
	}
	if b.lagging != "" {
		why = " while it was waiting for " + b.lagging
	}
	return fmt.Errorf("%s was rolled back%s; it is tried again after %v", what, why, b.delay)
}

// checkMembersBackoff returns an error while removals and moves must wait.
func (d *Driver) checkMembersBackoff(now time.Time) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.checkBackoff(now, ofMembers)
}
