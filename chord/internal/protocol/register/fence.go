package register

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/internal/base/ringkeys"
)

// Fence is the right to write that comes with a lock: the lock's key and the holder's fencing token. The
// zero value means no fence.
type Fence struct {
	Key   string
	Token uint64
}

// MaxTags is the maximum number of fences on a change. Each must be for a different lock.
const MaxTags = 8

// MaxFences is the maximum number of locks in a shard's fence table. It is twice the ring's limit
// (backend.MaxFences), because members that admit fences concurrently do not see each other's. Further
// locks that arrive in messages are ignored.
const MaxFences = 2048

// FencePrefix is the key prefix of fence registers, which record the progress of each fence. The data of
// such a register is a FenceEntry.
const FencePrefix = "\x00fence/"

// FenceKey returns the key of a lock's fence register.
func FenceKey(lock string) string { return FencePrefix + lock }

// unblocksOthers reports whether other operations may be waiting for operations on key. Such operations are
// exempt from MaxWaiting, so that their waiters cannot block them.
func unblocksOthers(key string) bool {
	return strings.HasPrefix(key, FencePrefix) || strings.HasPrefix(key, VotePrefix) || key == DropKey
}

// Attempt identifies one attempt to put a fence into force: the token, and a number among the attempts for
// that token. The fence's register assigns the numbers, so attempts are unique. The zero value means no
// attempt.
type Attempt struct {
	Token, Number uint64
}

// VacantAttempt is a bit of Attempt.Number. It marks a token that no holder has had, so that no write relies on it.
const VacantAttempt = 1 << 31

// Compare orders attempts. The seal of a later attempt replaces the seal of an earlier one.
func (a Attempt) Compare(b Attempt) int {
	return cmp.Or(cmp.Compare(a.Token, b.Token), cmp.Compare(a.Number, b.Number))
}

// Tag records that a write was made with a fence.
type Tag struct {
	Fence
	// Pass is the attempt that settled the write by choosing it again, or zero.
	Pass Attempt
}

// FenceEntry is the known state of a lock's fence. It only advances (see Merge), unless the fence is
// dropped.
type FenceEntry struct {
	// Key is the key of the lock.
	Key string
	// Try is the newest installed attempt. A member that knows of it rejects writes with older tokens,
	// except those that this attempt settles.
	Try Attempt
	// Sealed is the newest sealed attempt. After the seal, a write with an older token is dead unless a
	// member in By has accepted it or its Pass is this attempt.
	Sealed Attempt
	// By lists the members that had installed Sealed when that attempt searched for keys to settle.
	By []ring.Node
	// Drop is the latest drop of any fence that was known to the source of this entry.
	Drop FenceDrop
}

// Empty reports whether the entry has no attempt.
func (e *FenceEntry) Empty() bool { return e.Try == Attempt{} && e.Sealed == Attempt{} }

// newest returns the attempt in force, which is the later of Try and Sealed.
func (e *FenceEntry) newest() Attempt {
	if e.Try.Compare(e.Sealed) > 0 {
		return e.Try
	}
	return e.Sealed
}

// Merge copies the parts of o that are newer, and reports whether an attempt changed.
func (e *FenceEntry) Merge(o *FenceEntry) (changed bool) {
	e.Key = o.Key
	if e.Drop.Step < o.Drop.Step {
		e.Drop = o.Drop
	}
	if e.Try.Compare(o.Try) < 0 {
		e.Try, changed = o.Try, true
	}
	if e.Sealed.Compare(o.Sealed) < 0 {
		e.Sealed, e.By, changed = o.Sealed, slices.Clone(o.By), true
	}
	return changed
}

// InForce returns the newest token.
func (e *FenceEntry) InForce() uint64 { return e.newest().Token }

// Fences is a fence table, keyed by lock. Once any fence has been dropped, it also has an entry for
// DropKey.
type Fences map[string]FenceEntry

// Learn merges an entry into the table and reports whether it contained anything new. An entry that carries
// a later drop also updates all other entries, and may remove some.
func (f Fences) Learn(e *FenceEntry) bool {
	changed := f.advance(e.Drop)
	drop := f.Drop()
	have, ok := f[e.Key]
	if drop.obsoletes(e.Drop) || !ok && f.Locks() >= MaxFences {
		return changed
	}
	if left := drop.Apply(*e); have.Merge(&left) {
		f[e.Key], changed = have, true
	}
	return changed
}

// Entries returns all entries, sorted by lock.
func (f Fences) Entries() []FenceEntry {
	entries := make([]FenceEntry, 0, len(f))
	for _, lock := range slices.Sorted(maps.Keys(f)) {
		entries = append(entries, f[lock])
	}
	return entries
}

// tagState classifies a tag against a fence table.
type tagState uint8

const (
	// tagCurrent means that no newer fence is known.
	tagCurrent tagState = 1 + iota
	// tagUndecided means that a newer fence is being put into force or dropped.
	tagUndecided
	// tagDead means that the write never took effect and never will.
	tagDead
	// tagKept means that the write, or one that supersedes it, was chosen before the fence came into force.
	tagKept
)

// classify returns the state of a tag on a write that reporter has accepted.
func (f Fences) classify(t *Tag, reporter ring.Node) tagState {
	e, ok := f[t.Key]
	switch {
	case !ok || t.Token >= e.newest().Token:
		return tagCurrent
	case t.Token >= e.Sealed.Token, e.dropping():
		return tagUndecided
	case t.Pass == e.Sealed, slices.Contains(e.By, reporter):
		return tagKept
	case !holds(ruleDead), !holds(ruleFirstOnly):
		return tagKept
	}
	return tagDead
}

// outdated returns the first of fences that a newer fence has superseded, and the token of that newer fence. A fence without
// an entry counts too if its token is older than the last drop, because its sender may have missed that drop.
func (f Fences) outdated(fences []Fence) (old Fence, inForce uint64, ok bool) {
	for _, fence := range fences {
		e, known := f[fence.Key]
		mayBeDropped := !known && fence.Token > ringkeys.FirstIdleToken && fence.Token <= f.Drop().Floor
		if mayBeDropped || fence.Token < e.newest().Token {
			return fence, e.InForce(), true
		}
	}
	return Fence{}, 0, false
}

// refuses reports whether an Accept of v from the given proposer must be rejected. If so, it returns the
// outdated tag and the entry that outdates it.
func (f Fences) refuses(v *Value, from ring.Node) (t Tag, e FenceEntry, refused bool) {
	for _, t := range v.Tags {
		e, known := f[t.Key]
		if !holds(ruleFirstOnly) && v.Write().Node != from {
			continue
		}
		if now := e.newest(); known && t.Token < now.Token && t.Pass != now {
			return t, e, true
		}
	}
	return Tag{}, FenceEntry{}, false
}

// outdating returns the entries that outdate the tags of v.
func (f Fences) outdating(v *Value) (entries []FenceEntry) {
	for _, t := range v.Tags {
		if e, known := f[t.Key]; known && t.Token < e.newest().Token {
			entries = append(entries, e)
		}
	}
	return entries
}

// Clean removes the tags that are known to no longer matter from a value that holder has accepted, for
// example before the value is copied to another member.
func (f Fences) Clean(holder ring.Node, v *Value) {
	v.untag(func(t *Tag) bool { return f.classify(t, holder) == tagKept })
}

// mayBeDead reports whether a value that holder has accepted is dead or undecided.
func (f Fences) mayBeDead(holder ring.Node, v *Value) bool {
	return slices.ContainsFunc(v.Tags, func(t Tag) bool {
		state := f.classify(&t, holder)
		return state == tagDead || state == tagUndecided
	})
}

// Vouched returns the cell that holder can vouch for by itself: c, or the cell that c replaced if c is a
// dead write. A member that missed the sealing of a fence considers every write of the previous lock holder
// dead until an owner that took part sends it the cell; see Adopt.
func (f Fences) Vouched(holder ring.Node, c *Cell) *Cell {
	if f.Dead(holder, &c.Value) && holds(ruleCertain) {
		return c.Value.Undo
	}
	return c
}

// Missed reports whether member missed the sealing of any fence. A member that has missed none considers no
// write dead.
func (f Fences) Missed(member ring.Node) bool {
	for _, e := range f {
		if e.Sealed.Token > 0 && !slices.Contains(e.By, member) {
			return true
		}
	}
	return false
}

// Dead reports whether holder considers v, which it has accepted, to be a dead write.
func (f Fences) Dead(holder ring.Node, v *Value) bool {
	return slices.ContainsFunc(v.Tags, func(t Tag) bool { return f.classify(&t, holder) == tagDead })
}

// untag removes the selected tags from v.
func (v *Value) untag(which func(t *Tag) bool) {
	var kept []Tag
	for i := range v.Tags {
		if which(&v.Tags[i]) {
			v.WasTagged = true
		} else {
			kept = append(kept, v.Tags[i])
		}
	}
	if v.Tags = kept; len(kept) == 0 {
		v.Undo = nil
	}
}

// settled returns v, which must be known to be chosen, without the tags and the Undo cell. They are needed
// only until the value is chosen.
func (v Value) settled() Value {
	v.untag(func(*Tag) bool { return true })
	return v
}

// forCaller returns v without the tags and the Undo cell, which mean nothing to callers.
func (v Value) forCaller() Value {
	v.Tags, v.Undo = nil, nil
	return v
}

// tagged returns v as written with fences over base, which must be known to be chosen.
func (v Value) tagged(fences []Fence, base *Cell) Value {
	v.Tags, v.Undo = nil, nil
	v.WasTagged = base.Value.WasTagged || len(base.Value.Tags) > 0
	if len(fences) == 0 {
		return v
	}
	for _, f := range fences {
		v.Tags = append(v.Tags, Tag{Fence: f})
	}
	v.Undo = &Cell{Accepted: base.Accepted, Value: base.Value.settled()}
	return v
}

// taggedSize returns the size that v has once it is tagged over base. Their earlier Undo cells are discarded.
func taggedSize(v, base Value) int {
	v.Undo, base.Undo = nil, nil
	return v.Size() + base.Size()
}

// Concerns reports whether a node that puts a fence of lock into force must verify that all owners hold the
// same cell. That is the case if the value was written with a fence of that lock, or may have replaced such
// a value.
func (v *Value) Concerns(lock string) bool {
	return v.WasTagged && holds(ruleWasTagged) || slices.ContainsFunc(v.Tags, func(t Tag) bool { return t.Key == lock })
}
