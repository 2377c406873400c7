package backend

import (
	"context"
	"maps"
	"slices"
	"time"
)

// The limits on transactions. A request that exceeds one of them fails with TooLarge before anything is
// written.
const (
	// MaxTxnOps is the maximum number of operations in a one-shot transaction.
	MaxTxnOps = 128
	// MaxTxnSize is the maximum total size of the values in a one-shot transaction, in bytes. Keys do not
	// count, so that a value of the default maximum size fits.
	MaxTxnSize = 8 << 20
	// MaxTxSize is the maximum total size of the keys and values that an interactive transaction writes, in
	// bytes. Each key counts once and for at least MinTxWrite bytes, which allows 131,072 keys.
	MaxTxSize = 16 << 20
	// MinTxWrite is the minimum size that a written key counts toward MaxTxSize.
	MinTxWrite = 128
	// MaxTxnTree is the maximum number of keys that all delete-tree operations of a transaction may remove.
	// A larger tree must be removed in parts.
	MaxTxnTree = 4096
	// MaxTxReads is the number of Get and List calls that any interactive transaction can make and still
	// commit.
	MaxTxReads = 4096
)

// Transactional is a backend that can change many keys atomically. Transactions are strictly serializable:
// committed transactions and all operations of Backend appear to run one at a time, in an order consistent
// with real time.
type Transactional interface {
	// Txn applies ops atomically. Each operation sees the writes of the operations before it.
	//
	// If any operation fails, nothing is changed. The error has the code, key and message of the first
	// failure and lists all failures in Ops: Conflict for a failed check, SessionInvalid for a lock whose
	// session has ended, and Fenced for an outdated fence. Operations that can never succeed fail with
	// Invalid or TooLarge; see Limits.CheckTxn. TxnConflict means that the transaction repeatedly
	// conflicted with others and changed nothing.
	Txn(ctx context.Context, ops []TxnOp) (*TxnResult, error)

	// Begin starts an interactive transaction. It takes no locks and does not block other writers.
	Begin(ctx context.Context, opts TxOptions) (Tx, error)
}

// Verb is the kind of an operation in a one-shot transaction. The names match Consul's /v1/txn.
type Verb string

// The verbs. Each comment names the fields of TxnOp that the verb uses besides Verb, Key and Fence. A verb
// fails with Conflict unless its comment says otherwise.
const (
	// VerbSet stores Value, Flags and ExpiresAfter as Put does.
	VerbSet Verb = "set"
	// VerbCAS is like VerbSet, but fails unless the key's modify index is Index. An Index of 0 requires
	// that the key does not exist.
	VerbCAS Verb = "cas"
	// VerbDelete removes the key if it exists.
	VerbDelete Verb = "delete"
	// VerbDeleteCAS removes the key if its modify index is Index. With an Index of 0 it only checks that
	// the key does not exist.
	VerbDeleteCAS Verb = "delete-cas"
	// VerbDeleteTree removes every key that begins with Key, which may be empty.
	VerbDeleteTree Verb = "delete-tree"
	// VerbGet reads the key and fails if it does not exist.
	VerbGet Verb = "get"
	// VerbGetOrEmpty reads the key. For a missing key it returns an entry with only Key set.
	VerbGetOrEmpty Verb = "get-or-empty"
	// VerbGetTree reads every key that begins with Key, which may be empty, in byte
	// order.
	VerbGetTree Verb = "get-tree"
	// VerbCheckIndex fails unless the key exists with modify index Index.
	VerbCheckIndex Verb = "check-index"
	// VerbCheckNotExists fails if the key exists.
	VerbCheckNotExists Verb = "check-not-exists"
	// VerbCheckSession fails unless the key exists and Session holds it. If Session is empty, the key must
	// exist and have no holder.
	VerbCheckSession Verb = "check-session"
	// VerbLock stores Value and Flags and makes Session the holder. It fails if another session holds the
	// key or a lock delay is in force, and with SessionInvalid if Session has ended. If Session already
	// holds the key, VerbLock only stores the value and flags.
	VerbLock Verb = "lock"
	// VerbUnlock stores Value and Flags and leaves the key without a holder. It
	// fails unless Session holds the key.
	VerbUnlock Verb = "unlock"
)

// verbs records whether each verb takes a prefix, and which fields of TxnOp it uses. A verb that stores a value also
// stores Flags, and one that has both a value and a session needs the session.
var verbs = map[Verb]struct{ tree, value, lifetime, index, session bool }{
	VerbSet: {value: true, lifetime: true}, VerbCAS: {value: true, lifetime: true, index: true},
	VerbDelete: {}, VerbDeleteCAS: {index: true}, VerbDeleteTree: {tree: true},
	VerbGet: {}, VerbGetOrEmpty: {}, VerbGetTree: {tree: true},
	VerbCheckIndex: {index: true}, VerbCheckNotExists: {}, VerbCheckSession: {session: true},
	VerbLock: {value: true, session: true}, VerbUnlock: {value: true, session: true},
}

// Verbs returns all verbs, sorted.
func Verbs() []Verb { return slices.Sorted(maps.Keys(verbs)) }

// TxnOp is one operation of a one-shot transaction. Fields that its verb does not use must be zero, or the
// transaction fails with Invalid.
//
// If an earlier operation wrote a key, its modify index is not known until the transaction completes. On
// such a key, cas, delete-cas and check-index fail unless Index is 0.
type TxnOp struct {
	Verb Verb
	// Key is the key, or for the tree verbs the prefix.
	Key   string
	Value []byte
	Flags uint64
	// Index is the modify index that cas, delete-cas and check-index require.
	Index uint64
	// Session is the session that holds the key or will acquire it.
	Session string
	// ExpiresAfter, Fence and MayKeepIndex are as in PutOptions.
	ExpiresAfter time.Duration
	Fence        Fence
	MayKeepIndex bool `codec:",omitempty"`
}

// WithoutUnused returns op without the fields that its verb does not use. It is for a server of Consul's API, which
// ignores them.
func (op TxnOp) WithoutUnused() TxnOp {
	verb := verbs[op.Verb]
	if !verb.value {
		op.Value, op.Flags = nil, 0
	}
	if !verb.lifetime {
		op.ExpiresAfter = 0
	}
	if !verb.index {
		op.Index = 0
	}
	if !verb.session {
		op.Session = ""
	}
	return op
}

// checkUnused returns an Invalid error if op has a field that its verb does not use.
func (op TxnOp) checkUnused() error {
	var field, remedy string
	switch used := op.WithoutUnused(); {
	case op.Index != used.Index:
		field, remedy = "Index", "use cas or delete-cas, or put check-index before it"
	case op.Session != used.Session:
		field, remedy = "Session", "use lock or unlock, or put check-session before it"
	case op.ExpiresAfter != used.ExpiresAfter:
		field, remedy = "ExpiresAfter", "give the key its lifetime with set or cas"
	case len(op.Value) != len(used.Value):
		field, remedy = "Value", "read the key to check its value, and add check-index"
	case op.Flags != used.Flags:
		field, remedy = "Flags", "read the key to check its flags, and add check-index"
	default:
		return nil
	}
	return Errorf(Invalid, op.Key, "%s does not use %s; leave that out, or %s", op.Verb, field, remedy)
}

// TxnResult is the result of a committed one-shot transaction.
type TxnResult struct {
	// Results are in the order of the operations. The verbs delete, delete-cas, delete-tree and
	// check-not-exists produce no result, and get-tree produces one per key.
	Results []TxnOpResult
}

// TxnOpResult is an entry as an operation left it.
type TxnOpResult struct {
	// Op is the zero-based position of the operation.
	Op int
	// Entry includes its Value only for get, get-or-empty and get-tree. If the transaction changed the key,
	// ModifyIndex is the index of that change. Keys changed by the same transaction need not have the same
	// index.
	Entry *Entry
}

// OpError says why one operation of a transaction failed.
type OpError struct {
	// Op is the zero-based position of the operation.
	Op int
	// Code, Key, Message and Index are as in Error.
	Code    Code
	Key     string
	Message string
	Index   uint64
}

// OpsError returns the error for a transaction whose operations failed. The error describes the first
// failure and lists all of them in Ops. The slice must not be empty.
func OpsError(ops []OpError) *Error {
	return &Error{Code: ops[0].Code, Key: ops[0].Key, Message: ops[0].Message, Index: ops[0].Index, Ops: ops}
}

// CheckTxn validates the operations of Txn. It returns TooLarge for more than MaxTxnOps operations, for a
// value above the limit, or for values that total more than MaxTxnSize. It returns Invalid for an operation
// that cannot succeed in any state of the backend. Errors of individual operations are listed in Ops.
func (l Limits) CheckTxn(ops []TxnOp) error {
	if len(ops) > MaxTxnOps {
		return Errorf(TooLarge, "", "the transaction has too many operations: %d, but the limit is %d; split it", len(ops), MaxTxnOps)
	}
	var (
		failed []OpError
		size   int
	)
	for i, op := range ops {
		size += len(op.Value)
		if err := l.checkOp(op); err != nil {
			failed = append(failed, OpError{Op: i, Code: err.Code, Key: err.Key, Message: err.Message})
		}
	}
	if len(failed) > 0 {
		return OpsError(failed)
	}
	return CheckTxnSize("", size)
}

// CheckTxnSize returns a TooLarge error for key if size, the total size of a transaction's values, exceeds
// MaxTxnSize.
func CheckTxnSize(key string, size int) error {
	if size > MaxTxnSize {
		return Errorf(TooLarge, key, "the transaction is too large: its values total %d bytes, but the limit is %d; split it", size, MaxTxnSize)
	}
	return nil
}

// TxWriteSize returns the number of bytes that a write counts toward MaxTxSize.
func TxWriteSize(key string, value []byte) int { return max(len(key)+len(value), MinTxWrite) }

// CheckTxSize returns a TooLarge error for key if size, the sum of TxWriteSize over the writes of an
// interactive transaction, exceeds MaxTxSize.
func CheckTxSize(key string, size int) error {
	if size > MaxTxSize {
		return Errorf(TooLarge, key, "the transaction is too large: its keys and values total %d bytes (each write counts as at least %d), but the limit is %d; split it", size, MinTxWrite, MaxTxSize)
	}
	return nil
}

func (l Limits) checkOp(op TxnOp) *Error {
	verb, ok := verbs[op.Verb]
	if !ok {
		return Errorf(Invalid, op.Key, "unknown verb %.64q; the verbs are %v", op.Verb, Verbs())
	}
	check := l.CheckKey
	if verb.tree {
		check = l.CheckPrefix
	}
	err := check(op.Key)
	if err == nil {
		err = op.checkUnused()
	}
	if err == nil {
		err = l.CheckValue(op.Key, op.Value)
	}
	if err == nil {
		err = checkLifetime(op.Key, op.ExpiresAfter)
	}
	if err == nil {
		err = l.CheckFence(op.Key, op.Fence)
	}
	if err == nil && verb.value && verb.session && op.Session == "" {
		err = Errorf(Invalid, op.Key, "%s needs a session; create one", op.Verb)
	}
	if err != nil {
		return err.(*Error)
	}
	return nil
}

// Update stores all values atomically, in one transaction. It fails as Txn does, including with TooLarge
// for more than MaxTxnOps keys.
func Update(ctx context.Context, t Transactional, values map[string][]byte) error {
	ops := make([]TxnOp, 0, len(values))
	for _, key := range slices.Sorted(maps.Keys(values)) {
		ops = append(ops, TxnOp{Verb: VerbSet, Key: key, Value: values[key]})
	}
	_, err := t.Txn(ctx, ops)
	return err
}
