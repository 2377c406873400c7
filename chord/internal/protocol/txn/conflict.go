package txn

import (
	"errors"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
)

// resolveConflict determines whether the writer me may resolve an intent of the transaction by. It returns
// false if by is pending and must be left alone.
//
// It aborts a pending transaction in two cases. One is that by has sent no heartbeat for Config.Timeout.
// The other is that me is older, and either urgent is set or by has had Config.Moment to finish. The zero
// ID is older than all others.
func (c *Coordinator) resolveConflict(r Registers, by, me ID, urgent bool) (register.Ended, bool, error) {
	st, err := readStatus(r, by)
	if err != nil {
		return register.Ended{}, false, err
	}
	if st.State == register.Pending {
		silent := c.silentFor(by, &st, r.Now())
		wins := me.Older(by) && (urgent || c.graceIsOver(by, r.Now()))
		if !wins && silent < c.timeout() {
			return register.Ended{}, false, nil
		}
		st, err = abort(r, by, me)
		switch {
		case errors.Is(err, ErrUnknown):
			return register.Ended{}, false, nil // another node may have ended it or deleted its status; poll again
		case err != nil:
			return register.Ended{}, false, err
		}
	}
	// An absent status means that the transaction has finished. A remaining intent is an orphan that a
	// delayed call has placed.
	return register.Ended{Txn: by, Committed: st.State == register.Committed}, true, nil
}

// await waits until the conflicting transaction is decided, and likewise any older transaction that aborted
// it. The caller has yielded and holds no intents.
func (c *Coordinator) await(r Registers, by, me ID) error {
	for pause := c.cfg.Pause; ; pause = c.nextPause(pause) {
		st, err := readStatus(r, by)
		if err != nil {
			return err
		}
		if st.State == register.Aborted && !st.By.IsZero() && st.By.Older(by) && st.By.Older(me) {
			by = st.By
			continue
		}
		if st.State != register.Pending {
			return nil
		}
		if c.silentFor(by, &st, r.Now()) >= c.timeout() || c.graceIsOver(by, r.Now()) && me.Older(by) {
			if _, err := abort(r, by, me); !errors.Is(err, ErrUnknown) {
				return err
			}
		}
		if err := r.Sleep(pause); err != nil {
			return err
		}
	}
}

// Change applies a Put, Delete, Pop or Release to a single key. The outcome is Done or Refused, or for a
// fenced change also Fenced or Oversized. Change waits for a conflicting transaction or aborts it. A
// Release waits only for Config.Moment.
func (c *Coordinator) Change(r Registers, key string, ch register.Change) (register.Result, error) {
	var me ID
	for pause := c.cfg.Pause; ; {
		res, err := r.Change(key, ch)
		if err != nil || res.Outcome != register.Held {
			return res, err
		}
		in := res.Value.Intent
		if in == nil {
			// The change itself has not taken effect, whatever fails from here on.
			if ch.Alive, err = c.checkOrRelease(r, key, res.Value.Session); err != nil {
				return res, unavailable(key, err)
			}
			continue
		}
		if me.IsZero() && ch.Kind != register.Release {
			if me.Start, err = r.NewID(); err != nil {
				return res, unavailable(key, err)
			}
		}
		over, settled, err := c.resolveConflict(r, in.Txn, me, false)
		if err == nil && !settled {
			pause, err = c.nextPause(pause), r.Sleep(pause)
		}
		if err != nil {
			return res, unavailable(key, err)
		}
		ch.Over = over
	}
}
