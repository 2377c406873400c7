package locks

import (
	"errors"
	"sync"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/integration/internal/crew"
	"github.com/chord-plugin/chord-plugin/internal/harness/judge"
)

// writeAllChecked writes all entries of the ledger concurrently, each with a check of the same lock.
func (c *client) writeAllChecked(h *hold) {
	var wg sync.WaitGroup
	for n := range c.cfg.Ledger {
		o := c.entry(h)
		o.Key = ledgerKey(h.lock, n)
		if at, ok := c.Any(c.rng); ok {
			wg.Go(func() { c.writeChecked(at, h, o) })
		}
	}
	wg.Wait()
}

// writeChecked writes a ledger entry in a transaction that first checks the lock's session. Half of these
// writes carry no fence. The history records the token for all of them, because the check alone must keep a
// write from succeeding after the next holder has raised its fence.
func (c *client) writeChecked(at crew.Target, h *hold, o judge.Operation) {
	o.Member, o.Token = at.Name, h.Token()
	write := backend.TxnOp{Verb: backend.VerbSet, Key: o.Key, Value: []byte(o.Value)}
	if o.Kind == judge.Delete {
		write.Verb = backend.VerbDelete
	}
	if c.capabilities.Has(backend.CanFence) && o.Value != "" && o.Value[len(o.Value)-1]%2 == 0 {
		write.Fence = backend.FenceOf(h)
	}
	ctx, cancel := crew.Call(c.cfg.Timeout)
	defer cancel()
	o.Call = c.Now()
	_, err := at.Backend.(backend.Transactional).Txn(ctx, []backend.TxnOp{{Verb: backend.VerbCheckSession, Key: h.Key(), Session: h.Session()}, write})
	o.Return, o.Outcome = c.Now(), judge.Nothing
	if err != nil {
		o.Err = err.Error()
	}
	var failed *backend.Error
	switch code := backend.CodeOf(err); {
	case err == nil:
		o.Outcome = judge.Done
		c.tally(func(n *counts) { n.checked++ })
	case code == backend.Fenced:
		o.Outcome = judge.Refused
	case code == backend.UnknownOutcome:
		o.Outcome = judge.Unknown
	case code == backend.TxnConflict, crew.Nothing(code):
	case errors.As(err, &failed) && len(failed.Ops) > 0 && failed.Ops[0].Op == 0:
		c.tally(func(n *counts) { n.checkFailed++ })
		if h.active() {
			c.WentWrong("CHECK FAILED: lock %d at %s, although %v still holds it: %v", h.lock, at.Name, h, err)
		}
	default:
		c.WentWrong("checked write of %q at %s: %v", o.Key, at.Name, err)
		o.Outcome = judge.Unknown
	}
	c.history.Add(o)
}
