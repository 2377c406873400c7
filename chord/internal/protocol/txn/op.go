package txn

import (
	"fmt"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
)

// Verb selects what an operation of a one-shot transaction does.
type Verb uint8

// The verbs, which have the same meanings as in Consul's transactions.
const (
	// Set stores Data and Flags.
	Set Verb = 1 + iota
	// CAS is like Set, if the modify index is Index. An Index of 0 requires that the key does not exist.
	CAS
	// Delete deletes Key, if it exists.
	Delete
	// DeleteCAS deletes Key if its modify index is Index.
	DeleteCAS
	// DeleteTree deletes all keys that begin with Key.
	DeleteTree
	// Get returns Key, which must exist.
	Get
	// GetOrEmpty returns Key, whether or not it exists.
	GetOrEmpty
	// GetTree returns all keys that begin with Key.
	GetTree
	// CheckIndex requires that Key exists and has the modify index Index.
	CheckIndex
	// CheckNotExists requires that Key does not exist.
	CheckNotExists
	// CheckSession requires that Key exists and that Session holds it. An empty Session requires that no
	// session holds it.
	CheckSession
	// Lock stores Data and Flags and makes Session the holder of Key, unless another session holds it.
	Lock
	// Unlock stores Data and Flags and releases Key, which Session must hold.
	Unlock
)

var verbNames = map[Verb]string{
	Set: "set", CAS: "cas", Delete: "delete", DeleteCAS: "delete-cas", DeleteTree: "delete-tree", Get: "get", GetOrEmpty: "get-or-empty",
	GetTree: "get-tree", CheckIndex: "check-index", CheckNotExists: "check-not-exists", CheckSession: "check-session", Lock: "lock", Unlock: "unlock",
}

func (v Verb) String() string {
	if s, ok := verbNames[v]; ok {
		return s
	}
	return fmt.Sprintf("verb %d", uint8(v))
}

// Writes reports whether the verb can modify keys.
func (v Verb) Writes() bool {
	switch v {
	case Set, CAS, Delete, DeleteCAS, DeleteTree, Lock, Unlock:
		return true
	}
	return false
}

// blind reports whether the verb runs without reading its key.
func (v Verb) blind() bool { return v == Set || v == Delete || v == DeleteTree || v == GetTree }

// Op is one operation of a one-shot transaction. It sees the effects of the operations before it.
type Op struct {
	Verb    Verb
	Key     string
	Data    []byte
	Flags   uint64
	Index   uint64
	Session string
	Expires time.Duration
	// Fence is a fence that the transaction depends on, or zero.
	Fence register.Fence
	// Fenced means that Fence is already known to be outdated.
	Fenced bool
	// Unraised means that no owner enforces Fence, so the transaction requires that its token holds the lock.
	Unraised bool
	// MayKeepIndex is as in register.Change.
	MayKeepIndex bool
}

// Result is one result of an operation. GetTree returns one for each key. Delete, DeleteCAS, DeleteTree and
// CheckNotExists return none, and all other verbs return one.
type Result struct {
	// Op is the index of the operation in the transaction.
	Op  int
	Key string
	// Value is the key's value after the operation. It includes data only for the verbs that get keys. A
	// value that the transaction wrote has the timestamps and the holder that it has after the commit.
	Value register.Value
}

// check returns an error for operations that can never succeed.
func check(ops []Op) error {
	if len(ops) > MaxOps {
		return tooLarge("", "the transaction has too many operations: %d, but the limit is %d; split it", len(ops), MaxOps)
	}
	bytes := 0
	for i, op := range ops {
		if op.Verb < Set || op.Verb > Unlock {
			return &Error{Kind: Invalid, Key: op.Key, Message: fmt.Sprintf("operation %d has unknown %v", i, op.Verb)}
		}
		if op.Session == "" && (op.Verb == Lock || op.Verb == Unlock) {
			return &Error{Kind: Invalid, Key: op.Key, Message: fmt.Sprintf("operation %d, %v, needs a session", i, op.Verb)}
		}
		if op.Verb.Writes() {
			bytes += len(op.Data)
		}
	}
	if bytes > MaxBytes {
		return tooLarge("", "the transaction is too large: its values total %d bytes, but the limit is %d; split it", bytes, MaxBytes)
	}
	return nil
}
