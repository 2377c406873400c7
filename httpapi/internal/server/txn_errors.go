package server

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"net/http"
	"slices"
	"strings"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/wire"
	"github.com/chord-plugin/chord-plugin/internal/base/phrase"
)

// A txnPlan separates the valid operations of a Consul transaction from the invalid ones. Consul's clients
// expect an error for every operation that fails, whether it is invalid in itself or fails because of the
// state of its key.
type txnPlan struct {
	// ops are the operations to run. If the transaction has invalid ones, ops ends with failingOp, so that
	// the valid ones are evaluated but nothing changes.
	ops []backend.TxnOp
	// positions holds the position of each of ops in the original transaction.
	positions []int
	// invalid holds the errors of the invalid operations.
	invalid []consulError
}

// failingOp always fails, because no key has that index.
var failingOp = backend.TxnOp{Verb: backend.VerbCheckIndex, Key: "-", Index: math.MaxUint64}

// planTxn returns the plan for a transaction. If no operation is valid, the plan runs nothing.
func planTxn(ops []backend.TxnOp) txnPlan {
	t := txnPlan{ops: make([]backend.TxnOp, 0, len(ops))}
	for i, op := range ops {
		if why := validateOp(op); why != "" {
			t.invalid = append(t.invalid, consulError{OpIndex: i, What: why})
			continue
		}
		t.ops, t.positions = append(t.ops, op), append(t.positions, i)
	}
	if len(t.invalid) > 0 && len(t.ops) > 0 {
		t.ops = append(t.ops, failingOp)
	}
	return t
}

// validateOp returns why op fails regardless of the state of the keys, in the words that Consul's clients
// look for. It returns "" if op may succeed. It does not cover what only this backend rejects, because a
// client that retries after every 409 would never stop.
func validateOp(op backend.TxnOp) string {
	switch {
	case !slices.Contains(backend.Verbs(), op.Verb):
		return fmt.Sprintf("unknown KV verb %.64q; the verbs are %v", op.Verb, backend.Verbs())
	case op.Key == "" && op.Verb != backend.VerbGetTree && op.Verb != backend.VerbDeleteTree:
		return "Must provide key"
	case op.Session == "" && (op.Verb == backend.VerbLock || op.Verb == backend.VerbUnlock):
		return "missing session"
	}
	return ""
}

// writeFailure writes the response that Consul's clients expect for a transaction that failed with err. It
// returns errors of other kinds instead.
func (t txnPlan) writeFailure(w http.ResponseWriter, r *http.Request, err error) error {
	var e *backend.Error
	if !errors.As(err, &e) {
		return err
	}
	lost := t.invalid
	switch {
	case len(e.Ops) > 0 && (e.Code == backend.Invalid || e.Code == backend.TooLarge):
		return backend.Errorf(e.Code, e.Key, "operation %d: %s", t.positions[e.Ops[0].Op], e.Message)
	case len(e.Ops) > 0:
		for _, op := range e.Ops {
			if op.Op < len(t.positions) {
				lost = append(lost, consulError{OpIndex: t.positions[op.Op], What: failureText(t.ops[op.Op].Verb, op)})
			}
		}
	case e.Code == backend.TxnConflict && len(lost) == 0:
		lost = []consulError{{What: e.Error()}}
	case e.Code == backend.TooLarge || len(lost) == 0:
		return err
	}
	if len(t.invalid) > 0 {
		e = backend.Errorf(backend.Invalid, "", "operation %d: %s", t.invalid[0].OpIndex, t.invalid[0].What)
	}
	slices.SortFunc(lost, func(a, b consulError) int { return cmp.Compare(a.OpIndex, b.OpIndex) })
	wire.SetErrorHeaders(w.Header(), e)
	return writeJSON(w, r, http.StatusConflict, consulTxn{Errors: lost})
}

// failureText explains why an operation failed, in the words that Consul's clients display or look for.
func failureText(verb backend.Verb, op backend.OpError) string {
	if op.Code != backend.Conflict {
		return wire.ErrorText(&backend.Error{Code: op.Code, Key: op.Key, Message: op.Message})
	}
	why := op.Message
	switch missing := strings.Contains(why, phrase.KeyMissing); {
	case verb == backend.VerbCAS || verb == backend.VerbDeleteCAS:
		return fmt.Sprintf("key %q: index is stale: %s", op.Key, why)
	case verb == backend.VerbLock:
		return fmt.Sprintf("key %q: lock is already held: %s", op.Key, why)
	case verb == backend.VerbUnlock:
		return fmt.Sprintf("key %q: lock isn't held, or is held by another session", op.Key)
	case missing:
		return fmt.Sprintf("key %q doesn't exist", op.Key)
	case verb == backend.VerbCheckNotExists:
		return fmt.Sprintf("key %q exists", op.Key)
	}
	return fmt.Sprintf("key %q: %s", op.Key, why)
}
