package server

import (
	"encoding/json"
	"errors"
	"net/http"
	"slices"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/acl"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/wire"
	"github.com/chord-plugin/chord-plugin/internal/base/phrase"
)

// maxTxnBody is the size limit of the body of /v1/txn. As in Consul, MaxValueSize applies instead if it is
// larger.
const maxTxnBody = 512 << 10

// consulOp is an operation of /v1/txn. Of Consul's kinds of operation, only KV is supported.
type consulOp struct {
	KV *struct {
		Verb                 backend.Verb
		Key                  string
		Value                []byte
		Flags, Index         uint64
		Session              string
		Namespace, Partition string
	}
	Node, Service, Check, Intention *json.RawMessage // null counts as absent
}

// kind returns the operation's kind if it is an unsupported one, and "" otherwise.
func (op consulOp) kind() string {
	switch {
	case op.Node != nil:
		return "Node"
	case op.Service != nil:
		return "Service"
	case op.Check != nil:
		return "Check"
	case op.Intention != nil:
		return "Intention"
	}
	return ""
}

// consulTxn is the response of /v1/txn.
type consulTxn struct {
	Results []consulResult
	Errors  []consulError
}

type consulResult struct{ KV wire.Entry }

type consulError struct {
	OpIndex int
	What    string
}

func onlyReads(ops []backend.TxnOp) bool {
	return !slices.ContainsFunc(ops, func(op backend.TxnOp) bool { return verbTable[op.Verb].level != acl.Read })
}

func (h *Handler) txns() backend.Transactional { return h.checked.(backend.Transactional) }

// txn handles PUT /v1/txn. It responds with 200 and the results, or with 409 and all failed operations.
func (h *Handler) txn(w http.ResponseWriter, r *http.Request) error {
	if _, err := wire.ParseQuery(r); err != nil {
		return err
	}
	limit := max(maxTxnBody, int64(h.cfg.MaxValueSize))
	var in []consulOp
	if err := (jsonBody{limit: limit, array: true, lenient: true, opsDepth: 1}).read(w, r, &in); err != nil {
		if errors.Is(err, errBodyTooLarge) {
			return backend.Errorf(backend.TooLarge, "", phrase.ValueTooLarge+": "+phrase.ValueExceeds+" what a transaction may carry: Request body is too large, max size: %d bytes; split it, or raise http_max_value_size", limit)
		}
		return err
	}
	ops, err := toOps(in)
	if err != nil {
		return err
	}
	callerOf(r.Context()).audit.onlyReads = onlyReads(ops)
	for i := range ops {
		ops[i].MayKeepIndex = mayKeepIndex(r, ops[i].Fence)
	}
	plan := planTxn(ops)
	callerOf(r.Context()).endsWithFailingOp = len(plan.invalid) > 0
	if len(plan.ops) == 0 && len(ops) > 0 {
		return plan.writeFailure(w, r, &backend.Error{Code: backend.Invalid})
	}
	res, err := h.commit(r, plan.ops)
	if err != nil {
		return plan.writeFailure(w, r, err)
	}
	if onlyReads(ops) {
		w.Header().Set("X-Consul-KnownLeader", "true")
		w.Header().Set("X-Consul-LastContact", "0")
	}
	out := consulTxn{Results: make([]consulResult, len(res.Results))}
	for i, one := range res.Results {
		out.Results[i].KV = wire.NewEntry(one.Entry)
	}
	return writeJSON(w, r, http.StatusOK, out)
}

// toOps converts the operations of a request.
func toOps(in []consulOp) ([]backend.TxnOp, error) {
	ops := make([]backend.TxnOp, len(in))
	for i, op := range in {
		switch kind := op.kind(); {
		case kind != "":
			return nil, backend.Errorf(backend.Invalid, "", "operation %d is of the kind %s: this agent supports only KV operations; leave it out", i, kind)
		case op.KV == nil:
			return nil, backend.Errorf(backend.Invalid, "", "operation %d has no KV, the only kind of operation that exists here", i)
		case op.KV.Namespace != "" || op.KV.Partition != "":
			return nil, backend.Errorf(backend.Invalid, "", "operation %d has a namespace or partition, which do not exist here", i)
		}
		ops[i] = backend.TxnOp{Verb: op.KV.Verb, Key: op.KV.Key, Value: op.KV.Value, Flags: op.KV.Flags, Index: op.KV.Index, Session: op.KV.Session}.WithoutUnused()
	}
	return ops, nil
}

// commit runs a transaction and records the indexes in its results.
func (h *Handler) commit(r *http.Request, ops []backend.TxnOp) (*backend.TxnResult, error) {
	if err := h.limits().CheckTxn(ops); err != nil {
		return nil, h.nameValueLimit(err, ops)
	}
	res, err := h.txns().Txn(metered(r.Context()), ops)
	if err != nil {
		return nil, wire.ClassifyError(err, "", !onlyReads(ops))
	}
	for _, one := range res.Results {
		callerOf(r.Context()).observeIndex(one.Entry.ModifyIndex)
	}
	return res, nil
}

// nameValueLimit rewrites the errors of CheckTxn for oversized values, so that they name the setting that
// applies over HTTP.
func (h *Handler) nameValueLimit(err error, ops []backend.TxnOp) error {
	failed, limits := wire.BackendError(err).Ops, h.limits()
	if len(failed) == 0 {
		return err
	}
	for i, f := range failed {
		if op := ops[f.Op]; f.Code == backend.TooLarge && len(op.Value) > limits.MaxValueSize {
			failed[i].Message = wire.BackendError(h.tooLarge(op.Key, int64(len(op.Value)), limits.MaxValueSize)).Message
		}
	}
	return backend.OpsError(failed)
}
