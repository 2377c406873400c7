package server

import (
	"context"
	"errors"
	"slices"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/acl"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/wire"
	"github.com/chord-plugin/chord-plugin/internal/extension"
)

// Txn rejects a transaction unless the caller may perform every operation. A get-tree is always allowed,
// and returns only the keys that the caller may read.
func (g aclBackend) Txn(ctx context.Context, ops []backend.TxnOp) (res *backend.TxnResult, err error) {
	c := callerOf(ctx)
	defer func() {
		err = redactError(ctx, err)
		c.auditOperations(ops, err)
	}()
	r, err := c.rights(ctx)
	if err != nil {
		return nil, err
	}
	asked := ops
	if c.endsWithFailingOp {
		asked = ops[:len(ops)-1]
	}
	if err := authorizeOps(r, asked); err != nil {
		return nil, err
	}
	if slices.ContainsFunc(ops, func(op backend.TxnOp) bool { return op.Verb == backend.VerbGetTree }) {
		return g.txnWithTrees(ctx, r, ops)
	}
	return g.inner.(backend.Transactional).Txn(ctx, ops)
}

// authorizeOps returns an error that lists the operations that r does not allow.
func authorizeOps(r *acl.Rights, ops []backend.TxnOp) error {
	var failed []backend.OpError
	for i, op := range ops {
		var err error
		switch rule, declared := verbTable[op.Verb]; {
		case !declared:
			err = backend.Errorf(backend.Invalid, op.Key, "there is no verb %.64q; the verbs are %v", op.Verb, backend.Verbs())
		case rule.tree && rule.level == acl.Write:
			err = mayAll(r, rule.level, acl.Key, op.Key)
		case !rule.tree && !r.May(rule.level, acl.Key, op.Key):
			err = denied(r, rule.level, acl.Key, op.Key)
		}
		if err == nil {
			err = mayUseFence(r, op.Fence)
		}
		if err != nil {
			e := wire.BackendError(err)
			failed = append(failed, backend.OpError{Op: i, Code: e.Code, Key: op.Key, Message: e.Message})
		}
	}
	if len(failed) > 0 {
		return backend.OpsError(failed)
	}
	return nil
}

// auditOperations records the writes of a transaction that ended with err.
func (c *caller) auditOperations(ops []backend.TxnOp, err error) {
	if c.h.cfg.Audit == nil || c.endpoint.audit.key != nil { // A route for a single key logs a single entry.
		return
	}
	own := map[int]*backend.Error{}
	if e, ok := errors.AsType[*backend.Error](err); ok {
		for _, op := range e.Ops {
			own[op.Op] = &backend.Error{Code: op.Code, Key: op.Key, Message: op.Message}
		}
	}
	for i, op := range ops {
		if verbTable[op.Verb].level == acl.Write {
			c.audit.operations = append(c.audit.operations, auditedOperation{"txn " + string(op.Verb), op.Key, writeOptions(op.ExpiresAfter, op.Fence), own[i]})
		}
	}
}

// txnWithTrees runs a transaction that reads trees. It reads only their readable parts, rejects trees that
// are too large for a response, and shares the slots of large listings.
func (g aclBackend) txnWithTrees(ctx context.Context, r *acl.Rights, ops []backend.TxnOp) (*backend.TxnResult, error) {
	narrowed, origin := narrowTrees(r, g.Limits(), ops)
	if len(narrowed) > backend.MaxTxnOps {
		return nil, backend.Errorf(backend.TooLarge, "", "the transaction has too many operations: each get-tree counts once for every separate key or prefix under it that the token may read, which makes %d, and the limit is %d; use narrower prefixes", len(narrowed), backend.MaxTxnOps)
	}
	for _, op := range ops {
		if op.Verb == backend.VerbGetTree && !r.MayAll(acl.Read, acl.Key, op.Key) {
			callerOf(ctx).filtered.Store(true)
		}
	}
	if len(narrowed) == 0 {
		return &backend.TxnResult{}, nil
	}
	res, err := g.runTrees(ctx, narrowed)
	if e := (*backend.Error)(nil); errors.As(err, &e) && len(e.Ops) > 0 {
		renumbered := *e
		renumbered.Ops = slices.Clone(e.Ops)
		for i := range renumbered.Ops {
			renumbered.Ops[i].Op = origin[renumbered.Ops[i].Op]
		}
		return nil, &renumbered
	}
	if err != nil {
		return nil, err
	}
	visible := res.Results[:0]
	for _, one := range res.Results {
		one.Op = origin[one.Op]
		if ops[one.Op].Verb != backend.VerbGetTree || r.May(acl.Read, acl.Key, one.Entry.Key) && exists(one.Entry) {
			visible = append(visible, one)
		}
	}
	res.Results = visible
	return res, nil
}

// exists distinguishes a key's entry from the placeholder that get-or-empty returns for a missing key.
func exists(e *backend.Entry) bool { return e.ModifyIndex != 0 || e.Value != nil }

// narrowTrees replaces each get-tree by reads of the readable roots under it. origin holds, for
// each resulting operation, the position in ops that it came from.
func narrowTrees(r *acl.Rights, limits backend.Limits, ops []backend.TxnOp) (narrowed []backend.TxnOp, origin []int) {
	for i, op := range ops {
		if op.Verb != backend.VerbGetTree {
			narrowed, origin = append(narrowed, op), append(origin, i)
			continue
		}
		// A rule may name a string that is not a valid key.
		roots := slices.DeleteFunc(r.ReadableRoots(op.Key), func(root acl.Root) bool {
			return limits.CheckPrefix(root.Name) != nil || root.Exact && root.Name == ""
		})
		for _, root := range roots {
			if op.Key, op.Verb = root.Name, backend.VerbGetTree; root.Exact {
				op.Verb = backend.VerbGetOrEmpty
			}
			narrowed, origin = append(narrowed, op), append(origin, i)
		}
	}
	return narrowed, origin
}

// runTrees runs a transaction whose trees must fit into a response. Measuring them takes an extra listing,
// so it first runs the transaction on the condition that they are small, if the backend supports that.
func (g aclBackend) runTrees(ctx context.Context, ops []backend.TxnOp) (*backend.TxnResult, error) {
	if bounded, ok := g.inner.(extension.BoundedTransactional); ok {
		trees := 0
		for _, op := range ops {
			if op.Verb == backend.VerbGetTree {
				trees++
			}
		}
		res, err := bounded.TxnWithin(ctx, ops, max(1, g.h.maxBytes/smallListing/max(1, trees)))
		// Lifting the bound helps only if there is a tree, and the operations themselves are within the limits.
		if backend.CodeOf(err) != backend.TooLarge || trees == 0 || g.Limits().CheckTxn(ops) != nil {
			return res, err
		}
	}
	if err := g.admitTrees(ctx, ops); err != nil {
		return nil, err
	}
	return g.inner.(backend.Transactional).Txn(ctx, ops)
}

// admitTrees returns TooLarge if the get-tree operations would read more than a response may hold. Unless
// the trees are small, it holds a listing slot until the response has been sent.
func (g aclBackend) admitTrees(ctx context.Context, ops []backend.TxnOp) error {
	small := g.h.maxBytes / smallListing
	if size, err := g.measureTrees(ctx, ops, small); err != nil || size <= small {
		return err
	}
	if err := g.h.acquireListingSlot(ctx, ""); err != nil {
		return err
	}
	context.AfterFunc(ctx, g.h.releaseListingSlot)
	size, err := g.measureTrees(ctx, ops, g.h.maxBytes)
	if err == nil && size > g.h.maxBytes {
		return backend.Errorf(backend.TooLarge, "", "the trees that this transaction reads have more than %d bytes of names and values; use narrower prefixes, or page with /v1/chord/list", g.h.maxBytes)
	}
	return err
}

// measureTrees returns the total number of bytes that the get-tree operations would read. It stops counting
// once the total exceeds limit.
func (g aclBackend) measureTrees(ctx context.Context, ops []backend.TxnOp, limit int) (size int, err error) {
	sizes := map[string]int{}
	for _, op := range ops {
		if op.Verb != backend.VerbGetTree || size > limit {
			continue
		}
		if _, measured := sizes[op.Key]; !measured {
			if sizes[op.Key], err = g.measureTree(ctx, op.Key, limit-size); err != nil {
				return 0, err
			}
		}
		size += sizes[op.Key]
	}
	return size, nil
}

// measureTree returns the size of the tree under prefix. It stops counting once the size exceeds limit.
func (g aclBackend) measureTree(ctx context.Context, prefix string, limit int) (size int, err error) {
	for q := (backend.ListQuery{Prefix: prefix, Values: true}); size <= limit; {
		page, err := listBounded(ctx, g.inner, q, g.Limits(), g.h.maxBytes/smallListing)
		if err != nil {
			return 0, err
		}
		if size += page.Size(); !page.More || len(page.Items) == 0 {
			break
		}
		q.After = page.Items[len(page.Items)-1].Name
	}
	return size, nil
}
