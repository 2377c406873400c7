package session

import (
	"fmt"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/txn"
)

// Expire expires a register that is due, unless it has changed since it was observed. It deletes a key. It
// ends a live session and sweeps its keys. It deletes the register of an ended session, after sweeping its
// keys even if another node has done so. After an error, the register becomes due again.
func Expire(c *txn.Coordinator, r txn.Registers, d Due, named Named) error {
	onlyIf := holds(ruleOnlyIf)
	id, ok := register.ParseSessionKey(d.Key)
	if !ok {
		if _, err := c.Change(r, d.Key, register.Change{Kind: register.Delete, If: onlyIf, Index: d.Index}); err != nil {
			return fmt.Errorf("expire key %q: %w", d.Key, err)
		}
		return nil
	}
	res, err := r.Change(d.Key, register.Change{Kind: register.End, If: onlyIf, Index: d.Index})
	if err != nil {
		return fmt.Errorf("expire session %q: %w", id, err)
	}
	s, err := register.SessionOf(&res.Value)
	if err != nil || res.Outcome != register.Done || s.State != register.SessionEnded {
		return err // another owner or the holder was faster, or a newer build wrote the session
	}
	if res.Index == d.Index && !holds(ruleSweepFirst) {
		return deleteEnded(r, id, d)
	}
	if err := Sweep(c, r, id, named); err != nil || res.Index != d.Index {
		return err
	}
	return deleteEnded(r, id, d)
}

// deleteEnded deletes the register of a session whose lock delay has passed.
func deleteEnded(r txn.Registers, id string, d Due) error {
	if _, err := r.Change(d.Key, register.Change{Kind: register.Delete, If: true, Index: d.Index}); err != nil {
		return fmt.Errorf("delete ended session %q: %w", id, err)
	}
	return nil
}
