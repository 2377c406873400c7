package txn

import (
	"slices"
	"strings"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/internal/base/phrase"
)

// Fence makes the transaction's writes depend on a fence: they commit only if no newer fence of that lock
// is in force. The owners of the register that decides the commit enforce this.
func (tx *Tx) Fence(f register.Fence) error {
	if f == (register.Fence{}) {
		return nil
	}
	i, found := slices.BinarySearchFunc(tx.fences, f.Key, func(have register.Fence, key string) int { return strings.Compare(have.Key, key) })
	switch {
	case found:
		tx.fences[i].Token = min(tx.fences[i].Token, f.Token)
	case len(tx.fences) == register.MaxTags:
		return tooLarge(f.Key, "a transaction may carry the fences of at most %d locks", register.MaxTags)
	default:
		tx.fences = slices.Insert(tx.fences, i, f)
	}
	return nil
}

// Fences returns the fences that the transaction depends on.
func (tx *Tx) Fences() []register.Fence { return slices.Clone(tx.fences) }

// CheckHolder makes the transaction depend on a lock itself, in place of a fence that no owner enforces. It fails with
// Fenced unless the fence's token holds the lock.
func (tx *Tx) CheckHolder(r Registers, f register.Fence) error {
	if err := tx.checkUsable(r); err != nil {
		return err
	}
	held, err := tx.isHeldBy(r, f)
	if err != nil {
		return err
	}
	if !held {
		return fenced("")
	}
	tx.fences = slices.DeleteFunc(tx.fences, func(other register.Fence) bool { return other == f })
	return nil
}

// isHeldBy reports whether a token holds its lock, as it did before the transaction's own writes. The commit validates that
// read, and the holder's session with it.
func (tx *Tx) isHeldBy(r Registers, f register.Fence) (bool, error) {
	v, err := tx.read(r, f.Key)
	return v.Holder() != "" && v.Token == f.Token, err
}

// addFence makes the transaction depend on the fence of op, or returns the fault that rules it out.
func (o *oneShot) addFence(op *Op) (Fault, error) {
	if op.Fenced {
		return FaultFenced, nil
	}
	if !op.Unraised {
		return 0, o.tx.Fence(op.Fence)
	}
	held, err := o.tx.isHeldBy(o.r, op.Fence)
	if err != nil || held {
		return 0, err
	}
	return FaultFenced, nil
}

// allFences returns the fences that the commit carries.
func (tx *Tx) allFences() []register.Fence {
	if !holds(ruleEachFence) && len(tx.fences) > 1 {
		return tx.fences[:1]
	}
	return tx.fences
}

// fencesOf returns f in the form of Change.Fences.
func fencesOf(f register.Fence) []register.Fence {
	if f == (register.Fence{}) {
		return nil
	}
	return []register.Fence{f}
}

// Fenced adds the fence f and then calls write; see Fence. If either step fails, the transaction is left
// unchanged.
func (tx *Tx) Fenced(f register.Fence, write func() error) error {
	before := slices.Clone(tx.fences)
	err := tx.Fence(f)
	if err == nil {
		err = write()
	}
	if err != nil {
		tx.fences = before
	}
	return err
}

func fenced(key string) error {
	return &Error{Kind: Fenced, Key: key, Message: "the fence belongs to a former holder of the lock; " + phrase.NothingChanged + "; acquire the lock again"}
}
