package server

import (
	"net/http"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/wire"
)

// maxNativeTxnBody is the size limit of the body of /v1/chord/txn. It fits backend.MaxTxnSize of values in
// base64, and keys of the maximum size with escapes.
const maxNativeTxnBody = 16 << 20

// nativeTxn handles POST /v1/chord/txn, which exposes backend.Transactional's Txn.
func (h *Handler) nativeTxn(w http.ResponseWriter, r *http.Request) error {
	var in wire.Txn
	if err := (jsonBody{limit: maxNativeTxnBody, opsDepth: 2}).read(w, r, &in); err != nil {
		return err
	}
	ops := make([]backend.TxnOp, len(in.Ops))
	for i, op := range in.Ops {
		ops[i] = backend.TxnOp{
			Verb: op.Verb, Key: op.Key, Value: op.Value, Flags: op.Flags, Index: op.Index, Session: op.Session,
			ExpiresAfter: time.Duration(op.ExpiresAfter), Fence: backend.Fence{Key: op.FenceKey, Token: op.FenceToken},
		}
	}
	callerOf(r.Context()).audit.onlyReads = onlyReads(ops)
	res, err := h.commit(r, ops)
	if err != nil {
		return err
	}
	out := wire.TxnResults{Results: make([]wire.TxnResult, len(res.Results))}
	for i, one := range res.Results {
		out.Results[i] = wire.TxnResult{Op: one.Op, Entry: wire.NewEntry(one.Entry)}
	}
	return writeJSON(w, r, http.StatusOK, out)
}
