package server

import (
	"bytes"
	"context"
	"errors"
	"net/http"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/acl"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/wire"
	"github.com/chord-plugin/chord-plugin/internal/base/admission"
)

// In Consul, a write of what a key already holds keeps its modify index and wakes nobody. A backend gives every write a
// new index, so the server replaces such a write with a linearizable read, which is when it takes effect. The caller may
// be undoing a write that has timed out and is still at one owner, so the ring first accepts the value again.
//
// Most writes do change something, and must not pay a round trip for that read. A stale read, which is local at an
// owner, therefore comes first. If that is out of date or fails, the write merely gets a new index.

// compareWorkers is how many keys of a transaction are read at once.
const compareWorkers = 16

var errChanges = errors.New("the write may change the key")

// A reaffirmer is a backend that can override the earlier writes of a key without giving it a new index; see
// chord.Instance.Reaffirm. Any other backend gets every write.
type reaffirmer interface {
	Reaffirm(ctx context.Context, key string) error
}

// isStored reports whether op would leave the entry e as it is, apart from its index.
func isStored(op backend.TxnOp, e *backend.Entry) bool {
	if e == nil || e.ExpiresAfter != 0 || e.Flags != op.Flags || !bytes.Equal(e.Value, op.Value) {
		return false
	}
	switch op.Verb {
	case backend.VerbSet:
		return true
	case backend.VerbCAS:
		return e.ModifyIndex == op.Index
	case backend.VerbLock:
		return e.Session != "" && e.Session == op.Session
	}
	return false
}

// findStored returns the modify index of op's key if it already holds what op would write, and otherwise 0. It checks
// no permission.
func (h *Handler) findStored(ctx context.Context, op backend.TxnOp, opts backend.GetOptions) uint64 {
	if op.ExpiresAfter != 0 || op.Fence != (backend.Fence{}) {
		return 0 // Only a write restarts a lifetime, or checks a fence.
	}
	// A value of another size differs, and the request has no budget for a larger one.
	ctx = admission.WithMeter(ctx, func(size int) error {
		if size != len(op.Value) {
			return errChanges
		}
		return nil
	})
	e, err := h.unchecked.Get(ctx, op.Key, opts)
	if err != nil || !isStored(op, e) {
		return 0 // If the error persists, the write reports it.
	}
	return e.ModifyIndex
}

// unchangedIndex returns the modify index of the key of a PUT that need not be written, and otherwise 0.
func (h *Handler) unchangedIndex(r *http.Request, op backend.TxnOp) uint64 {
	if r.Header.Get(wire.HeaderKey) != "" {
		return 0 // httpapi.Client sends that header. As a backend, it promises a new index for each write.
	}
	ring, ok := h.unchecked.(reaffirmer)
	if !ok {
		return 0
	}
	ctx := r.Context()
	if mayWrite(ctx, op.Key, op.Fence) != nil || h.findStored(ctx, op, backend.GetOptions{Stale: true}) == 0 {
		return 0
	}
	if ring.Reaffirm(ctx, op.Key) != nil {
		return 0
	}
	return h.findStored(ctx, op, backend.GetOptions{})
}

// asChecks returns a transaction that checks the indexes of the keys that ops would write, if none of those seems to
// change. It has the same results as ops, or fails with Conflict.
func (h *Handler) asChecks(ctx context.Context, ops []backend.TxnOp) (checks []backend.TxnOp, ok bool) {
	ring, ok := h.unchecked.(reaffirmer)
	if !ok {
		return nil, false
	}
	var writes []int
	for i, op := range ops {
		switch {
		case op.Verb == backend.VerbSet, op.Verb == backend.VerbCAS:
			writes = append(writes, i)
		case verbTable[op.Verb].level != acl.Read:
			return nil, false
		}
	}
	if len(writes) == 0 {
		return nil, false
	}
	checks = slices.Clone(ops)
	compare := func(ctx context.Context, i int) error {
		index := h.findStored(ctx, ops[i], backend.GetOptions{Stale: true})
		if index == 0 {
			return errChanges
		}
		checks[i] = backend.TxnOp{Verb: backend.VerbCheckIndex, Key: ops[i].Key, Index: index}
		return nil
	}
	if compare(ctx, writes[0]) != nil { // For most transactions, this one read is the whole cost.
		return nil, false
	}
	if forEachOp(ctx, writes[1:], compare) != nil {
		return nil, false
	}
	reaffirm := func(ctx context.Context, i int) error { return ring.Reaffirm(ctx, ops[i].Key) }
	return checks, forEachOp(ctx, writes, reaffirm) == nil
}

// forEachOp calls do concurrently for some positions in a transaction, and returns the first error.
func forEachOp(ctx context.Context, positions []int, do func(ctx context.Context, i int) error) error {
	calls, ctx := errgroup.WithContext(ctx)
	calls.SetLimit(compareWorkers)
	for _, i := range positions {
		calls.Go(func() error { return do(ctx, i) })
	}
	return calls.Wait()
}
