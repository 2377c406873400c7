package reconfig

import (
	"errors"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// joinRequest is a pending request of a node to join.
type joinRequest struct {
	member ring.Member
	level  int // the highest level that the node supports
	first  time.Time
	last   time.Time
}

// Join records a join request from a node that supports the given ring level.
func (d *Driver) Join(now time.Time, m ring.Member, level int) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	j, known := d.joins[m.ID]
	if !known {
		if len(d.joins)+len(d.removes) >= ring.MaxMembers {
			return errors.New("too many ring changes are pending")
		}
		j.first = now
	}
	if err := d.checkBackoff(now, m.Name); err != nil {
		return err
	}
	j.member, j.level, j.last = m, level, now
	d.joins[m.ID] = j
	return nil
}

// Remove records a request to remove members.
func (d *Driver) Remove(ids []ring.ID) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if len(d.joins)+len(d.removes)+len(ids) >= ring.MaxMembers {
		return errors.New("too many ring changes are pending")
	}
	for _, id := range ids {
		if !d.removes[id] {
			delete(d.backoffs, ofMembers) // An operator's new request does not wait.
		}
		d.removes[id] = true
		delete(d.joins, id)
	}
	return nil
}

// Leave records that this member wants to leave.
func (d *Driver) Leave() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if !d.leaves {
		delete(d.backoffs, ofMembers)
	}
	d.leaves = true
}

// CancelLeave undoes Leave.
func (d *Driver) CancelLeave() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.leaves = false
}

// Leaving reports whether this member wants to leave or has left.
func (d *Driver) Leaving() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.leaves
}

// cancelRemoval records that a member that was considered dead has answered.
func (d *Driver) cancelRemoval(id ring.ID) {
	d.Down.markAlive(id)
	d.mu.Lock()
	defer d.mu.Unlock()
	delete(d.removes, id)
}

// requestedRemovals returns the members that were asked to be removed, including this one if it is leaving.
func (d *Driver) requestedRemovals(conf *ring.Configuration) (ids []ring.ID) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, id := range sortedIDs(d.removes) {
		if !conf.New.Has(id) {
			delete(d.removes, id)
			continue
		}
		ids = append(ids, id)
	}
	if d.leaves && conf.New.Has(d.Self) && !d.removes[d.Self] {
		ids = append(ids, d.Self)
	}
	return ids
}

// requestedJoins returns the nodes that ask to join, and discards obsolete requests. It returns nil until no
// new request has arrived for JoinBatchDelay.
func (d *Driver) requestedJoins(now time.Time, conf *ring.Configuration) (joiners []ring.Member) {
	d.mu.Lock()
	defer d.mu.Unlock()
	var newest time.Time
	for _, id := range sortedIDs(d.joins) {
		j := d.joins[id]
		if conf.New.Has(id) || now.Sub(j.last) > d.JoinExpiry || j.level < conf.Level || d.Gone != nil && d.Gone(id) {
			delete(d.joins, id)
			continue
		}
		joiners = append(joiners, j.member)
		if j.first.After(newest) {
			newest = j.first
		}
	}
	if now.Sub(newest) < d.JoinBatchDelay {
		return nil
	}
	return joiners
}

// cancelJoin discards a request that cannot be granted.
func (d *Driver) cancelJoin(id ring.ID) {
	d.mu.Lock()
	defer d.mu.Unlock()
	delete(d.joins, id)
}
