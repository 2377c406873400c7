package txn

import (
	"time"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
)

// Read returns the value that hosts see at a key, as of one instant during the call. It waits for a pending
// transaction only for a bounded multiple of Config.Moment.
func (c *Coordinator) Read(r Registers, key string) (register.Value, error) {
	return c.read(r, key, false)
}

func (c *Coordinator) read(r Registers, key string, wait bool) (register.Value, error) {
	cell, err := r.Read(key)
	if err != nil {
		return register.Value{}, unavailable(key, err)
	}
	return c.visibleValue(r, key, cell, wait)
}

// Resolve is like Read, for a caller that has just read the key's register.
func (c *Coordinator) Resolve(r Registers, key string, cell register.Value) (register.Value, error) {
	return c.visibleValue(r, key, cell, false)
}

// visibleValue returns the value that hosts see, given a value that was read. If that value has become
// obsolete, it reads the key again. A holder that is live now was also live when the value was read. If the
// holder has ended, visibleValue releases the key first, so that all readers observe the end at the same
// time.
func (c *Coordinator) visibleValue(r Registers, key string, cell register.Value, wait bool) (register.Value, error) {
	for range maxRereads {
		v, err := c.resolveIntent(r, key, cell, wait)
		if err != nil || v.Holder() == "" || !holds(ruleHolderLives) {
			return v, err
		}
		alive, err := c.Alive(r, v.Holder())
		if err == nil && !alive {
			err = c.Release(r, key, v.Holder())
		}
		if err != nil || alive {
			return v, err
		}
		if cell, err = r.Read(key); err != nil {
			return register.Value{}, unavailable(key, err)
		}
	}
	return register.Value{}, conflict(key, "the key's holder changed too often while the key was read; try again")
}

// resolveIntent returns the value that hosts see, without checking whether its holder has ended. If wait is
// set, it gives any pending transaction Config.Moment to finish. Otherwise it waits only for a transaction
// that it would have to nudge.
func (c *Coordinator) resolveIntent(r Registers, key string, cell register.Value, wait bool) (register.Value, error) {
	var waited, pause time.Duration
	for range maxRereads {
		if cell.Intent == nil {
			return hostView(&cell), nil
		}
		by := cell.Intent.Txn
		inGrace := waited < c.grace()
		st, err := readStatus(r, by)
		if err == nil && st.State == register.Pending && st.Validates && !inGrace {
			st, err = c.readAndNudge(r, by)
		}
		if err != nil {
			return register.Value{}, unavailable(key, err)
		}
		switch st.State {
		case register.Committed:
			// The value is correct whether or not this succeeds.
			_ = resolve(r, key, register.Ended{Txn: by, Committed: true})
			cell = cell.Applied()
			return hostView(&cell), nil
		case register.Aborted:
			_ = resolve(r, key, register.Ended{Txn: by})
			return hostView(&cell), nil
		case register.Pending:
			if !inGrace || !wait && !st.Validates {
				return hostView(&cell), nil // correct as of the read of the status
			}
			pause = c.nextPause(pause)
			if err := r.Sleep(pause); err != nil {
				return register.Value{}, unavailable(key, err)
			}
			waited += pause + c.trips(2) // each poll reads the status and the key
		}
		// The transaction may have finished, applied its intents and deleted its status, so read the key
		// again.
		if !holds(ruleAbsentAgain) && st.State == register.Absent {
			_ = resolve(r, key, register.Ended{Txn: by})
			return hostView(&cell), nil
		}
		again, err := r.Read(key)
		if err != nil {
			return register.Value{}, unavailable(key, err)
		}
		if st.State == register.Absent && again.Intent != nil && again.Intent.Txn == by {
			_ = resolve(r, key, register.Ended{Txn: by}) // an orphan
			return hostView(&again), nil
		}
		cell = again
	}
	return register.Value{}, conflict(key, "transactions changed the key too often while it was read; try again")
}

// readAndNudge reads a status, and nudges the transaction if it is pending and validates. A transaction
// that has been nudged repeatedly and does not seem stuck first gets some time to commit, so that readers
// do not starve it.
func (c *Coordinator) readAndNudge(r Registers, id ID) (register.Status, error) {
	var waited, pause time.Duration
	for {
		st, err := readStatus(r, id)
		if err != nil || st.State != register.Pending || !st.Validates || !holds(ruleNudge) {
			return st, err
		}
		stuck := c.silentFor(id, &st, r.Now()) >= stuckMoments*c.cfg.Moment+c.trips(graceTrips) // its coordinator may have died
		if st.Nudges < freeNudges || stuck || waited >= c.cfg.Moment<<min(st.Nudges-freeNudges+1, maxNudgeBackoff) {
			return changeStatus(r, id, register.Change{Kind: register.Nudge})
		}
		pause = c.nextPause(pause)
		if err := r.Sleep(pause); err != nil {
			return st, err
		}
		waited += pause
	}
}

// hostView returns the parts of a value that hosts see, without its intent and lineage.
func hostView(v *register.Value) register.Value {
	head := v.Head()
	head.Data = v.Data
	return head
}
