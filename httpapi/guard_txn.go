package httpapi

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/access"
)

// Txn refuses a transaction unless the caller may carry out every operation. A get-tree is
// always allowed, and returns only the keys that the caller may read.
func (g guard) Txn(ctx context.Context, ops []backend.TxnOp) (res *backend.TxnResult, err error) {
	c := callerOf(ctx)
	defer func() { c.auditOperations(ops, err) }()
	r, err := c.rights(ctx)
	if err != nil {
		return nil, err
	}
	if err := mayCarryOut(r, ops); err != nil {
		return nil, err
	}
	if slices.ContainsFunc(ops, func(op backend.TxnOp) bool { return op.Verb == backend.VerbGetTree }) {
		return g.txnWithTrees(ctx, r, ops)
	}
	return g.own.(backend.Transactional).Txn(ctx, ops)
}

// mayCarryOut returns an error that lists the operations which the rights do not allow.
func mayCarryOut(r *access.Rights, ops []backend.TxnOp) error {
	var failed []backend.OpError
	for i, op := range ops {
		var err error
		switch rule, declared := verbTable[op.Verb]; {
		case !declared:
			err = backend.Errorf(backend.Invalid, op.Key, "there is no verb %q; the verbs are %v", op.Verb, backend.Verbs())
		case rule.tree && rule.level == access.Write:
			err = mayAll(r, rule.level, access.Key, op.Key)
		case !rule.tree && !isNever(op) && !r.May(rule.level, access.Key, op.Key):
			err = denied(r, rule.level, access.Key, op.Key)
		}
		if err == nil {
			err = mayUseFence(r, op.Fence)
		}
		if err != nil {
			e := wrapped(err)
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
	if c.h.cfg.Audit == nil || c.endpoint.audit.key != nil { // A route for one key logs one line.
		return
	}
	var e *backend.Error
	own := map[int]*backend.Error{}
	if errors.As(err, &e) {
		for _, op := range e.Ops {
			own[op.Op] = &backend.Error{Code: op.Code, Key: op.Key, Message: op.Message}
		}
	}
	for i, op := range ops {
		if verbTable[op.Verb].level == access.Write {
			c.audit.operations = append(c.audit.operations, auditedOperation{"txn " + string(op.Verb), op.Key, own[i]})
		}
	}
}

// txnWithTrees carries out a transaction that reads trees. It reads only their readable parts,
// refuses trees that are too large for a response, and takes turns with large listings.
func (g guard) txnWithTrees(ctx context.Context, r *access.Rights, ops []backend.TxnOp) (*backend.TxnResult, error) {
	narrowed, origin := narrowTrees(r, g.Limits(), ops)
	if err := g.h.place(ctx, ""); err != nil {
		return nil, err
	}
	size, err := g.measureTrees(ctx, narrowed)
	if size > g.h.maxBytes/smallListing && err == nil {
		context.AfterFunc(ctx, g.h.vacate) // when the response has left
	} else {
		g.h.vacate()
	}
	if err != nil {
		return nil, err
	}
	for _, op := range ops {
		if op.Verb == backend.VerbGetTree && !r.MayAll(access.Read, access.Key, op.Key) {
			callerOf(ctx).filtered.Store(true)
		}
	}
	if len(narrowed) == 0 {
		return &backend.TxnResult{}, nil
	}
	res, err := g.own.(backend.Transactional).Txn(ctx, narrowed)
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
		if ops[one.Op].Verb != backend.VerbGetTree || r.May(access.Read, access.Key, one.Entry.Key) && exists(one.Entry) {
			visible = append(visible, one)
		}
	}
	res.Results = visible
	return res, nil
}

// exists tells the entry of a key from what get-or-empty returns for a missing one.
func exists(e *backend.Entry) bool { return e.ModifyIndex != 0 || e.Value != nil }

// narrowTrees replaces each get-tree by reads of the readable roots under it. origin holds, for
// each resulting operation, the position in ops that it came from.
func narrowTrees(r *access.Rights, limits backend.Limits, ops []backend.TxnOp) (narrowed []backend.TxnOp, origin []int) {
	spare := backend.MaxTxnOps - len(ops)
	for i, op := range ops {
		if op.Verb != backend.VerbGetTree {
			narrowed, origin = append(narrowed, op), append(origin, i)
			continue
		}
		// A rule may name what cannot be a key.
		roots := slices.DeleteFunc(r.ReadableRoots(op.Key), func(root access.Root) bool {
			return limits.CheckPrefix(root.Name) != nil || root.Exact && root.Name == ""
		})
		if len(roots)-1 > spare {
			roots = []access.Root{{Name: commonPrefix(roots)}}
		}
		spare -= len(roots) - 1
		for _, root := range roots {
			if op.Key, op.Verb = root.Name, backend.VerbGetTree; root.Exact {
				op.Verb = backend.VerbGetOrEmpty
			}
			narrowed, origin = append(narrowed, op), append(origin, i)
		}
	}
	return narrowed, origin
}

// measureTrees returns how many bytes the get-tree operations would read together, or TooLarge
// if that is more than a response may hold.
func (g guard) measureTrees(ctx context.Context, ops []backend.TxnOp) (size int, err error) {
	sizes := map[string]int{}
	for _, op := range ops {
		if op.Verb != backend.VerbGetTree {
			continue
		}
		if _, measured := sizes[op.Key]; !measured {
			if sizes[op.Key], err = g.measureTree(ctx, op.Key, g.h.maxBytes-size); err != nil {
				return 0, err
			}
		}
		if size += sizes[op.Key]; size > g.h.maxBytes {
			return 0, backend.Errorf(backend.TooLarge, op.Key, "the trees that this transaction reads have more than %d bytes of names and values; take narrower prefixes, or page with /v1/chord/list", g.h.maxBytes)
		}
	}
	return size, nil
}

// measureTree returns the size of the tree under prefix, or some size above limit.
func (g guard) measureTree(ctx context.Context, prefix string, limit int) (size int, err error) {
	for q := (backend.ListQuery{Prefix: prefix, Values: true}); size <= limit; {
		page, err := listBounded(ctx, g.own, q, g.Limits(), g.h.maxBytes/smallListing)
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

func (g guard) Begin(ctx context.Context, opts backend.TxOptions) (backend.Tx, error) {
	tx, err := g.own.(backend.Transactional).Begin(ctx, opts)
	if err != nil {
		return nil, err
	}
	return &guardedTx{tx: tx, h: g.h, writes: map[string]txWrite{}}, nil
}

// guardedTx is an interactive transaction in which each call needs the rights of its own caller.
type guardedTx struct {
	tx backend.Tx
	h  *Handler

	// mu is held during a write and the commit, so that the commit checks every write it applies.
	mu     sync.Mutex
	writes map[string]txWrite
}

// A txWrite is the last write of a key in an interactive transaction.
type txWrite struct {
	what  string
	fence backend.Fence
}

func (t *guardedTx) Get(ctx context.Context, key string) (*backend.Entry, error) {
	if err := callerOf(ctx).may(ctx, access.Read, access.Key, key); err != nil {
		return nil, err
	}
	return t.tx.Get(ctx, key)
}

func (t *guardedTx) List(ctx context.Context, q backend.ListQuery) (*backend.ListResult, error) {
	return t.h.listReadable(ctx, t.tx, q)
}

func (t *guardedTx) Put(ctx context.Context, key string, value []byte, opts backend.PutOptions) error {
	return t.write(ctx, key, txWrite{"tx put", opts.Fence}, func() error { return t.tx.Put(ctx, key, value, opts) })
}

func (t *guardedTx) Delete(ctx context.Context, key string, opts backend.DeleteOptions) error {
	return t.write(ctx, key, txWrite{"tx delete", opts.Fence}, func() error { return t.tx.Delete(ctx, key, opts) })
}

func (t *guardedTx) write(ctx context.Context, key string, w txWrite, do func() error) error {
	if err := mayWrite(ctx, key, w.fence); err != nil {
		return err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if err := do(); err != nil {
		return err
	}
	// The strings are cut from the request's URL, which they would keep in memory.
	w.fence.Key = strings.Clone(w.fence.Key)
	t.writes[strings.Clone(key)] = w
	return nil
}

// Commit rolls the transaction back unless the caller may still make all of its writes.
func (t *guardedTx) Commit(ctx context.Context) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	c := callerOf(ctx)
	var refusal error
	for _, key := range slices.Sorted(maps.Keys(t.writes)) {
		op := auditedOperation{what: t.writes[key].what, key: key}
		if refusal == nil {
			if refusal = mayWrite(ctx, key, t.writes[key].fence); refusal != nil {
				op.err = wrapped(refusal)
			}
		}
		if t.h.cfg.Audit != nil {
			c.audit.operations = append(c.audit.operations, op)
		}
	}
	if refusal != nil {
		_ = t.tx.Rollback(ctx) // Even if this fails, nobody can commit the transaction any more.
		return refusal
	}
	return t.tx.Commit(ctx)
}

func (t *guardedTx) Rollback(ctx context.Context) error { return t.tx.Rollback(ctx) }
