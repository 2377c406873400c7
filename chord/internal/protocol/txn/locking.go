package txn

import (
	"slices"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
)

// checkHolder returns the fault of a lock operation, or 0. v is the value that the transaction sees, and
// its holder, if any, was live when v was read.
func (o *oneShot) checkHolder(op *Op, v *register.Value) (Fault, error) {
	switch {
	case op.Verb == Lock:
	case !v.Live:
		return FaultMissing, nil
	case v.Holder() != op.Session:
		return FaultNotHeld, nil
	default:
		return 0, nil
	}
	s, err := o.session(op.Session)
	if err != nil {
		return 0, err
	}
	live := s.State == register.SessionLive
	if live {
		o.tx.dependOn(op.Session)
	}
	if v.Holder() == "" {
		// Report a lock delay first, even to a session that has ended, because the delay is temporary.
		if delayed, err := o.inLockDelay(op.Key); err != nil || delayed {
			return FaultLocked, err
		}
	}
	switch {
	case !live:
		return FaultSession, nil
	case v.Holder() != "" && v.Holder() != op.Session:
		return FaultLocked, nil
	}
	return 0, nil
}

// inLockDelay reports whether the lock delay of a key's last holder is running. Deleting the key does not
// end the delay.
func (o *oneShot) inLockDelay(key string) (bool, error) {
	base, err := o.tx.read(o.r, key)
	if err != nil || !base.Over || !holds(ruleLockDelay) {
		return false, err
	}
	s, err := o.session(base.Session)
	if err != nil || !s.InLockDelay() {
		return false, err
	}
	o.tx.delays = append(o.tx.delays, base.Session)
	return true, nil
}

// session returns a session as this attempt first read it.
func (o *oneShot) session(id string) (register.Session, error) {
	if s, ok := o.sessions[id]; ok {
		return s, nil
	}
	o.tx.readSessions = o.multiOp
	s, err := o.readSession(id)
	if err == nil {
		o.sessions[id] = s
	}
	return s, err
}

// readSession reads a session. If it only peeks, the read is recorded like that of a key, for the vote.
func (o *oneShot) readSession(id string) (register.Session, error) {
	if o.tx.peeker == nil {
		return o.tx.c.session(o.r, id)
	}
	v, err := o.tx.read(o.r, register.SessionKey(id))
	if err != nil {
		return register.Session{}, err
	}
	return register.SessionOf(&v)
}

// lockChange returns the change that a checked Lock or Unlock writes over v.
func (o *oneShot) lockChange(op *Op, v *register.Value) register.Change {
	w := op.change()
	w.Take = true
	switch {
	case op.Verb == Unlock:
		w.Holding = register.Holding{Holders: v.Holders}
	case v.Holder() == op.Session:
		w.Holding = v.Holding
	default:
		w.Holding = register.Holding{Session: op.Session, Holders: v.Holders + 1, Delete: o.sessions[op.Session].Delete}
	}
	return w
}

// dependOn records that a session must still be live at the commit.
func (tx *Tx) dependOn(session string) {
	if !slices.Contains(tx.sessions, session) {
		tx.sessions = append(tx.sessions, session)
	}
}

// liveSessions returns the sessions that must be live at the commit, in order: those that the transaction
// depends on, and the holders of all keys that it read.
func (tx *Tx) liveSessions() []string {
	all := slices.Clone(tx.sessions)
	for _, v := range tx.reads {
		if holder := v.Holder(); holder != "" {
			all = append(all, holder)
		}
	}
	for i := range tx.ranges {
		for j := range tx.ranges[i].keys {
			if holder := tx.ranges[i].keys[j].holder; holder != "" {
				all = append(all, holder)
			}
		}
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// checkLive returns a conflict if a session has ended. One that is live now was live throughout.
func (c *Coordinator) checkLive(r Registers, session string) error {
	alive, err := c.Alive(r, session)
	if err == nil && !alive {
		return conflict("", "a session that the transaction depends on has ended; try again")
	}
	return err
}

// checkLockDelay returns a conflict if the lock delay of a session is over. One that is running now was
// running throughout.
func (c *Coordinator) checkLockDelay(r Registers, session string) error {
	s, err := c.session(r, session)
	if err == nil && !s.InLockDelay() {
		return conflict("", "a lock delay ended during the transaction; try again")
	}
	return err
}
