package txn

import (
	"errors"
	"fmt"
	"strings"

	"github.com/chord-plugin/chord-plugin/internal/base/phrase"
)

// ErrUnknown is wrapped by errors, from Registers or from this package, that leave the outcome of a change
// indeterminate.
var ErrUnknown = errors.New("the outcome is unknown")

// Kind classifies an error. The zero value is invalid.
type Kind uint8

// The kinds of error. All except Unknown mean that nothing was changed.
const (
	// Conflict means that the transaction lost against another one and may be retried.
	Conflict Kind = 1 + iota
	// Unavailable means that registers did not answer.
	Unavailable
	// Unknown means that the transaction may have committed.
	Unknown
	// TooLarge means that the transaction exceeds a limit.
	TooLarge
	// ReadOnly means that a read-only transaction tried to write.
	ReadOnly
	// Over means that the transaction has already been committed or rolled back.
	Over
	// Invalid means that the request can never succeed.
	Invalid
	// Fenced means that the transaction carries the fencing token of a former lock holder.
	Fenced
)

// Error describes why a transaction, or another operation of this package, failed.
type Error struct {
	Kind Kind
	// Key is the affected key, if there is one.
	Key string
	// Message says what happened and what to do.
	Message string
	// Cause is the underlying error from Registers, for Unavailable and Unknown.
	Cause error
	// Contended is set, for Unavailable, if the call spent most of its time on conflicts. A timeout then says
	// nothing about the registers that it interrupted.
	Contended bool
	// by is the conflicting transaction, for Conflict.
	by ID
}

func (e *Error) Error() string {
	s := "txn: "
	if e.Key != "" {
		s += fmt.Sprintf("key %q: ", e.Key)
	}
	s += e.Message
	if e.Cause != nil {
		s += ": " + e.Cause.Error()
	}
	return s
}

// Is makes an error match ErrUnknown if and only if its kind is Unknown, regardless of its cause.
func (e *Error) Is(target error) bool { return target == ErrUnknown && e.Kind == Unknown }

// KindOf returns the kind of err, or 0 if it has none.
func KindOf(err error) Kind {
	if e, ok := errors.AsType[*Error](err); ok {
		return e.Kind
	}
	return 0
}

func unavailable(key string, err error) error {
	if _, ok := errors.AsType[*Error](err); ok {
		return err
	}
	return &Error{Kind: Unavailable, Key: key, Message: "too few owners answered; " + phrase.NothingChanged, Cause: err}
}

func mayHaveCommitted(cause error) error {
	return &Error{Kind: Unknown, Message: "the transaction may have committed; read its keys before you retry", Cause: cause}
}

func conflict(key, message string) error { return &Error{Kind: Conflict, Key: key, Message: message} }

func tooLarge(key, format string, args ...any) error {
	return &Error{Kind: TooLarge, Key: key, Message: fmt.Sprintf(format, args...)}
}

func blocked(key string, by ID) error {
	return &Error{Kind: Conflict, Key: key, Message: "another transaction holds the key; try again", by: by}
}

// Fault is the reason that an operation of a one-shot transaction failed.
type Fault uint8

// The faults.
const (
	// FaultMissing means that the key does not exist.
	FaultMissing Fault = 1 + iota
	// FaultExists means that the key exists.
	FaultExists
	// FaultIndex means that the key has a different modify index.
	FaultIndex
	// FaultSession means that the session does not exist or has ended.
	FaultSession
	// FaultLocked means that another session holds the lock, or that a lock delay is running.
	FaultLocked
	// FaultNotHeld means that the session does not hold the key, or that the key is held when it should be
	// free.
	FaultNotHeld
	// FaultTree means that the DeleteTree operations would delete more than MaxTree keys.
	FaultTree
	// FaultFenced means that the operation's fencing token is outdated.
	FaultFenced
)

var faultTexts = map[Fault]string{
	FaultMissing: "the key " + phrase.KeyMissing, FaultExists: "the key exists", FaultIndex: "the key has a different modify index",
	FaultSession: "the session does not exist or has ended", FaultLocked: "the key is locked, or its lock delay is running",
	FaultNotHeld: "the key is held by another session or by none", FaultTree: "too many keys are under the prefix",
	FaultFenced: "the fence is outdated: its token no longer holds the lock; stop writing",
}

func (f Fault) String() string {
	if s, ok := faultTexts[f]; ok {
		return s
	}
	return fmt.Sprintf("fault %d", uint8(f))
}

// OpError describes a failed operation of a one-shot transaction.
type OpError struct {
	// Op is the zero-based index of the operation in the transaction.
	Op    int
	Key   string
	Fault Fault
	// Index is the modify index that was found.
	Index uint64
}

// Failed is the error of a one-shot transaction whose checks failed. All of the failures held at a single
// point in time, and nothing was changed.
type Failed struct{ Errors []OpError }

func (f *Failed) Error() string {
	var b strings.Builder
	b.WriteString("txn: " + phrase.NothingChanged + ", since")
	for i, e := range f.Errors {
		if i > 0 {
			b.WriteString(";")
		}
		fmt.Fprintf(&b, " operation %d, key %q: %v", e.Op, e.Key, e.Fault)
	}
	return b.String()
}
