package register

import "slices"

// The limits of a batch. A larger transaction commits through intents.
const (
	// MaxBatchKeys limits the keys and sessions of a batch.
	MaxBatchKeys = 128
	// MaxBatchData limits the total size of its keys and values, in bytes.
	MaxBatchData = 1 << 20
)

// Batch is a small transaction in the form in which members vote on it. It takes effect only if all of its
// conditions hold at one instant.
type Batch struct {
	// Accesses are sorted by key, without duplicates or empty keys. At least one of them has a Change.
	Accesses []Access
	// Sessions lists the sessions that must be live, sorted and without duplicates. It must include the
	// holder of each accessed key. A renewal of these sessions does not conflict with the batch.
	Sessions []string
	// Fences must all be current.
	Fences []Fence
}

// Access is a batch's use of one key.
type Access struct {
	Key string
	// Read requires that the key is unchanged since a read that returned this Stamp and Live.
	Read  bool
	Stamp uint64
	Live  bool
	// Write, unless it is zero, also requires that the value is the result of this very write. The stamp
	// alone does not identify a value that may never be chosen.
	Write Ballot
	// Change is the write in the form that Place takes, or nil if the key is only read. Its Kind, its
	// condition and its fences are ignored.
	Change *Change
	// Cell is an owner's cell of the key; see Shard.Fetch. A coordinator needs it if it does not own the key.
	Cell *Cell
}

// Valid reports whether the batch is well formed and within the limits.
func (b *Batch) Valid() bool {
	size, writes := 0, false
	for i := range b.Accesses {
		a := &b.Accesses[i]
		size += len(a.Key)
		if a.Key == "" || i > 0 && a.Key <= b.Accesses[i-1].Key {
			return false
		}
		if a.Change != nil {
			c := a.write("")
			if a.Change.Guard || !c.encodable() {
				return false
			}
			size, writes = size+c.size(), true
		}
	}
	for i, id := range b.Sessions {
		size += len(id)
		if i > 0 && id <= b.Sessions[i-1] || slices.ContainsFunc(b.Accesses, func(a Access) bool { return a.Key == SessionKey(id) }) {
			return false
		}
	}
	for _, f := range b.Fences {
		size += len(f.Key)
	}
	return writes && size <= MaxBatchData && len(b.Accesses)+len(b.Sessions) <= MaxBatchKeys && len(b.Fences) <= MaxTags
}

// Apply runs the batch on cur, which holds the value of each accessed key, and records the writes as w. It
// returns the new value of each key, or nil for a key that stays as it is. At least one key gets a new
// value, which may be invisible to hosts. The caller checks the sessions and the fences.
//
// The outcome is Refused if a key has changed since it was read, and Held if a key has an intent or a
// holder that is not among the sessions.
func (b *Batch) Apply(cur []Value, w Past) ([]*Value, Outcome) {
	for i := range b.Accesses {
		a, v := &b.Accesses[i], &cur[i]
		if v.Intent != nil || v.Holder() != "" && !slices.Contains(b.Sessions, v.Holder()) {
			return nil, Held
		}
		if collected := !a.Live && !v.Live && v.Stamp() == 0; a.Read && a.Stamp != v.Stamp() && !collected {
			return nil, Refused
		}
		if !a.Write.IsZero() && a.Write != v.Write() {
			return nil, Refused
		}
	}
	next, values := make([]*Value, len(cur)), make([]Value, len(cur))
	store := func(i int, v Value) {
		v.trim(w.Write.Time)
		values[i] = v.tagged(nil, &Cell{Value: cur[i]})
		next[i] = &values[i]
	}
	wrote := false
	for i := range b.Accesses {
		if a := &b.Accesses[i]; a.Change != nil {
			c := a.write(cur[i].Holder())
			if v, changed, _ := c.Apply(cur[i], w); changed {
				store(i, v)
				wrote = true
			}
		}
	}
	if !wrote { // the batch deletes only missing keys, but a vote is identified by a cell that it writes
		i := slices.IndexFunc(b.Accesses, func(a Access) bool { return a.Change != nil })
		store(i, cur[i].hide(w))
	}
	return next, Done
}

// write returns the access as an unconditional Put or Delete of a key with the given live holder.
func (a *Access) write(holder string) Change {
	c := a.Change
	if c.Remove {
		return Change{Kind: Delete, Alive: holder}
	}
	return Change{
		Kind: Put, Data: c.Data, Flags: c.Flags, Expires: c.Expires, Take: c.Take, Holding: c.Holding,
		Fresh: c.Fresh, MayKeepIndex: c.MayKeepIndex, Alive: holder,
	}
}
