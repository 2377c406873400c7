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
	writes := false
	for i := range b.Accesses {
		a := &b.Accesses[i]
		if a.Key == "" || i > 0 && a.Key <= b.Accesses[i-1].Key {
			return false
		}
		if a.Change != nil {
			c := a.write("")
			if a.Change.Guard || !c.encodable() {
				return false
			}
			writes = true
		}
	}
	for i, id := range b.Sessions {
		if i > 0 && id <= b.Sessions[i-1] || slices.ContainsFunc(b.Accesses, func(a Access) bool { return a.Key == SessionKey(id) }) {
			return false
		}
	}
	return writes && b.Size() <= MaxBatchData && len(b.Accesses)+len(b.Sessions) <= MaxBatchKeys && len(b.Fences) <= MaxTags
}

// Size returns the bytes that count against MaxBatchData.
func (b *Batch) Size() (size int) {
	for i := range b.Accesses {
		a := &b.Accesses[i]
		if size += len(a.Key); a.Change != nil {
			c := a.write("")
			size += c.size()
		}
	}
	for _, id := range b.Sessions {
		size += len(id)
	}
	for _, f := range b.Fences {
		size += len(f.Key)
	}
	return size
}

// Check returns Done if the batch can run on the value of each accessed key, which cur returns. The caller checks
// the sessions and the fences.
//
// The outcome is Refused if a key has changed since it was read, and Held if a key has an intent or a
// holder that is not among the sessions.
func (b *Batch) Check(cur func(i int) *Value) Outcome {
	for i := range b.Accesses {
		a, v := &b.Accesses[i], cur(i)
		if v.Intent != nil || v.Holder() != "" && !slices.Contains(b.Sessions, v.Holder()) {
			return Held
		}
		if collected := !a.Live && !v.Live && v.Stamp() == 0; a.Read && a.Stamp != v.Stamp() && !collected {
			return Refused
		}
		if !a.Write.IsZero() && a.Write != v.Write() {
			return Refused
		}
	}
	return Done
}

// Apply is Check and ApplyInOrder for one batch.
func (b *Batch) Apply(cur []Value, w Past) ([]*Value, Outcome) {
	if outcome := b.Check(func(i int) *Value { return &cur[i] }); outcome != Done {
		return nil, outcome
	}
	places := make([]int, len(cur))
	for i := range places {
		places[i] = i
	}
	next, _ := ApplyInOrder([]*Batch{b}, [][]int{places}, cur, w)
	return next, Done
}

// ApplyInOrder runs batches on cur, one after another, and records their writes as w. Access i of batch j uses
// cur[places[j][i]]. Each batch must have passed Check, and none may read a key that an earlier one writes.
//
// next has the new value of each key, or nil for a key that stays as it is. At least one key gets a new value, which
// may be invisible to hosts. after has the Head of each accessed key after each batch.
//
// A write that n later ones replace gets the stamp that is n ticks before w, so that each has an index of its own.
// The caller must have reserved those stamps. Nobody can read such a value, so the lineage omits it.
func ApplyInOrder(batches []*Batch, places [][]int, cur []Value, w Past) (next []*Value, after [][]Value) {
	later, first := make([]uint64, len(cur)), -1
	for j, b := range batches {
		for i := range b.Accesses {
			if p := places[j][i]; b.Accesses[i].Change != nil {
				if later[p]++; first < 0 {
					first = p
				}
			}
		}
	}
	values, wrote := slices.Clone(cur), false
	next, after = make([]*Value, len(cur)), make([][]Value, len(batches))
	for j, b := range batches {
		after[j] = make([]Value, len(b.Accesses))
		for i := range b.Accesses {
			a, p := &b.Accesses[i], places[j][i]
			if a.Change != nil {
				later[p]--
				c, own := a.write(values[p].Holder()), w
				own.Write.Time -= later[p]
				if v, changed, _ := c.Apply(values[p], own); changed {
					values[p], next[p], wrote = v, &values[p], true
				}
			}
			after[j][i] = values[p].Head()
		}
	}
	if !wrote { // the batches delete only missing keys, but a vote is identified by a cell that it writes
		next[first] = &values[first]
	}
	for p, v := range next {
		if v == nil {
			continue
		}
		if v.Write() != w.Write {
			*v = v.hide(w)
		}
		if len(v.Lineage) != len(cur[p].Lineage)+1 {
			v.Lineage = cur[p].extend(w)
		}
		v.trim(w.Write.Time)
		*v = v.tagged(nil, &Cell{Value: cur[p]})
	}
	return next, after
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
