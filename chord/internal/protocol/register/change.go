package register

import (
	"bytes"
	"fmt"
	"time"
)

// Kind selects what a Change does. Kinds are sent over the wire, so their values never change meaning.
type Kind uint8

// The kinds of change.
const (
	// Identity changes nothing. It is a read that goes through a ballot round.
	Identity Kind = 1 + iota
	// Put stores Data and Flags.
	Put
	// Delete leaves a tombstone.
	Delete
	// Pop leaves a tombstone and returns the previous value.
	Pop
	// Place stores an intent of Txn next to the value. It returns the value that applying the intent would
	// produce, without its data. It does nothing if the intent is already there.
	Place
	// Resolve applies the intent of Over.Txn if Over.Committed is set, and otherwise removes it. It does
	// nothing if the key has no intent of that transaction.
	Resolve
	// Nudge increments the nudge count of a pending status that has Validates set, and returns the status.
	Nudge
	// Commit changes a pending status to Committed if its nudge count equals Index, and returns the
	// resulting status.
	Commit
	// Abort changes a pending status to Aborted, records Txn as the cause, and returns the resulting
	// status.
	Abort
	// Release releases or deletes a key held by Holding.Session, which must have ended. It does nothing if
	// that session does not hold the key.
	Release
	// Renew increments the renewal count of a live session, and returns the resulting session.
	Renew
	// End ends a live session, and returns the resulting session.
	End
	// Beat increments the coordinator's heartbeat count in a pending status, and returns the resulting
	// status.
	Beat
)

var kindNames = [...]string{Identity: "identity", Put: "put", Delete: "delete", Pop: "pop", Place: "place", Resolve: "resolve", Nudge: "nudge", Commit: "commit", Abort: "abort", Release: "release", Renew: "renew", End: "end", Beat: "beat"}

func (k Kind) String() string {
	if k >= Identity && int(k) < len(kindNames) {
		return kindNames[k]
	}
	return fmt.Sprintf("kind %d", uint8(k))
}

// Change is a function from a register's value to its next value (CASPaxos, section 2.2). It is represented
// as data so that another node can apply it.
type Change struct {
	Kind Kind
	// Data and Flags are the contents that Put stores.
	Data  []byte
	Flags uint64
	// If makes the change conditional on the modify index being Index. An Index of 0 requires that the key
	// does not exist.
	If    bool
	Index uint64
	// Expires is the lifetime that Put and Place store.
	Expires time.Duration
	// Take makes Put and Place store Holding. Otherwise the key keeps its current one.
	Take    bool
	Holding Holding
	// Tell makes Put return the new value, without its data.
	Tell bool
	// MayKeepIndex makes Put and Place invisible to hosts if the key already has their content. A quorum still stores
	// the change, so it overrides an earlier one that is left at a minority, as any write does.
	MayKeepIndex bool
	// Txn is the transaction whose intent Place stores.
	Txn TxnID
	// Remove makes the intent of a Place a deletion, and Guard makes it an intent that changes nothing.
	// Fresh makes Put and Place treat the key as newly created.
	Remove, Guard, Fresh bool
	// Over is a finished transaction. If its intent blocks a Put, Delete, Pop, Place or Release, the same
	// change resolves that intent first.
	Over Ended
	// Alive is a session that is known to have been live after the change began. A held key can be changed
	// only if Alive names its holder, because the change can then be ordered just before the holder's end.
	// Other callers must release the key first. Otherwise their write could be lost when the key is deleted
	// with its holder, or could erase the record of the lock delay.
	Alive string
	// First states that only the caller can know the key: this is the first change to a key with a new
	// name, and it is submitted only once. Such a change needs no Prepare. First is not sent to other
	// nodes.
	First bool
	// Fences are the fencing tokens that the change was made with: at most MaxTags, each for a different
	// lock.
	Fences []Fence
}

// writes reports whether the change can modify a value, in which case sending it can make it indeterminate.
func (c *Change) writes() bool { return c.Kind != Identity }

// size returns the number of bytes that the change counts for in a queue.
func (c *Change) size() int {
	n := 64 + len(c.Data) + len(c.Holding.Session) + len(c.Alive)
	for _, f := range c.Fences {
		n += len(f.Key)
	}
	return n
}

// Apply returns the value after the change, recorded in the lineage as w, and the result for the caller. If
// nothing changes, it returns cur. A value with an intent rejects modifications with Held, and the result
// names the intent.
func (c *Change) Apply(cur Value, w Past) (next Value, changed bool, res Result) {
	switch c.Kind {
	case Identity:
		return cur, false, Result{Outcome: Done, Index: cur.Index(), Value: cur}
	case Resolve:
		if next, changed = cur.resolve(c.Over); changed {
			next = next.hide(w)
		}
		return next, changed, Result{Outcome: Done, Index: next.Index()}
	case Nudge, Commit, Abort, Beat:
		return c.applyStatus(cur, w)
	case Renew, End:
		return c.applySession(cur, w)
	case Put, Delete, Pop, Place, Release:
	default:
		panic(fmt.Sprintf("register: apply of %v", c.Kind))
	}
	base, resolved := cur.resolve(c.Over)
	switch in := base.Intent; {
	case in != nil && c.Kind == Place && in.Txn == c.Txn:
		return cur, false, base.placeResult()
	case in != nil:
		return cur, false, Result{Outcome: Held, Index: base.Index(), Value: Value{Intent: &Intent{Txn: in.Txn, Stamp: in.Stamp}}}
	case c.Kind == Release:
		return c.release(cur, base, resolved, w)
	case base.Holder() != "" && base.Holder() != c.Alive:
		return cur, false, Result{Outcome: Held, Index: base.Index(), Value: Value{Holding: base.Holding}}
	case c.If && c.Index != base.Index():
		return cur, false, Result{Outcome: Refused, Index: base.Index()}
	}
	if c.Kind == Place {
		return c.place(cur, base, w)
	}
	res = Result{Outcome: Done, Index: base.Index()}
	if c.Kind == Pop {
		res.Value = base
	}
	if c.Kind != Put && !base.Live {
		if resolved {
			return base.hide(w), true, res
		}
		return cur, false, res
	}
	content := Content{}
	if c.Kind == Put {
		content = c.content(&base)
	}
	if c.keepsIndex(&base, &content) {
		next = base.hide(w)
	} else {
		next = base.put(content, c.Fresh, w.Write.Time, cur.extend(w))
		res.Index = w.Write.Time
	}
	if c.Kind == Put && c.Tell {
		res.Value = next.Head()
	}
	return next, true, res
}

// keepsIndex reports whether storing next over v stays invisible to hosts. A key that expires needs a new index, because
// its lifetime starts again only then.
func (c *Change) keepsIndex(v *Value, next *Content) bool {
	if !c.MayKeepIndex || c.Fresh || !v.Live || !next.Live || v.Expires != 0 || next.Expires != 0 {
		return false
	}
	return v.Flags == next.Flags && v.Holding == next.Holding && bytes.Equal(v.Data, next.Data)
}

// content returns the content that a Put or a Place stores over v.
func (c *Change) content(v *Value) Content {
	content := Content{Live: true, Data: c.Data, Flags: c.Flags, Holding: c.Holding, Expires: c.Expires}
	if !c.Take {
		content.Holding = v.formerHolder()
		if v.Live && !c.Fresh {
			content.Holding = v.Holding
		}
	}
	return content
}

// formerHolder returns the part of the holding that survives when the key is deleted or recreated: the name
// of a holder whose session has ended.
func (v *Value) formerHolder() Holding {
	if !v.Over {
		return Holding{}
	}
	return Holding{Session: v.Session, Over: true}
}

// release applies Release to base, which is cur with Over resolved.
func (c *Change) release(cur, base Value, resolved bool, w Past) (next Value, changed bool, res Result) {
	switch {
	case base.Session == "" || base.Session != c.Holding.Session || base.Over:
		if next = cur; resolved {
			next, changed = base.hide(w), true
		}
		return next, changed, Result{Outcome: Done, Index: next.Index()}
	case base.Delete:
		next = Value{}
	default:
		next = base
	}
	next.Holding = Holding{Session: base.Session, Holders: base.Holders, Over: true}
	if base.Delete {
		next.Holders = 0
	}
	next.Hidden, next.Shown, next.Lineage = false, 0, cur.extend(w)
	return next, true, Result{Outcome: Done, Index: next.Index()}
}

// Preview returns the value that hosts would see, apart from its timestamps, if c were placed on v and
// committed.
func (c *Change) Preview(v *Value) Value {
	if c.Remove {
		return Value{}
	}
	n := c.content(v)
	return Value{Live: true, Data: n.Data, Flags: n.Flags, Holding: n.Holding, Expires: n.Expires}
}

// place adds an intent to base, which is cur with Over resolved.
func (c *Change) place(cur, base Value, w Past) (next Value, changed bool, res Result) {
	if len(base.Data)+len(c.Data) > MaxCellData {
		return cur, false, Result{Outcome: Oversized, Index: base.Index()}
	}
	in := &Intent{Txn: c.Txn, Guard: c.Guard, Fresh: c.Fresh, Stamp: w.Write.Time}
	if !c.Guard && !c.Remove {
		in.New = c.content(&base)
	}
	if c.keepsIndex(&base, &in.New) {
		in.Guard, in.New = true, Content{}
	}
	next = base.hide(w)
	next.Intent = in
	return next, true, next.placeResult()
}

// placeResult returns the result of a Place whose intent is in v.
func (v Value) placeResult() Result {
	applied := v.Applied()
	return Result{Outcome: Done, Index: applied.Index(), Value: applied.Head()}
}

func (c *Change) applySession(cur Value, w Past) (next Value, changed bool, res Result) {
	next = cur
	switch s, ok := c.nextSession(&cur); {
	case c.If && c.Index != cur.Index():
		return cur, false, Result{Outcome: Refused, Index: cur.Index(), Value: cur}
	case ok:
		content := Content{Live: true, Data: AppendSession(nil, &s), Expires: s.Lifetime()}
		next = cur.put(content, false, w.Write.Time, cur.extend(w))
		changed = true
	}
	return next, changed, Result{Outcome: Done, Index: next.Index(), Value: next}
}

func (c *Change) applyStatus(cur Value, w Past) (next Value, changed bool, res Result) {
	next = cur
	if data, ok := c.nextStatus(&cur); ok {
		beats := cur.Flags
		if c.Kind == Beat {
			beats++
		}
		next = cur.put(Content{Live: true, Data: data, Flags: beats}, false, w.Write.Time, cur.extend(w))
		changed = true
	}
	return next, changed, Result{Outcome: Done, Index: next.Index(), Value: next}
}

// Outcome describes how an operation ended. The zero value is invalid.
type Outcome uint8

// The outcomes. They are sent over the wire, so their values never change meaning.
const (
	// Done means that the operation took effect exactly once.
	Done Outcome = 1 + iota
	// Refused means that the operation's condition did not hold. It had no effect and never will.
	Refused
	// NoQuorum means that too few owners answered in time. The operation had no effect and never will.
	NoQuorum
	// Unknown means that the operation may have taken effect, or may still do so.
	Unknown
	// Overloaded means that a queue was full or, if Result.Owners is set, that the disks of too many owners were.
	// The operation had no effect and never will.
	Overloaded
	// Drifted means that the owners rejected this node's clock. The operation had no effect and never will.
	Drifted
	// Held means that the key has a transaction's intent, or a holder that the caller must first check for
	// liveness. The operation had no effect and never will.
	Held
	// Oversized means that the value and the intent together are too large or, for a fenced write, the new
	// value and the one that it replaces. The operation had no effect and never will.
	Oversized
	// Fenced means that the change carries an outdated fencing token. It had no effect and never will.
	Fenced
	// Invalid means that a field of the change is outside the range that can be stored and sent. The change
	// had no effect and never will. Only the originating node returns Invalid, so it is never sent over the
	// wire.
	Invalid
)

func (o Outcome) String() string {
	switch o {
	case Done:
		return "done"
	case Refused:
		return "refused"
	case NoQuorum:
		return "no quorum"
	case Unknown:
		return "unknown"
	case Overloaded:
		return "overloaded"
	case Drifted:
		return "drifted"
	case Held:
		return "held"
	case Oversized:
		return "oversized"
	case Fenced:
		return "fenced"
	case Invalid:
		return "invalid"
	}
	return fmt.Sprintf("outcome %d", uint8(o))
}

// Result is the result of an operation.
type Result struct {
	// Token is the caller's identifier for the operation.
	Token uint64
	// Outcome describes how the operation ended.
	Outcome Outcome
	// Index is the modify index after the operation. For Refused, it is the index that was found.
	Index uint64
	// Value is the value that a read found or a Pop removed. Other kinds document what they return. For
	// Held, it contains the blocking intent without its new content, or the holder if there is no intent.
	Value Value
	// Answered is the number of owners that answered in the last attempt, out of Owners.
	Answered, Owners int
	// Cell is the cell that Fetch found. It is never sent to another node.
	Cell *Cell
}
