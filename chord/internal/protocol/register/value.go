package register

import (
	"bytes"
	"time"
)

// OpID identifies an operation by the node and the timestamp at which it began. Every stamp that the
// operation can be written with is above its ID. Its ballot may be lower; see Past.
type OpID = Ballot

// Past identifies one write in the lineage of a key.
type Past struct {
	// Write is the stamp of the change: the timestamp at which the proposer applied it. It is above the
	// operation's ID and above the stamp of the previous write, and it determines the modify index. It
	// differs from the ballot, which the previous round may have reserved.
	Write Ballot
	// Op is the operation that made the change.
	Op OpID
}

// Value is the content of a register: an entry or a tombstone.
type Value struct {
	// Live is false for a tombstone.
	Live bool
	// Data is the entry's bytes.
	Data []byte
	// Flags is the host's opaque number.
	Flags uint64
	// Create is the timestamp of the change that created the key.
	Create uint64
	// Holding is the key's lock state.
	Holding
	// Expires is the entry's lifetime, measured from its last change. 0 means that it never expires.
	Expires time.Duration
	// Hidden means that the last write is invisible to hosts, because it placed or resolved an intent.
	// Shown is then the timestamp of the last visible write, or 0 if there is none.
	Hidden bool
	Shown  uint64
	// Intent is a transaction's pending write to this key, or nil.
	Intent *Intent
	// Tags are the fences that the last write was made with, each for a different lock.
	Tags []Tag
	// Undo is set if there are Tags. It is the cell that the last write replaced, which was known to be
	// chosen, and it has no tags of its own. It becomes the current cell if the write turns out to be dead.
	Undo *Cell
	// WasTagged means that an earlier write had tags.
	WasTagged bool
	// Lineage lists this value's own write, followed by the writes that it was built on, in strictly
	// descending order of Write. It is empty only if the key was never written. An identity round leaves it
	// unchanged.
	Lineage []Past
}

// Write returns the stamp of the last change that modified the value, or zero if there was none.
func (v *Value) Write() Ballot {
	if len(v.Lineage) == 0 {
		return Ballot{}
	}
	return v.Lineage[0].Write
}

// Stamp returns the timestamp of the last change that was visible to hosts, including deletions. It returns
// 0 if no such change is known.
func (v *Value) Stamp() uint64 {
	switch {
	case v.Hidden:
		return v.Shown
	case len(v.Lineage) == 0 || v.Lineage[0].Op.IsZero(): // see round.emptyValue
		return 0
	}
	return v.Lineage[0].Write.Time
}

// Index returns the modify index, which is 0 for a key that does not exist.
func (v *Value) Index() uint64 {
	if !v.Live {
		return 0
	}
	return v.Stamp()
}

// Head returns the metadata that hosts see, without the data, the lineage or an intent.
func (v *Value) Head() Value {
	return Value{Live: v.Live, Flags: v.Flags, Create: v.Create, Holding: v.Holding, Expires: v.Expires, Hidden: true, Shown: v.Stamp()}
}

// IsTombstone reports whether the key is deleted and has no intent, so that the value may be forgotten.
func (v *Value) IsTombstone() bool { return !v.Live && v.Intent == nil }

// HolderSessions returns the session that holds the key now, and the one that its intent would make the holder.
// Either may be empty.
func (v *Value) HolderSessions() (now, then string) {
	if in := v.Intent; in != nil {
		then = in.New.Holder()
	}
	return v.Holder(), then
}

// Size returns the number of data bytes in the value, its intent and its Undo cell.
func (v *Value) Size() int {
	n := len(v.Data)
	if v.Intent != nil {
		n += len(v.Intent.New.Data)
	}
	if v.Undo != nil {
		n += v.Undo.Value.Size()
	}
	return n
}

// CloneData replaces the data of the value, its intent and its Undo cell with copies.
func (v *Value) CloneData() {
	v.Data = bytes.Clone(v.Data)
	if v.Intent != nil {
		in := *v.Intent
		in.New.Data = bytes.Clone(in.New.Data)
		v.Intent = &in
	}
	if v.Undo != nil {
		undo := *v.Undo
		undo.Value.CloneData()
		v.Undo = &undo
	}
}

// DropData removes the data and the tags from v, and replaces its intent with a copy that has no data. The
// result is suitable only for inspection.
func (v *Value) DropData() {
	v.Data, v.Tags, v.Undo = nil, nil, nil
	if v.Intent != nil && v.Intent.New.Data != nil {
		in := *v.Intent
		in.New.Data = nil
		v.Intent = &in
	}
}

// Cell is the ballot and the value that an acceptor has accepted for a key.
type Cell struct {
	// Accepted is the ballot of the last Accept, or zero if there was none.
	Accepted Ballot
	Value    Value
}

// IsZero reports whether nothing was ever accepted.
func (c *Cell) IsZero() bool { return c.Accepted.IsZero() }
