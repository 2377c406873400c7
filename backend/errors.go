package backend

import (
	"errors"
	"fmt"
)

// Code classifies an error. Codes are append-only: their values are sent over gRPC and HTTP and never
// change meaning.
type Code uint32

// The error codes. After Conflict, TxnConflict, NoQuorum and NotReady, nothing has changed, and another attempt may
// succeed. The same holds after Canceled, with a new context.
const (
	// Invalid means that the request can never succeed in its current form.
	Invalid Code = 1
	// TooLarge means that a key, value, transaction or request exceeds a limit.
	TooLarge Code = 2
	// Conflict means that a condition did not hold. Nothing was changed.
	Conflict Code = 3
	// NoQuorum means that too few of the key's owners answered before the deadline, and that nothing was
	// sent that could still take effect.
	NoQuorum Code = 4
	// UnknownOutcome means that the result is indeterminate: the change may have taken effect, or may still
	// do so.
	UnknownOutcome Code = 5
	// TxnConflict means that a transaction conflicted with another. Nothing was changed.
	TxnConflict Code = 6
	// TxnReadOnly means that a write was attempted in a read-only transaction.
	TxnReadOnly Code = 7
	// TxnDone means that the transaction was already committed or rolled back.
	TxnDone Code = 8
	// Fenced means that the write carried the fencing token of a lock that has since been acquired again.
	Fenced Code = 9
	// SessionInvalid means that the session does not exist or has ended.
	SessionInvalid Code = 10
	// LockLost means that the lock is no longer held.
	LockLost Code = 11
	// NotReady means that the node is starting or temporarily unable to serve. Nothing was changed.
	NotReady Code = 12
	// Closed means that the backend was closed or that the process serving it has exited.
	Closed Code = 13
	// Unauthorized means that the credentials do not permit the request.
	Unauthorized Code = 14
	// Internal means a bug in chord-plugin or a failure of the underlying system.
	Internal Code = 15
	// TooOld means that the changes since a cursor are no longer known. Get a new cursor, and then read the
	// keys again.
	TooOld Code = 16
	// Unsupported means that the store does not offer the operation in its current state, as a ring of more than 100
	// members has no change feed.
	Unsupported Code = 17
	// Canceled means that the caller canceled the call, or that its deadline had passed before it began. Nothing was
	// changed, and nothing is known to be wrong with the store. A write that may still take effect fails with
	// UnknownOutcome instead. Canceled is never sent to another process; see Error.ForPeer.
	Canceled Code = 18
)

var codeNames = map[Code]string{
	Invalid: "invalid", TooLarge: "too large", Conflict: "conflict", NoQuorum: "no quorum",
	UnknownOutcome: "unknown outcome", TxnConflict: "transaction conflict", TxnReadOnly: "transaction is read-only",
	TxnDone: "transaction is done", Fenced: "fenced", SessionInvalid: "session invalid", LockLost: "lock lost",
	NotReady: "not ready", Closed: "closed", Unauthorized: "unauthorized", Internal: "internal",
	TooOld: "cursor too old", Unsupported: "unsupported", Canceled: "canceled",
}

// String returns the name of the code.
func (c Code) String() string {
	if s, ok := codeNames[c]; ok {
		return s
	}
	return fmt.Sprintf("code %d", uint32(c))
}

// Known reports whether this version defines c.
func (c Code) Known() bool { _, ok := codeNames[c]; return ok }

// Error is the only error type in the contract. All fields except Cause survive the trip between processes.
// If a call's context ended, the error text says so and errors.Is matches the context's error.
type Error struct {
	// Code classifies the error.
	Code Code
	// Key is the affected key, if any.
	Key string
	// Message says what happened and what to do about it. It does not repeat the key.
	Message string
	// Answered and Owners report how many of the key's owners answered, for NoQuorum and UnknownOutcome, and for
	// a NotReady that is due to the owners rather than the node that was called. Both are 0 if unknown.
	Answered, Owners int
	// Index is the key's actual modify index when a condition required a different one. A stale read that
	// returns this index or a higher one is recent enough for a retry. Index is 0 if the key does not exist
	// or the backend does not report it.
	Index uint64
	// Ops lists the failed operations of a one-shot transaction in order, if they caused the error; see
	// Transactional.
	Ops []OpError
	// Cause is the underlying error. It is not sent to other processes.
	Cause error
}

// Errorf returns an Error with the given code and key, which may be empty. The operand of a %w verb becomes
// the cause.
func Errorf(code Code, key, format string, args ...any) *Error {
	err := fmt.Errorf(format, args...)
	return &Error{Code: code, Key: key, Message: err.Error(), Cause: errors.Unwrap(err)}
}

func (e *Error) Error() string {
	s := e.Code.String()
	if e.Key != "" {
		s = fmt.Sprintf("%s: key %q", s, e.Key)
	}
	if e.Message != "" {
		s += ": " + e.Message
	}
	if why := e.contextErrorText(); why != "" {
		s += ": " + why
	}
	if len(e.Ops) > 0 {
		s += fmt.Sprintf(" (operation %d, the first of %d that failed)", e.Ops[0].Op, len(e.Ops))
	}
	if e.Owners > 0 {
		s += fmt.Sprintf(" (%d of %d owners answered)", e.Answered, e.Owners)
	}
	return s
}

func (e *Error) Unwrap() error { return e.Cause }

// Is matches the sentinels below by code.
func (e *Error) Is(target error) bool {
	t, ok := target.(*Error)
	return ok && t.Key == "" && t.Message == "" && t.Code == e.Code
}

// Sentinel errors for errors.Is, one per code.
var (
	ErrInvalid        = &Error{Code: Invalid}
	ErrTooLarge       = &Error{Code: TooLarge}
	ErrConflict       = &Error{Code: Conflict}
	ErrNoQuorum       = &Error{Code: NoQuorum}
	ErrUnknownOutcome = &Error{Code: UnknownOutcome}
	ErrTxnConflict    = &Error{Code: TxnConflict}
	ErrTxnReadOnly    = &Error{Code: TxnReadOnly}
	ErrTxnDone        = &Error{Code: TxnDone}
	ErrFenced         = &Error{Code: Fenced}
	ErrSessionInvalid = &Error{Code: SessionInvalid}
	ErrLockLost       = &Error{Code: LockLost}
	ErrNotReady       = &Error{Code: NotReady}
	ErrClosed         = &Error{Code: Closed}
	ErrUnauthorized   = &Error{Code: Unauthorized}
	ErrInternal       = &Error{Code: Internal}
	ErrTooOld         = &Error{Code: TooOld}
	ErrUnsupported    = &Error{Code: Unsupported}
	ErrCanceled       = &Error{Code: Canceled}
)

// CodeOf returns the code of err. It returns 0 for nil and Internal for an error without a code.
func CodeOf(err error) Code {
	if err == nil {
		return 0
	}
	if e, ok := errors.AsType[*Error](err); ok {
		return e.Code
	}
	return Internal
}
