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
