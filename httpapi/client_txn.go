package httpapi

import (
	"context"
	"math"
	"net/http"
	"slices"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/wire"
	"github.com/chord-plugin/chord-plugin/internal/admission"
)

// verbsWithValues are the verbs whose results include values.
var verbsWithValues = []backend.Verb{backend.VerbGet, backend.VerbGetOrEmpty, backend.VerbGetTree}

// Txn runs a transaction with POST /v1/chord/txn.
func (c *Client) Txn(ctx context.Context, ops []backend.TxnOp) (*backend.TxnResult, error) {
	// Validate the operations here, because JSON would silently alter keys that are not UTF-8. The size
	// limits are left to the agent, which alone knows them.
	if err := (backend.Limits{MaxKeySize: math.MaxInt, MaxValueSize: math.MaxInt}).CheckTxn(ops); err != nil {
		return nil, err
	}
	in := wire.Txn{Ops: make([]wire.TxnOp, len(ops))}
	for i, op := range ops {
		in.Ops[i] = wire.TxnOp{
			Verb: op.Verb, Key: op.Key, Value: op.Value, Flags: op.Flags, Index: op.Index, Session: op.Session,
			ExpiresAfter: wire.Duration(op.ExpiresAfter), FenceKey: op.Fence.Key, FenceToken: op.Fence.Token,
		}
	}
	var answer wire.TxnResults
	spec := call{method: http.MethodPost, path: "/v1/chord/txn", queued: !admission.ChangesLock(ops), readOnly: wire.OnlyReads(ops), advice: "read the transaction's keys to check the outcome"}
	if err := c.exchangeJSON(ctx, spec, in, &answer); err != nil {
		return nil, err
	}
	res := &backend.TxnResult{Results: make([]backend.TxnOpResult, len(answer.Results))}
	for i, one := range answer.Results {
		e := one.Entry.ToBackendAsIs()
		if e.Value == nil && e.ModifyIndex > 0 && one.Op < len(ops) && slices.Contains(verbsWithValues, ops[one.Op].Verb) {
			e.Value = []byte{} // The value is empty, not absent.
		}
		res.Results[i] = backend.TxnOpResult{Op: one.Op, Entry: e}
	}
	return res, nil
}
