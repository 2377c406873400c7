package txn

import (
	"errors"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
)

// A writeSet lists the keys of a transaction's intents, so that any node can finish the transaction.
//
// A small set is stored in the status itself. A large set is split across part registers, and the status
// lists those instead. The status must stay small, because every reader of an intent reads it, and every
// nudge and heartbeat rewrites it.
//
// The parts are written after the status and before the first intent. Each part is deleted once all of its
// intents are resolved, and the status is deleted last. One node can therefore continue a cleanup that
// another began, and a missing part has no intents left to resolve.
type writeSet struct {
	id ID
	// statusKeys is the list in the status: either the written keys or the keys of the parts.
	statusKeys []string
	// parts holds the keys in each part, if they are known. The coordinator always knows them, because it
	// must find its intents even after other nodes have deleted the parts.
	parts [][]string
	// cleared is the number of parts that have been cleaned up, so that a retry can resume there. A set
	// without parts counts as one.
	cleared int
}

// maxPartKeys is the maximum number of keys in a status or a part, which are cleaned up as one batch.
const maxPartKeys = 512

// newWriteSet returns the write set for keys. It splits them into parts if they exceed maxBytes or
// maxPartKeys.
func newWriteSet(id ID, keys []string, maxBytes int) writeSet {
	l := writeSet{id: id, statusKeys: keys}
	first, size := 0, 0
	for i, key := range keys {
		if size += len(key); (size > maxBytes || i-first == maxPartKeys) && i > first {
			l.parts = append(l.parts, keys[first:i])
			first, size = i, len(key)
		}
	}
	if len(l.parts) == 0 {
		return l
	}
	l.parts, l.statusKeys = append(l.parts, keys[first:]), nil
	for i := range l.parts {
		l.statusKeys = append(l.statusKeys, id.PartKey(i))
	}
	return l
}

// writeSetOf returns the write set of a transaction for which only the status is known.
func writeSetOf(id ID, st *register.Status) writeSet { return writeSet{id: id, statusKeys: st.Keys} }

// hasParts reports whether the keys are stored in parts.
func (l *writeSet) hasParts() bool {
	if len(l.statusKeys) == 0 {
		return false
	}
	_, ok := register.ParseTxnPart(l.statusKeys[0])
	return ok
}

// write stores the parts. Intents may be placed only after all parts exist, so that every intent of a
// committed transaction can be found.
func (l *writeSet) write(r Registers) error {
	return r.Each(len(l.parts), func(i int) error {
		data := register.AppendStatus(nil, &register.Status{State: register.Pending, Keys: l.parts[i]})
		_, err := r.Change(l.statusKeys[i], register.Change{Kind: register.Put, Data: data, If: true})
		if errors.Is(err, ErrUnknown) {
			if v, readErr := r.Read(l.statusKeys[i]); readErr == nil && v.Live {
				return nil
			}
		}
		return err
	})
}

// keys returns the keys in a part, or nil if the part has been deleted.
func (l *writeSet) keys(r Registers, part int) ([]string, error) {
	if l.parts != nil {
		return l.parts[part], nil
	}
	v, err := r.Read(l.statusKeys[part])
	if err != nil {
		return nil, err
	}
	st, err := register.StatusOf(&v)
	return st.Keys, err
}

// clear applies or removes the intents of a decided transaction. It deletes the status last, and only when
// no intent can remain. An intent that a delayed call places afterward is an orphan, and always belongs to
// an aborted transaction.
//
// clear reports whether it made progress, even if it then failed. In that case an immediate retry is
// worthwhile.
func (l *writeSet) clear(r Registers, commit bool) (progressed bool, err error) {
	if !holds(ruleForgetLast) {
		if err := deleteStatus(r, l.id.Key()); err != nil {
			return false, err
		}
	}
	if !l.hasParts() {
		if err := resolveAll(r, l.statusKeys, register.Ended{Txn: l.id, Committed: commit}); err != nil {
			return false, err
		}
		progressed = l.cleared == 0
		l.cleared = 1
		return progressed, deleteStatus(r, l.id.Key())
	}
	for n := l.cleared; n < len(l.statusKeys); n++ {
		i := n
		if l.parts == nil { // start at the end, because the coordinator may be working from the front
			i = len(l.statusKeys) - 1 - n
		}
		keys, err := l.keys(r, i)
		if err == nil && keys == nil {
			l.cleared, progressed = n+1, true
			continue
		}
		if err == nil && !holds(rulePartLast) {
			err = deleteStatus(r, l.statusKeys[i])
		}
		if err == nil {
			err = resolveAll(r, keys, register.Ended{Txn: l.id, Committed: commit})
		}
		if err == nil {
			err = deleteStatus(r, l.statusKeys[i])
		}
		if err != nil {
			return progressed, err
		}
		l.cleared, progressed = n+1, true
	}
	if err := deleteStatus(r, l.id.Key()); err != nil {
		return progressed, err
	}
	return true, nil
}

// resolveAll applies or removes the intents at keys.
func resolveAll(r Registers, keys []string, over register.Ended) error {
	return r.Each(len(keys), func(i int) error {
		var err error
		for range maxResolves {
			if err = resolve(r, keys[i], over); err == nil {
				break
			}
		}
		return err
	})
}

// finish completes a transaction. It aborts the transaction if it is still pending, applies or removes its
// intents, and finally deletes its status. See clear for the results.
func (l *writeSet) finish(r Registers) (progressed bool, err error) {
	st, err := abort(r, l.id, ID{})
	if err != nil {
		return false, err
	}
	return l.clear(r, st.State == register.Committed)
}

// later runs do in the background. A large cleanup may exceed the time allowed for one background call, so
// later repeats do as long as it makes progress. If it fails, a Sweeper finishes the transaction.
func (l *writeSet) later(r Registers, do func(r Registers) (progressed bool, err error)) {
	r.Later(func(r Registers) {
		if progressed, err := do(r); err != nil && progressed {
			l.later(r, do)
		}
	})
}
