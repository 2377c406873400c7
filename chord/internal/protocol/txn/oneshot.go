package txn

import (
	"errors"
	"slices"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
)

// Run runs a one-shot transaction. If checks fail, the error is a *Failed that lists all of them. A
// transaction that loses a conflict is retried with its original age before Run gives up with Conflict.
func (c *Coordinator) Run(r Registers, ops []Op) ([]Result, error) {
	if err := check(ops); err != nil {
		return nil, err
	}
	if len(ops) == 1 && ops[0].isSingleChange() {
		return c.runOne(r, &ops[0])
	}
	end := needsReads
	if v := voterOf(r); v != nil && fitsVote(ops) {
		var results []Result
		var err error
		if results, end, err = c.runOnPeeks(r, v, ops); err != nil || end == committed {
			return results, err
		}
	}
	var id ID
	var contested []string
	var paused *pauses
	if !slices.ContainsFunc(ops, func(op Op) bool { return op.Verb.Writes() }) {
		paused = &pauses{}
		defer paused.resume()
	}
	began, pause := r.Now(), c.cfg.Pause
	for tried := began; ; tried = r.Now() {
		o := c.newOneShot(r, id, ops)
		// Only the first attempt may try a vote, because only intents let the oldest transaction win.
		o.tx.intentsOnly = id.Attempt > 0 || end == needsIntents
		o.tx.guards, o.tx.contested, o.tx.paused = id.Attempt > 0, contested, paused
		results, err := o.attempt(ops)
		var e *Error
		if !errors.As(err, &e) || e.Kind != Conflict {
			return results, markContended(err, tried-began, r.Now()-tried)
		}
		id = o.tx.id // the commit assigns it, and counts its own retries in it
		if id.Attempt++; id.Attempt >= maxAttempts || r.Now()-began > c.cfg.Memory {
			return nil, err
		}
		contested = append(contested, e.Key)
		lostAt := r.Now()
		if !e.by.IsZero() {
			err = c.await(r, e.by, id)
		} else {
			err = r.Sleep(pause)
			pause = c.nextPause(pause)
		}
		if err != nil {
			return nil, markContended(unavailable("", err), lostAt-began, r.Now()-lostAt)
		}
	}
}

// fitsVote reports whether the operations write, and name all of their keys.
func fitsVote(ops []Op) bool {
	return slices.ContainsFunc(ops, func(op Op) bool { return op.Verb.Writes() }) &&
		!slices.ContainsFunc(ops, func(op Op) bool { return op.Verb == GetTree || op.Verb == DeleteTree })
}

// isSingleChange reports whether the operation can run as one change to one register.
func (op *Op) isSingleChange() bool {
	return !op.Unraised && (op.Verb == Set || op.Verb == CAS || op.Verb == Delete || op.Verb == DeleteCAS)
}

func (c *Coordinator) runOne(r Registers, op *Op) ([]Result, error) {
	if op.Fenced {
		return nil, &Failed{[]OpError{{Op: 0, Key: op.Key, Fault: FaultFenced}}}
	}
	w := op.change()
	w.If, w.Index = op.Verb == CAS || op.Verb == DeleteCAS, op.Index
	w.Fences = fencesOf(op.Fence)
	res, err := c.changeOne(r, op.Key, w)
	switch {
	case err != nil:
		return nil, err
	case res.Outcome == register.Refused:
		return nil, &Failed{[]OpError{{Op: 0, Key: op.Key, Fault: op.indexFault(res.Index != 0), Index: res.Index}}}
	case w.Remove:
		return nil, nil
	}
	return []Result{{Key: op.Key, Value: res.Value}}, nil
}

// change returns the change that the operation writes.
func (op *Op) change() register.Change {
	if op.Verb == Delete || op.Verb == DeleteCAS {
		return register.Change{Remove: true}
	}
	return register.Change{Data: slices.Clone(op.Data), Flags: op.Flags, Expires: op.Expires, MayKeepIndex: op.MayKeepIndex}
}

func (op *Op) indexFault(exists bool) Fault {
	switch {
	case !exists:
		return FaultMissing
	case op.Index == 0:
		return FaultExists
	}
	return FaultIndex
}

// oneShot is one attempt of a one-shot transaction.
type oneShot struct {
	tx      *Tx
	r       Registers
	results []Result
	failed  []OpError
	// own lists the indexes in results of the values that the transaction wrote itself. treeKeys counts the
	// keys that DeleteTree has deleted.
	own      []int
	treeKeys int
	// multiOp is set if the transaction has more than one operation.
	multiOp bool
	// sessions caches the sessions that have been read.
	sessions map[string]register.Session
}

func (c *Coordinator) newOneShot(r Registers, id ID, ops []Op) *oneShot {
	o := &oneShot{tx: c.begin(r, id), r: r, multiOp: len(ops) > 1, sessions: map[string]register.Session{}}
	o.tx.oneShot = true
	return o
}

// attempt runs the operations once, on linearizable reads, and commits them.
func (o *oneShot) attempt(ops []Op) ([]Result, error) {
	if err := o.prefetch(ops); err != nil {
		return nil, err
	}
	if err := o.runAll(ops); err != nil {
		return nil, err
	}
	if len(o.failed) > 0 {
		if err := o.tx.validateReadOnly(o.r); err != nil {
			return nil, err
		}
		return nil, &Failed{o.failed}
	}
	if err := o.chargeResults(); err != nil {
		return nil, err
	}
	after, err := o.tx.Commit(o.r)
	if err != nil {
		return nil, err
	}
	return o.resultsAfter(after), nil
}

// runAll runs the operations in order.
func (o *oneShot) runAll(ops []Op) error {
	for i := range ops {
		if err := o.run(i, &ops[i]); err != nil {
			return err
		}
	}
	return nil
}

// resultMeter is an optional interface of Registers, for a caller that bounds the memory of results.
type resultMeter interface {
	// ChargeResults is called with the size of the results' keys and values, before each attempt to commit. If it
	// returns an error, Run returns that error, and the transaction has had no effect.
	ChargeResults(bytes int) error
}

func (o *oneShot) chargeResults() error {
	meter, ok := o.r.(resultMeter)
	if !ok {
		return nil
	}
	bytes := 0
	for i := range o.results {
		bytes += len(o.results[i].Key) + len(o.results[i].Value.Data)
	}
	return meter.ChargeResults(bytes)
}

// resultsAfter returns the results, given the values that the written keys have after the commit.
func (o *oneShot) resultsAfter(after map[string]register.Value) []Result {
	for _, i := range o.own {
		res := &o.results[i]
		if v, ok := after[res.Key]; ok && v.Live { // otherwise the key was created and deleted again
			v.Data, v.Flags, v.Expires = res.Value.Data, res.Value.Flags, res.Value.Expires
			res.Value = v
		}
	}
	return o.results
}

// prefetch reads concurrently all keys that the operations will inspect.
func (o *oneShot) prefetch(ops []Op) error {
	var keys []string
	for i := range ops {
		if !ops[i].Verb.blind() && !slices.Contains(keys, ops[i].Key) {
			keys = append(keys, ops[i].Key)
		}
		if ops[i].Unraised && !slices.Contains(keys, ops[i].Fence.Key) {
			keys = append(keys, ops[i].Fence.Key)
		}
	}
	values := make([]register.Value, len(keys))
	err := o.r.Each(len(keys), func(i int) error {
		var err error
		values[i], err = o.tx.c.read(o.r, keys[i], true)
		return err
	})
	for i, key := range keys {
		if err == nil {
			err = o.tx.recordRead(key, values[i])
		}
	}
	return err
}

// get returns the value that the transaction sees at a key, and whether the transaction wrote it.
func (o *oneShot) get(key string) (v register.Value, own bool, err error) {
	w, own := o.tx.writes[key]
	if own && (w.Remove || w.Take || w.Fresh) {
		return w.Preview(&register.Value{}), true, nil
	}
	if v, err = o.tx.read(o.r, key); own {
		v = w.Preview(&v)
	}
	return v, own, err
}

// run runs one operation and records its result or its fault.
func (o *oneShot) run(i int, op *Op) error {
	switch fault, err := o.addFence(op); {
	case err != nil:
		return err
	case fault != 0:
		o.failed = append(o.failed, OpError{Op: i, Key: op.Key, Fault: fault})
		return nil
	}
	switch op.Verb {
	case Set:
		return o.store(i, op, op.change())
	case Delete:
		return o.tx.Delete(o.r, op.Key)
	case GetTree, DeleteTree:
		return o.tree(i, op)
	}
	v, own, err := o.get(op.Key)
	if err != nil {
		return err
	}
	fault, err := o.check(op, &v)
	if err != nil {
		return err
	}
	if fault != 0 {
		o.failed = append(o.failed, OpError{Op: i, Key: op.Key, Fault: fault, Index: v.Index()})
		return nil
	}
	switch op.Verb {
	case CAS:
		return o.store(i, op, op.change())
	case DeleteCAS:
		return o.tx.Delete(o.r, op.Key)
	case Lock, Unlock:
		return o.store(i, op, o.lockChange(op, &v))
	case CheckNotExists:
		return nil
	case CheckIndex, CheckSession:
		v.Data = nil
	}
	o.result(Result{Op: i, Key: op.Key, Value: v}, own)
	return nil
}

// check returns the fault of an operation on v, or 0. A value that the transaction wrote itself has no
// index yet, so it matches no index.
func (o *oneShot) check(op *Op, v *register.Value) (Fault, error) {
	switch op.Verb {
	case CAS, DeleteCAS:
		if v.Live != (op.Index != 0) || v.Index() != op.Index {
			return op.indexFault(v.Live), nil
		}
	case CheckIndex:
		if !v.Live || op.Index == 0 || v.Index() != op.Index {
			return op.indexFault(v.Live), nil
		}
	case Get:
		if !v.Live {
			return FaultMissing, nil
		}
	case CheckNotExists:
		if v.Live {
			return FaultExists, nil
		}
	case CheckSession, Lock, Unlock:
		return o.checkHolder(op, v)
	}
	return 0, nil
}

func (o *oneShot) result(res Result, own bool) {
	if own && res.Value.Live {
		o.own = append(o.own, len(o.results))
	}
	o.results = append(o.results, res)
}

// store buffers a write and its result.
func (o *oneShot) store(i int, op *Op, w register.Change) error {
	if err := o.tx.write(o.r, op.Key, w); err != nil {
		return err
	}
	v := w.Preview(&register.Value{})
	v.Data = nil
	o.result(Result{Op: i, Key: op.Key, Value: v}, true)
	return nil
}

func (o *oneShot) tree(i int, op *Op) error {
	q := Query{Prefix: op.Key, Values: op.Verb == GetTree}
	if op.Verb == DeleteTree {
		q.Limit = max(1, MaxTree+1-o.treeKeys) // one extra key is enough to detect the overflow
	}
	items, _, err := o.tx.List(o.r, q)
	if err != nil {
		return err
	}
	if op.Verb == DeleteTree {
		if o.treeKeys += len(items); o.treeKeys > MaxTree {
			o.failed = append(o.failed, OpError{Op: i, Key: op.Key, Fault: FaultTree})
			return nil
		}
	}
	for _, item := range items {
		if op.Verb == GetTree {
			_, own := o.tx.writes[item.Name]
			o.result(Result{Op: i, Key: item.Name, Value: item.Value}, own)
		} else if err := o.tx.Delete(o.r, item.Name); err != nil {
			return err
		}
	}
	return nil
}
