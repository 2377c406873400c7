package admission

import (
	"slices"

	"github.com/chord-plugin/chord-plugin/backend"
)

// ChangesLock reports whether a transaction acquires or releases a lock. It must not queue behind reads and writes of
// data, because a failover depends on it.
func ChangesLock(ops []backend.TxnOp) bool {
	return slices.ContainsFunc(ops, func(op backend.TxnOp) bool { return op.Verb == backend.VerbLock || op.Verb == backend.VerbUnlock })
}
