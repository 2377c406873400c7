package txn

import (
	"github.com/google/btree"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
)

// writtenDegree is the degree of the B-tree of written keys.
const writtenDegree = 32

// noteWritten adds a key to those that are written.
func (tx *Tx) noteWritten(key string) {
	if tx.written == nil {
		tx.written = btree.NewOrderedG[string](writtenDegree)
	}
	tx.written.ReplaceOrInsert(key)
}

// writtenIn returns the written keys in a range, in order.
func (tx *Tx) writtenIn(q *Range) (found []string) {
	if tx.written == nil {
		return nil
	}
	start := max(q.Prefix, q.After)
	tx.written.AscendGreaterOrEqual(start, func(key string) bool {
		inside := q.contains(key)
		if inside {
			found = append(found, key)
		}
		return inside || key == start
	})
	return found
}

// checkWriteLimits returns the size of all writes after adding w, which replaces old if again is set. It
// returns an error if that exceeds a limit.
func (tx *Tx) checkWriteLimits(r Registers, key string, w, old *register.Change, again bool) (bytes, size int, err error) {
	bytes = tx.bytes + len(w.Data) - len(old.Data)
	size = tx.size + writeCost(key, w)
	if again {
		size -= writeCost(key, old)
	}
	switch {
	case tx.oneShot:
		if !again && len(tx.writes) == MaxOps+MaxTree {
			err = tooLarge(key, "a transaction may write at most %d keys", MaxOps+MaxTree)
		}
	case size > MaxSize:
		err = tooLarge(key, "the transaction is too large: the keys and values that it writes total %d bytes (each key counts as at least %d), but the limit is %d; split it", size, MinWriteSize, MaxSize)
	}
	return bytes, size, err
}

// writeCost returns the size that a write counts for against MaxSize.
func writeCost(key string, w *register.Change) int { return max(len(key)+len(w.Data), MinWriteSize) }
