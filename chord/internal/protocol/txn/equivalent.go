package txn

import (
	"maps"
	"slices"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
)

// Equivalent returns a one-shot transaction that another node can run in place of Commit. It returns nil if there is
// none, or if Commit would change at most one register.
func (tx *Tx) Equivalent(r Registers) (ops []Op) {
	if tx.checkUsable(r) != nil || len(tx.writes) == 0 || len(tx.writes) == 1 && !tx.validates() ||
		len(tx.ranges) > 0 || len(tx.fences) > 1 || len(tx.reads)+len(tx.writes) > MaxOps {
		return nil
	}
	for _, key := range slices.Sorted(maps.Keys(tx.reads)) {
		switch v := tx.reads[key]; {
		case v.Holder() != "": // its session must stay live
			return nil
		case v.Live:
			ops = append(ops, Op{Verb: CheckIndex, Key: key, Index: v.Index()})
		default:
			ops = append(ops, Op{Verb: CheckNotExists, Key: key})
		}
	}
	var fence register.Fence
	if len(tx.fences) > 0 {
		fence = tx.fences[0]
	}
	for _, key := range slices.Sorted(maps.Keys(tx.writes)) {
		switch w := tx.writes[key]; {
		case w.Remove:
			ops = append(ops, Op{Verb: Delete, Key: key, Fence: fence})
		case w.Fresh:
			return nil
		default:
			ops = append(ops, Op{Verb: Set, Key: key, Data: w.Data, Flags: w.Flags, Expires: w.Expires, Fence: fence})
		}
	}
	return ops
}
