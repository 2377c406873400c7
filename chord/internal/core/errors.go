package core

import (
	"errors"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/txn"
	"github.com/chord-plugin/chord-plugin/internal/base/phrase"
)

// ToBackendError converts an error from package txn, or from the registers below it, to a backend.Error.
// lost is the code for an operation that lost a race: TxnConflict, or Conflict if the caller did not ask
// for a transaction.
func ToBackendError(err error, lost backend.Code) error {
	if err == nil {
		return nil
	}
	if failed, ok := errors.AsType[*txn.Failed](err); ok {
		return failedOpsError(failed)
	}
	var below *backend.Error
	var e *txn.Error
	if !errors.As(err, &e) {
		if errors.As(err, &below) {
			return below
		}
		return &backend.Error{Code: backend.Internal, Message: err.Error(), Cause: err}
	}
	res := &backend.Error{Key: e.Key, Message: e.Message, Cause: e.Cause}
	if errors.As(e.Cause, &below) {
		res.Answered, res.Owners = below.Answered, below.Owners
	}
	switch code, ok := kindCodes[e.Kind]; {
	case ok:
		res.Code = code
	case e.Kind == txn.Conflict:
		res.Code = lost
	case e.Contended && below != nil && (below.Code == backend.NoQuorum || below.Code == backend.UnknownOutcome):
		res.Code, res.Answered, res.Owners = backend.NoQuorum, 0, 0
		res.Message = "timed out because other callers kept changing the keys; " + phrase.NothingChanged + ". Try again, or use fewer keys"
	case e.Kind == txn.Unavailable:
		return unavailableError(res, below)
	default:
		res.Code = backend.Internal
	}
	return res
}

// kindCodes maps the error kinds that correspond directly to a backend code.
var kindCodes = map[txn.Kind]backend.Code{
	txn.Unknown: backend.UnknownOutcome, txn.TooLarge: backend.TooLarge, txn.ReadOnly: backend.TxnReadOnly,
	txn.Over: backend.TxnDone, txn.Invalid: backend.Invalid, txn.Fenced: backend.Fenced,
}

// unavailableError completes res for an operation that had no effect because of the error below.
func unavailableError(res, below *backend.Error) error {
	res.Code = backend.NoQuorum
	if below == nil {
		return res
	}
	// An indeterminate write of a status or an intent does not make the transaction indeterminate. It did
	// not commit.
	if below.Code != backend.UnknownOutcome {
		res.Code, res.Message = below.Code, below.Message
	}
	return res
}

// faultCodes maps faults to backend codes. Any other fault is a Conflict.
var faultCodes = map[txn.Fault]backend.Code{txn.FaultTree: backend.TooLarge, txn.FaultSession: backend.SessionInvalid, txn.FaultFenced: backend.Fenced}

// failedOpsError returns the error for a transaction whose checks failed.
func failedOpsError(failed *txn.Failed) error {
	ops := make([]backend.OpError, len(failed.Errors))
	for i, f := range failed.Errors {
		code, special := faultCodes[f.Fault]
		if !special {
			code = backend.Conflict
		}
		ops[i] = backend.OpError{Op: f.Op, Code: code, Key: f.Key, Message: f.Fault.String()}
		if f.Fault == txn.FaultExists || f.Fault == txn.FaultIndex {
			ops[i].Index = f.Index
		}
	}
	return backend.OpsError(ops)
}

// WithoutKey returns err without its key, so that callers do not see the internal key of a record.
func WithoutKey(err error) error {
	e, ok := err.(*backend.Error)
	if !ok {
		return err
	}
	plain := *e
	plain.Key = ""
	return &plain
}
