package register

import (
	"crypto/sha256"
	"maps"
)

// DropKey is the key of the register that holds the ring's latest FenceDrop, encoded as a FenceEntry
// without attempts. A fence table keeps such an entry under the same key.
const DropKey = "\x00drops"

// FenceDrop is the state of the latest drop of a fence. Fences are dropped one at a time, and nothing else
// about earlier drops is stored. Package fence describes the procedure and why it is safe. The zero value
// means that the ring has never dropped a fence.
type FenceDrop struct {
	// Step grows by one when a drop begins, which makes it odd, and by one when the drop ends.
	Step uint64
	// Lock and Token select what is dropped: the lock's attempts with tokens up to Token.
	Lock  LockHash
	Token uint64
	// Floor is a timestamp above every round that may have declared a write dead because of a fence that
	// has since been dropped. Owners reject all ballots up to it.
	Floor uint64
}

// LockHash is the hash of a lock's key. It is used in place of the key, which may be long.
type LockHash [16]byte

func hashLock(lock string) LockHash {
	sum := sha256.Sum256([]byte(lock))
	return LockHash(sum[:len(LockHash{})])
}

// Begin returns the state in which the next drop has begun.
func (d FenceDrop) Begin(lock string, token uint64) FenceDrop {
	return FenceDrop{Step: d.Step + 1, Lock: hashLock(lock), Token: token, Floor: d.Floor}
}

// End returns the state in which the drop in progress has ended.
func (d FenceDrop) End(floor uint64) FenceDrop {
	return FenceDrop{Step: d.Step + 1, Lock: d.Lock, Token: d.Token, Floor: max(d.Floor, floor)}
}

// InProgress reports whether the drop has begun and not ended.
func (d FenceDrop) InProgress() bool { return d.Step%2 == 1 }

// Covers reports whether the drop applies to a token of a lock.
func (d FenceDrop) Covers(lock string, token uint64) bool {
	return d.Step > 0 && token <= d.Token && hashLock(lock) == d.Lock
}

// Entry returns an entry that carries only the drop.
func (d FenceDrop) Entry() FenceEntry { return FenceEntry{Key: DropKey, Drop: d} }

// Without returns e without the attempts that the drop covers.
func (d FenceDrop) Without(e FenceEntry) FenceEntry {
	if d.Covers(e.Key, e.Try.Token) {
		e.Try = Attempt{}
	}
	if d.Covers(e.Key, e.Sealed.Token) {
		e.Sealed, e.By = Attempt{}, nil
	}
	return e
}

// Apply returns e updated to this step.
func (d FenceDrop) Apply(e FenceEntry) FenceEntry {
	if e.Drop = d; d.InProgress() {
		return e
	}
	return d.Without(e)
}

// obsoletes reports whether an entry from the earlier step may contain a fence that a drop before d has
// removed. Every member had passed that step when d began.
func (d FenceDrop) obsoletes(earlier FenceDrop) bool {
	return d.Step > 0 && earlier.Step < (d.Step-1)&^1 && holds(ruleObsolete)
}

// Drop returns the latest drop that the table knows of.
func (f Fences) Drop() FenceDrop { return f[DropKey].Drop }

// Locks returns the number of locks that have an entry.
func (f Fences) Locks() int {
	if _, ok := f[DropKey]; ok {
		return len(f) - 1
	}
	return len(f)
}

// advance moves the table to step d if d is later, and reports whether it was.
func (f Fences) advance(d FenceDrop) bool {
	known := f.Drop()
	if d.Step <= known.Step {
		return false
	}
	if d.obsoletes(known) {
		clear(f) // this is a client or a joining member, and both relearn what they need
	}
	for lock, e := range f {
		f[lock] = d.Apply(e)
	}
	maps.DeleteFunc(f, func(_ string, e FenceEntry) bool { return e.Empty() })
	f[DropKey] = d.Entry()
	return true
}

// dropping reports whether the sealed attempt is being dropped. Until the drop has ended, some owners may
// already accept older tokens while others still reject them.
func (e *FenceEntry) dropping() bool {
	return e.Drop.InProgress() && e.Drop.Covers(e.Key, e.Sealed.Token) && holds(ruleUndecided)
}

// forPromise returns the entries to send with a promise that reports v. Each entry carries the latest drop,
// so a proposer with a quorum never applies a fence that has been dropped.
func (f Fences) forPromise(v *Value) []FenceEntry {
	entries := f.outdating(v)
	if d := f.Drop(); len(entries) == 0 && d.Step > 0 && holds(rulePromiseDrop) {
		return []FenceEntry{d.Entry()}
	}
	return entries
}

// learnFence merges an entry into the shard's table, and reports whether it contained anything new.
func (s *Shard) learnFence(e *FenceEntry) bool {
	if floor := e.Drop.Floor; floor > 0 && holds(ruleDropFloor) {
		s.acceptor.floor = maxBallot(s.acceptor.floor, ceiling(floor))
	}
	if e.Drop.Step > s.fences.Drop().Step {
		drop := e.Drop.Entry()
		s.ready.Drop = &drop
	}
	return s.fences.Learn(e)
}
