package register

import (
	"encoding/binary"
	"fmt"
)

// State is the state of a transaction.
type State uint8

// The transaction states. They are stored on disk, so their values never change meaning.
const (
	// Absent means that there is no status. If an intent of the transaction was seen, the transaction has
	// finished, and everything that it committed has been applied.
	Absent State = iota
	// Pending means that the transaction may still commit.
	Pending
	// Committed means that the transaction's intents are the current values.
	Committed
	// Aborted means that the transaction's intents must be removed.
	Aborted
)

func (s State) String() string {
	switch s {
	case Absent:
		return "absent"
	case Pending:
		return "pending"
	case Committed:
		return "committed"
	case Aborted:
		return "aborted"
	}
	return fmt.Sprintf("state %d", uint8(s))
}

// Status is the content of a transaction's status register.
type Status struct {
	State State
	// Validates means that the transaction has read keys that it does not write. A reader that returns the
	// old value under one of its intents must nudge it.
	Validates bool
	// Nudges counts those readers.
	Nudges uint64
	// By is the transaction that aborted this one, if any. This transaction should wait for By before it
	// retries, or the two would conflict again.
	By TxnID
	// Keys lists the keys of the intents, so that any node can finish the transaction. If there are many,
	// it lists the part registers instead, each of which holds some of the keys in a status of its own; see
	// TxnID.PartKey.
	Keys []string
	// Beats counts the coordinator's heartbeats. It is stored in the flags of the register's value, and is
	// not part of the encoding.
	Beats uint64
}

// AppendStatus appends the encoding of s, which is the data of a status register, to dst. It consists of
// the state, validates (0 or 1), the nudges, by, the number of keys, and each key (length, bytes). Numbers
// are encoded as in a cell.
func AppendStatus(dst []byte, s *Status) []byte {
	dst = append(dst, byte(s.State))
	dst = appendBool(dst, s.Validates)
	dst = binary.AppendUvarint(dst, s.Nudges)
	dst = appendTxn(dst, s.By)
	dst = binary.AppendUvarint(dst, uint64(len(s.Keys)))
	for _, key := range s.Keys {
		dst = appendString(dst, key)
	}
	return dst
}

// StatusOf returns the status that a register holds.
func StatusOf(v *Value) (Status, error) {
	var s Status
	if !v.Live {
		return s, nil
	}
	d := decoder{b: v.Data}
	s.Beats = v.Flags
	s.State = State(d.byte())
	if d.err == nil && (s.State < Pending || s.State > Aborted) {
		d.fail(fmt.Errorf("unknown %v; a newer build wrote this", s.State))
	}
	s.Validates = d.bool()
	s.Nudges = d.uvarint()
	s.By = d.txn()
	n := d.uvarint()
	if n > uint64(len(d.b)) {
		d.fail(errShort)
		n = 0
	}
	s.Keys = make([]string, n)
	for i := range s.Keys {
		s.Keys[i] = string(d.bytes(d.uvarint()))
	}
	if d.err == nil && len(d.b) > 0 {
		d.fail(fmt.Errorf("%d trailing bytes", len(d.b)))
	}
	if d.err != nil {
		return Status{}, fmt.Errorf("register: status of %d bytes: %w", len(v.Data), d.err)
	}
	return s, nil
}

// repeatable reports in ok whether an indeterminate change can safely be applied to v again. That holds for
// changes to a status: a status only moves from pending to one final state, so it shows whether a commit
// took effect, and an extra nudge or heartbeat is harmless. final reports that the status has reached its
// final state and will not change again.
func (c *Change) repeatable(v *Value) (final, ok bool) {
	switch c.Kind {
	case Nudge, Commit, Abort, Beat:
	default:
		return false, false
	}
	s, err := StatusOf(v)
	return s.State != Pending, err == nil && s.State != Absent
}

// nextStatus applies Nudge, Commit, Abort or Beat to the status in v. It returns the encoded result and
// whether it changed. Data that is not a valid status is left unchanged.
func (c *Change) nextStatus(v *Value) (next []byte, changed bool) {
	s, err := StatusOf(v)
	if err != nil || s.State != Pending {
		return nil, false
	}
	switch c.Kind {
	case Nudge:
		if !s.Validates {
			return nil, false
		}
		s.Nudges++
	case Commit:
		if s.Nudges != c.Index {
			return nil, false
		}
		s.State = Committed
	case Abort:
		s.State, s.By = Aborted, c.Txn
	}
	return AppendStatus(nil, &s), true
}
