package kv

import (
	"context"
	"slices"
	"sync/atomic"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/txn"
	"github.com/chord-plugin/chord-plugin/chord/internal/replica"
	"github.com/chord-plugin/chord-plugin/gossip"
	"github.com/chord-plugin/chord-plugin/internal/admission"
	"github.com/chord-plugin/chord-plugin/internal/host/hostkeys"
)

var verbs = map[backend.Verb]txn.Verb{
	backend.VerbSet: txn.Set, backend.VerbCAS: txn.CAS,
	backend.VerbDelete: txn.Delete, backend.VerbDeleteCAS: txn.DeleteCAS, backend.VerbDeleteTree: txn.DeleteTree,
	backend.VerbGet: txn.Get, backend.VerbGetOrEmpty: txn.GetOrEmpty, backend.VerbGetTree: txn.GetTree,
	backend.VerbCheckIndex: txn.CheckIndex, backend.VerbCheckNotExists: txn.CheckNotExists,
	backend.VerbCheckSession: txn.CheckSession, backend.VerbLock: txn.Lock, backend.VerbUnlock: txn.Unlock,
}

// Txn runs operations as one atomic transaction.
func (s *Service) Txn(ctx context.Context, ops []backend.TxnOp) (*backend.TxnResult, error) {
	if err := s.core.Limits.CheckTxn(ops); err != nil {
		return nil, err
	}
	s.spendAllowance(ctx, ops...)
	return s.admitAndRun(ctx, ops)
}

// admitAndRun runs valid operations as one transaction.
func (s *Service) admitAndRun(ctx context.Context, ops []backend.TxnOp) (*backend.TxnResult, error) {
	ctx, err := s.core.BindTerm(ctx, "")
	if err != nil {
		return nil, err
	}
	leave, err := s.replica.AdmitBytes(ctx, "", admission.ValueBytes(ops))
	if err != nil {
		return nil, err
	}
	defer leave()
	admit := s.replica.Admit
	if admission.ChangesLock(ops) {
		admit = s.lockGate.Enter
	}
	pass, err := admit(ctx, "")
	if err != nil {
		return nil, err
	}
	defer pass.Leave()
	res, err := s.runOrForward(ctx, pass, ops)
	if err != nil || !acquiresLock(ops) {
		return res, err
	}
	s.beginTakeover()
	if err := s.supersede(ctx, ops, res); err != nil {
		return nil, err
	}
	return res, nil
}

// runOrForward runs an admitted transaction at the node that should coordinate it.
func (s *Service) runOrForward(ctx context.Context, pass *admission.Pass, ops []backend.TxnOp) (*backend.TxnResult, error) {
	checksLock := func(op backend.TxnOp) bool { return !s.fencing.Enforces(op.Fence) } // A member of 0.7.0 would not.
	if mayForward(ops) && !slices.ContainsFunc(ops, checksLock) {
		if s.holdsVotes() {
			return s.runAtMember(ctx, pass, ops, false)
		}
		if res, err := s.forwardToNearest(ctx, ops); err != errNotForwarded {
			return res, err
		}
	}
	return s.run(ctx, metered{s.replica.Registers(ctx)}, ops)
}

// metered is the registers of a transaction whose results may be much larger than its operations.
type metered struct{ replica.Registers }

// ChargeResults is called by txn.Coordinator.Run before it commits.
func (m metered) ChargeResults(bytes int) error { return admission.ChargeResult(m.Ctx, bytes) }

// run runs a transaction with this node as its coordinator.
func (s *Service) run(ctx context.Context, r txn.Registers, ops []backend.TxnOp) (*backend.TxnResult, error) {
	unraised, err := s.unraised(ctx, ops)
	if err != nil {
		return nil, err
	}
	txnOps := s.toOps(ops, unraised)
	for i := range txnOps {
		if op := &txnOps[i]; op.Fenced { // no shard sees this write, so record its rejection here
			s.fencing.RecordRefusal("refused", &register.Refusal{Key: op.Key, From: s.core.ID.Node(), Fence: op.Fence, InForce: s.fencing.InForce(op.Fence.Key)})
		}
	}
	results, err := s.replica.Coordinator().Run(r, txnOps)
	if txn.KindOf(err) == txn.Fenced {
		// Nothing was changed. Refresh the fences and run again, so that the error names each outdated
		// operation. The other fences may have been dropped, so this run checks their locks.
		unraised = map[backend.Fence]bool{}
		for i := range ops {
			if lock := ops[i].Fence.Key; lock != "" {
				unraised[ops[i].Fence] = true
				if err := s.fencing.Refresh(ctx, lock); err != nil {
					return nil, err
				}
			}
		}
		results, err = s.replica.Coordinator().Run(r, s.toOps(ops, unraised))
	}
	if err != nil {
		return nil, core.ToBackendError(err, backend.TxnConflict)
	}
	results = slices.DeleteFunc(results, func(r txn.Result) bool { return ops[r.Op].Verb == backend.VerbGetTree && hostkeys.InJournal(r.Key) })
	res := &backend.TxnResult{Results: make([]backend.TxnOpResult, len(results))}
	for i := range results {
		res.Results[i] = opResult(ops[results[i].Op].Verb, &results[i])
	}
	return res, nil
}

// toOps converts ops to the form that package txn takes.
func (s *Service) toOps(ops []backend.TxnOp, unraised map[backend.Fence]bool) []txn.Op {
	txnOps := make([]txn.Op, len(ops))
	for i := range ops {
		op := &ops[i]
		txnOps[i] = txn.Op{Verb: verbs[op.Verb], Key: op.Key, Data: op.Value, Flags: op.Flags, Index: op.Index, Session: sessionID(op.Session), Fence: register.Fence(op.Fence), Fenced: s.fencing.Outdated(op.Fence)}
		txnOps[i].MayKeepIndex, txnOps[i].Unraised = op.MayKeepIndex, unraised[op.Fence]
		if op.Verb == backend.VerbSet || op.Verb == backend.VerbCAS {
			txnOps[i].Expires = op.ExpiresAfter
		}
	}
	return txnOps
}

// opResult converts the result of one operation. Only reads return a value.
func opResult(verb backend.Verb, res *txn.Result) backend.TxnOpResult {
	e := core.ToEntryCopy(res.Key, &res.Value)
	if e == nil {
		e = &backend.Entry{Key: res.Key}
	}
	switch verb {
	case backend.VerbGet, backend.VerbGetOrEmpty, backend.VerbGetTree:
	default:
		e.Value = nil
	}
	return backend.TxnOpResult{Op: res.Op, Entry: e}
}

// Begin starts an interactive transaction. It may be minutes old when it commits; see txn.Config.Life.
func (s *Service) Begin(ctx context.Context, opts backend.TxOptions) (backend.Tx, error) {
	ctx, err := s.core.BindTerm(ctx, "")
	if err != nil {
		return nil, err
	}
	tx, err := s.replica.Coordinator().Begin(s.replica.Registers(ctx), opts.ReadOnly)
	if err != nil {
		return nil, core.ToBackendError(err, backend.TxnConflict)
	}
	return &transaction{service: s, term: core.TermOf(ctx), sem: make(chan struct{}, 1), tx: tx}, nil
}

// transaction is an interactive transaction.
type transaction struct {
	service *Service
	// term is the term in which the transaction began. It cannot read or commit in any other.
	term *core.Term
	// sem is a semaphore that admits one call at a time.
	sem chan struct{}
	tx  *txn.Tx
	// ended is set once Commit or Rollback has acquired sem, or has given up waiting for it.
	ended atomic.Bool
}

// acquire waits until no other call is in progress. It fails if the transaction, the node or ctx has ended.
func (t *transaction) acquire(ctx context.Context, key string) error {
	if t.ended.Load() {
		return txnDoneError(key)
	}
	if err := backend.CheckContext(ctx, key); err != nil {
		return err
	}
	select {
	case t.sem <- struct{}{}:
	case <-ctx.Done():
		return backend.WithContextError(ctx, backend.Errorf(backend.NoQuorum, key, "an earlier call in the transaction is still waiting for the owners"))
	}
	err := t.service.core.CheckOpen(ctx, key)
	if t.ended.Load() { // this error takes precedence
		err = txnDoneError(key)
	}
	if err != nil {
		t.release()
	}
	return err
}

func (t *transaction) release() { <-t.sem }

func txnDoneError(key string) error {
	return backend.Errorf(backend.TxnDone, key, "the transaction was already committed or rolled back; begin another")
}

// call runs f in the transaction's term, once no other call is in progress.
func (t *transaction) call(ctx context.Context, key string, f func(r replica.Registers) error) error {
	if err := t.acquire(ctx, key); err != nil {
		return err
	}
	defer t.release()
	return t.inTerm(ctx, key, f)
}

// inTerm runs one call in the transaction's term.
func (t *transaction) inTerm(ctx context.Context, key string, f func(r replica.Registers) error) error {
	if !t.term.Over() {
		err := core.ToBackendError(f(t.service.replica.Registers(t.term.Bind(ctx))), backend.TxnConflict)
		if code := backend.CodeOf(err); !t.term.Over() || code != backend.NotReady && code != backend.NoQuorum {
			return backend.WithContextError(ctx, err)
		}
	}
	return backend.Errorf(backend.TxnConflict, key, "%s after the transaction began, so it cannot commit; begin another", t.term.EndReason())
}

// admitted passes a call that asks the ring through admission control.
func (t *transaction) admitted(key string, f func(r replica.Registers) error) func(r replica.Registers) error {
	return func(r replica.Registers) error {
		pass, err := t.service.replica.Admit(r.Ctx, key)
		if err != nil {
			return err
		}
		defer pass.Leave()
		return f(r)
	}
}

// Get implements backend.Tx.
func (t *transaction) Get(ctx context.Context, key string) (e *backend.Entry, err error) {
	if err := t.service.core.Limits.CheckKey(key); err != nil {
		return nil, err
	}
	err = t.call(ctx, key, t.admitted(key, func(r replica.Registers) error {
		v, err := t.tx.Get(r, key)
		if err == nil {
			e = core.ToEntryCopy(key, &v)
		}
		return err
	}))
	return e, err
}

// List implements backend.Tx.
func (t *transaction) List(ctx context.Context, q backend.ListQuery) (res *backend.ListResult, err error) {
	if err := t.service.core.Limits.CheckList(q); err != nil {
		return nil, err
	}
	err = t.call(ctx, q.Prefix, t.admitted(q.Prefix, func(r replica.Registers) error {
		items, more, err := t.tx.List(r, txn.Query{Prefix: q.Prefix, Separator: q.Separator, After: q.After, Limit: max(q.Limit, 0), Values: q.Values})
		if err != nil {
			return err
		}
		res = &backend.ListResult{Items: make([]backend.ListItem, len(items)), More: more, Index: t.tx.Newest()}
		for i := range items {
			it := &items[i]
			res.Items[i] = backend.ListItem{Name: it.Name, Folded: it.Folded}
			if q.Values && !it.Folded {
				res.Items[i].Entry = core.ToEntryCopy(it.Name, &it.Value)
			}
		}
		res.Truncate(q.Bytes)
		return nil
	}))
	return hostkeys.Hide(res), err
}

// Put implements backend.Tx.
func (t *transaction) Put(ctx context.Context, key string, value []byte, opts backend.PutOptions) error {
	if err := t.service.core.Limits.CheckTxPut(key, value, opts); err != nil {
		return err
	}
	t.service.spendAllowance(ctx, backend.TxnOp{Verb: backend.VerbSet, Key: key, Value: value})
	return t.call(ctx, key, func(r replica.Registers) error {
		return t.tx.Fenced(register.Fence(opts.Fence), func() error { return t.tx.Put(r, key, value, opts.Flags, opts.ExpiresAfter) })
	})
}

// Delete implements backend.Tx.
func (t *transaction) Delete(ctx context.Context, key string, opts backend.DeleteOptions) error {
	if err := t.service.core.Limits.CheckTxDelete(key, opts); err != nil {
		return err
	}
	return t.call(ctx, key, func(r replica.Registers) error {
		return t.tx.Fenced(register.Fence(opts.Fence), func() error { return t.tx.Delete(r, key) })
	})
}

// Commit implements backend.Tx.
func (t *transaction) Commit(ctx context.Context) error {
	return t.end(ctx, func() error {
		leave, err := t.service.replica.AdmitBytes(ctx, "", t.tx.WrittenBytes())
		if err != nil {
			return err
		}
		defer leave()
		return t.inTerm(ctx, "", t.admitted("", func(r replica.Registers) error { return t.service.commit(r, t.tx) }))
	})
}

// Rollback implements backend.Tx.
func (t *transaction) Rollback(ctx context.Context) error {
	return t.end(ctx, func() error { return core.ToBackendError(t.tx.Rollback(), backend.TxnConflict) })
}

// end runs f as the transaction's last call. It waits for a call in progress, but only until ctx ends. The
// transaction is over whatever end returns.
func (t *transaction) end(ctx context.Context, f func() error) error {
	err := t.acquire(ctx, "")
	if err == nil {
		defer t.release()
	}
	if t.ended.Swap(true) {
		return txnDoneError("")
	}
	if err != nil {
		return err
	}
	return f()
}

// fullDiskRewrite is how many bytes of values a transaction should rewrite on a full disk. Beyond that it
// repeatedly waits for compactions, and may outlast its caller's timeout.
const fullDiskRewrite = 32 << 20

// HasRoomToRewrite reports whether the members have enough disk space for a transaction to rewrite all keys
// under prefix. It reads values only while a disk is full.
func (s *Service) HasRoomToRewrite(ctx context.Context, prefix string) (bool, error) {
	isFull := func(g gossip.Node) bool { return g.Full && s.core.Answers(&g) }
	if !s.core.DiskFull() && !slices.ContainsFunc(s.core.Gossip.Members(), isFull) {
		return true, nil
	}
	q := backend.ListQuery{Prefix: prefix, Values: true, Limit: max(1, fullDiskRewrite/s.core.Limits.MaxValueSize)}
	for keys, bytes := 0, 0; ; {
		page, err := s.list.List(ctx, q)
		if err != nil {
			return false, err
		}
		for _, item := range page.Items {
			keys, bytes, q.After = keys+1, bytes+len(item.Entry.Value), item.Name
		}
		if bytes > fullDiskRewrite || keys > txn.MaxTree {
			return false, nil
		}
		if !page.More || len(page.Items) == 0 {
			return true, nil
		}
	}
}
