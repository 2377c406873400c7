package reconfig

import (
	"bytes"
	"fmt"

	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// BehindError reports that the configuration register holds an older epoch than a member has entered. No
// tolerated fault can cause that.
type BehindError struct{ Register, Member uint64 }

func (e *BehindError) Error() string {
	return fmt.Sprintf("the configuration register holds epoch %d, but this node is in epoch %d", e.Register, e.Member)
}

// reread periodically checks whether the register holds a newer configuration than this member knows.
func (d *Driver) reread(r Ring, conf *ring.Configuration) error {
	now := r.Now()
	d.mu.Lock()
	due := now.Sub(d.read) >= d.RereadInterval
	if due {
		d.read = now
	}
	d.mu.Unlock()
	if !due {
		return nil
	}
	chosen, index, err := r.Read(Both, d.RereadTimeout)
	if err != nil {
		return nil // probably no quorum; nothing depends on this read
	}
	return d.reconcile(r, conf, chosen, index)
}

// reconcile enters the register's configuration if it is newer than cur. The register can be older only
// after a forced removal, in which case reconcile updates it.
func (d *Driver) reconcile(r Ring, cur, chosen *ring.Configuration, index uint64) error {
	epoch := epochOf(chosen)
	switch {
	case epoch > cur.Epoch:
		return r.Enter(chosen)
	case epoch == cur.Epoch:
		return nil
	case cur.Forced && !cur.Joint():
		_, err := r.Write(Both, cur, index)
		return err
	}
	if now := r.Current(); now.Epoch != cur.Epoch {
		return nil // the member has entered a newer configuration in the meantime
	}
	return &BehindError{epoch, cur.Epoch}
}

// epochOf returns the epoch of the register's content. An empty register means the first epoch.
func epochOf(chosen *ring.Configuration) uint64 {
	if chosen == nil {
		return 1
	}
	return chosen.Epoch
}

// propose makes next the ring's configuration, unless another one was chosen after cur.
func (d *Driver) propose(r Ring, cur, next *ring.Configuration) error {
	chosen, index, err := r.Read(Both, d.ReadTimeout)
	if err != nil {
		return fmt.Errorf("read the configuration register: %w", err)
	}
	if err := d.reconcile(r, cur, chosen, index); err != nil {
		return err
	}
	if r.Current().Epoch != cur.Epoch || epochOf(chosen) != cur.Epoch {
		return nil // the next step sees the new configuration
	}
	by := Both
	if cur.Joint() && !holds(ruleUndoOnly) {
		by = OldAlone
	}
	ours, err := r.Write(by, next, index)
	if err != nil {
		return err
	}
	if ours {
		return r.Enter(next)
	}
	// A configuration may have been chosen, possibly this one. Read it.
	if chosen, index, err = r.Read(Both, d.ReadTimeout); err != nil {
		return err
	}
	return d.reconcile(r, cur, chosen, index)
}

// rollBack ends a joint configuration by returning to Old. The owners in Old decide that alone, so it works
// even if the joining members are down and every joint quorum would need them.
func (d *Driver) rollBack(r Ring, conf *ring.Configuration) error {
	back := conf.Finish(true)
	found, index, err := r.Read(OldAlone, d.ReadTimeout)
	switch {
	case err != nil:
		return fmt.Errorf("roll back the ring change: read the configuration register: %w", err)
	case found == nil:
		return fmt.Errorf("the configuration register is empty in epoch %d", conf.Epoch)
	case bytes.Equal(found.Encode(), back.Encode()):
		return r.Enter(back)
	case found.Epoch != conf.Epoch && holds(ruleBehind):
		return d.enterChosenEnd(r, conf)
	}
	ours, err := r.Write(OldAlone, back, index)
	if err != nil {
		return fmt.Errorf("roll back the ring change: %w", err)
	}
	if ours {
		return r.Enter(back)
	}
	return nil // the next step checks again
}

// enterChosenEnd handles a rollback that finds another driver's end of the change accepted in Old. Old must
// not roll back alone in that case, because that end may be chosen, which only a quorum of both sides can
// determine.
func (d *Driver) enterChosenEnd(r Ring, conf *ring.Configuration) error {
	chosen, index, err := r.Read(Both, d.ReadTimeout)
	if err != nil {
		gone := append(d.Down.Members(conf.Old), d.Down.Members(&conf.New)...)
		return fmt.Errorf("cannot determine whether epoch %d has ended without %s; start them, or see remove -force (%w)", conf.Epoch, names(gone), err)
	}
	return d.reconcile(r, conf, chosen, index)
}
