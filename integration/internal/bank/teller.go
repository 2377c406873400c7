package bank

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/integration/internal/crew"
)

// teller makes transfers, one at a time.
type teller struct {
	bank *Bank
	id   int
	rng  *rand.Rand
	// log holds every transfer that the teller has attempted. A transfer's mark is its position in the log,
	// counting from 1.
	log []*transfer
	// mark is the mark of the last committed transfer. index is the modify index of the mark's key before
	// the current transfer.
	mark  int
	index uint64
	// broken is set once the teller has read an impossible mark. It then stops working.
	broken bool
}

// transfer is one attempt to move money.
type transfer struct {
	// changes maps account numbers to the change in their balance. It is nil for a no-op that only prevents
	// the previous transfer from committing late.
	changes map[int]int
	// call is when the transfer began, and end is when its outcome became known.
	call, end time.Duration
	outcome   outcome
	// how and member are the method and target of the attempt. err is the error that it returned.
	how, member string
	err         error
}

// outcome is the result of a transfer.
type outcome int

const (
	// aborted means that the transfer had no effect and never will.
	aborted outcome = iota
	// committed means that the whole transfer took effect.
	committed
	// indeterminate means that the transfer may still take effect. Only the last transfer in a log can stay
	// in this state.
	indeterminate
)

// String formats the transfer on one line.
func (x *transfer) String() string {
	s := fmt.Sprintf("%s at %s, %.3f .. %.3f s", x.how, x.member, x.call.Seconds(), x.end.Seconds())
	if x.err != nil {
		s += fmt.Sprintf(" (%v)", x.err)
	}
	return s
}

// transferMethods lists the kinds of transfers: from one account and from a whole branch, each as a
// one-shot and as an interactive transaction. sent reports whether the transaction may have taken effect
// despite err.
var transferMethods = []struct {
	name string
	do   func(*teller, crew.Target, *transfer) (sent bool, err error)
}{
	{"transfer", (*teller).oneShot},
	{"interactive transfer", (*teller).interactive},
	{"clearance", (*teller).clear},
	{"interactive clearance", (*teller).clearInteractive},
}

// transfer makes one transfer.
func (t *teller) transfer(at crew.Target) {
	if t.broken {
		return
	}
	n := t.rng.IntN(2)
	if t.rng.IntN(16) == 0 {
		n += 2
	}
	method := transferMethods[n]
	x := &transfer{call: t.bank.Now(), how: method.name, member: at.Name, outcome: indeterminate, changes: map[int]int{}}
	t.log = append(t.log, x)
	sent, err := false, t.readMark(at)
	if err == nil {
		sent, err = method.do(t, at, x)
	}
	x.err, x.end = err, t.bank.Now()
	switch {
	case err == nil:
		t.markCommitted(x)
	case t.broken:
		x.outcome = aborted
		t.bank.WentWrong("teller %d: %v", t.id, x)
	case t.bank.isCleanFailure(err):
		x.outcome = aborted
	case backend.CodeOf(err) == backend.UnknownOutcome && sent:
		t.resolve(x)
	default:
		t.bank.WentWrong("teller %d: %s: %v", t.id, x, err)
		t.resolve(x)
	}
	if err != nil && !errors.Is(err, errSkip) {
		t.bank.Pause(retryPause)
	}
}

// markCommitted records that x, the last transfer in the log, has committed.
func (t *teller) markCommitted(x *transfer) {
	x.outcome, t.mark = committed, len(t.log)
	t.bank.CountCommit()
}

// readMark reads the teller's mark, which must match its last committed transfer.
func (t *teller) readMark(at crew.Target) error {
	ctx, cancel := crew.Call(t.bank.cfg.Timeout)
	defer cancel()
	e, err := at.Backend.Get(ctx, markKey(t.id), backend.GetOptions{})
	if err != nil {
		return err
	}
	if e == nil || string(e.Value) != strconv.Itoa(t.mark) {
		t.broken = true
		return fmt.Errorf("WRONG MARK: got %v, want the mark of transfer %d: %v", e, t.mark, t.last())
	}
	t.index = e.ModifyIndex
	return nil
}

// last returns the last committed transfer, or nil.
func (t *teller) last() *transfer {
	if t.mark == 0 {
		return nil
	}
	return t.log[t.mark-1]
}

// resolve determines whether x, the last transfer in the log, has committed. If it has not, resolve writes
// the next mark under the same condition, so that x can no longer commit. It retries until it knows the
// outcome or the workload stops.
func (t *teller) resolve(x *transfer) {
	for x.outcome == indeterminate && t.bank.Pause(retryPause) {
		if at, ok := t.bank.Any(t.rng); ok {
			t.resolveAt(at, x)
		}
	}
}

// resolveAt makes one attempt to resolve x at a target.
func (t *teller) resolveAt(at crew.Target, x *transfer) {
	ctx, cancel := crew.Call(t.bank.cfg.Timeout)
	defer cancel()
	own, instead := len(t.log), len(t.log)+1
	_, err := at.Backend.Put(ctx, markKey(t.id), []byte(strconv.Itoa(instead)), backend.PutOptions{If: backend.IfIndex(t.index)})
	mark := instead
	if backend.CodeOf(err) == backend.Conflict {
		var e *backend.Entry
		if e, err = at.Backend.Get(ctx, markKey(t.id), backend.GetOptions{}); err == nil && e != nil {
			mark, err = strconv.Atoi(string(e.Value))
		}
	}
	switch code := backend.CodeOf(err); {
	case err == nil && mark == own:
		x.end = t.bank.Now()
		t.markCommitted(x)
	case err == nil && mark == instead:
		x.outcome, x.end = aborted, t.bank.Now()
		void := &transfer{call: x.call, end: x.end, how: "no-op", member: at.Name}
		t.log = append(t.log, void)
		t.markCommitted(void)
	case err == nil:
		x.outcome, t.broken = aborted, true
		t.bank.WentWrong("WRONG MARK: teller %d has mark %d at %s, want %d or %d: %v", t.id, mark, at.Name, own, instead, x)
	case code != backend.UnknownOutcome && !crew.Nothing(code):
		t.bank.WentWrong("teller %d resolving %v at %s: %v", t.id, x, at.Name, err)
	}
}

// plan picks two accounts, and whether to transfer half or all of the first one's balance.
func (t *teller) plan() (from, to int, amount func(have int) int) {
	from = t.rng.IntN(len(t.bank.names))
	to = (from + 1 + t.rng.IntN(len(t.bank.names)-1)) % len(t.bank.names)
	all := t.rng.IntN(8) == 0
	return from, to, func(have int) int {
		if all {
			return have
		}
		return (have + 1) / 2
	}
}

// encodeBalance returns the value for a balance of n, or nil if the account is to be deleted.
func encodeBalance(n int) []byte {
	if n == 0 {
		return nil
	}
	return []byte(strconv.Itoa(n))
}

// balanceOp returns an operation that sets an account's balance to n, provided that its entry is still e. e
// is nil for an absent account.
func balanceOp(name string, e *backend.Entry, n int) backend.TxnOp {
	op := backend.TxnOp{Verb: backend.VerbCAS, Key: name, Value: encodeBalance(n)}
	if e != nil {
		op.Index = e.ModifyIndex
	}
	if op.Value == nil {
		op.Verb = backend.VerbDeleteCAS
	}
	return op
}

// markOp returns the operation that writes the mark of the last transfer in the log.
func (t *teller) markOp() backend.TxnOp {
	return backend.TxnOp{Verb: backend.VerbCAS, Key: markKey(t.id), Index: t.index, Value: []byte(strconv.Itoa(len(t.log)))}
}

// oneShot transfers money between two accounts in a one-shot transaction.
func (t *teller) oneShot(at crew.Target, x *transfer) (sent bool, err error) {
	ctx, cancel := crew.Call(t.bank.cfg.Timeout)
	defer cancel()
	from, to, amount := t.plan()
	entries, have, err := t.bank.accounts(ctx, at, from, to)
	if err != nil {
		return false, err
	}
	n := amount(have[0])
	if n == 0 {
		return false, errSkip
	}
	x.changes[from], x.changes[to] = -n, n
	ops := []backend.TxnOp{
		balanceOp(t.bank.names[from], entries[0], have[0]-n), balanceOp(t.bank.names[to], entries[1], have[1]+n), t.markOp(),
	}
	t.rng.Shuffle(len(ops), func(i, j int) { ops[i], ops[j] = ops[j], ops[i] })
	_, err = transactional(at).Txn(ctx, ops)
	return true, err
}

// accounts reads accounts individually.
func (b *Bank) accounts(ctx context.Context, at crew.Target, numbers ...int) (entries []*backend.Entry, have []int, err error) {
	for _, n := range numbers {
		e, err := at.Backend.Get(ctx, b.names[n], backend.GetOptions{})
		if err != nil {
			return nil, nil, err
		}
		held, err := balance(e)
		if err != nil {
			return nil, nil, err
		}
		entries, have = append(entries, e), append(have, held)
	}
	return entries, have, nil
}

// interactive transfers money between two accounts in an interactive transaction.
func (t *teller) interactive(at crew.Target, x *transfer) (sent bool, err error) {
	from, to, amount := t.plan()
	return t.bank.inTx(at, backend.TxOptions{}, func(ctx context.Context, tx backend.Tx) error {
		var have [2]int
		for i, n := range []int{from, to} {
			e, err := tx.Get(ctx, t.bank.names[n])
			if err == nil {
				have[i], err = balance(e)
			}
			if err != nil {
				return err
			}
		}
		n := amount(have[0])
		if n == 0 {
			return errSkip
		}
		x.changes[from], x.changes[to] = -n, n
		if err := t.writeMark(ctx, tx); err != nil {
			return err
		}
		if err := write(ctx, tx, t.bank.names[from], have[0]-n); err != nil {
			return err
		}
		return write(ctx, tx, t.bank.names[to], have[1]+n)
	})
}

// write writes or deletes an account.
func write(ctx context.Context, tx backend.Tx, name string, n int) error {
	if v := encodeBalance(n); v != nil {
		return skipIfUnknown(tx.Put(ctx, name, v, backend.PutOptions{}))
	}
	return skipIfUnknown(tx.Delete(ctx, name, backend.DeleteOptions{}))
}

// skipIfUnknown turns an unknown outcome of a write within a transaction into errSkip. The transaction may
// or may not have recorded the write, so the caller rolls it back.
func skipIfUnknown(err error) error {
	if backend.CodeOf(err) == backend.UnknownOutcome {
		return errSkip
	}
	return err
}

// writeMark reads and writes the teller's mark within tx.
func (t *teller) writeMark(ctx context.Context, tx backend.Tx) error {
	e, err := tx.Get(ctx, markKey(t.id))
	if err != nil {
		return err
	}
	if e == nil || e.ModifyIndex != t.index {
		return errSkip // a stale read, which Commit would reject
	}
	return skipIfUnknown(tx.Put(ctx, markKey(t.id), []byte(strconv.Itoa(len(t.log))), backend.PutOptions{}))
}

// planClearance picks a branch to empty, and an account in another branch to receive its money.
func (t *teller) planClearance() (branch, to int) {
	accounts := t.bank.cfg.Accounts
	branch = t.rng.IntN(t.bank.cfg.Branches)
	to = (branch*accounts + accounts + t.rng.IntN(len(t.bank.names)-accounts)) % len(t.bank.names)
	return branch, to
}

// clear moves all money in a branch to an account of another branch, in a one-shot transaction.
func (t *teller) clear(at crew.Target, x *transfer) (sent bool, err error) {
	ctx, cancel := crew.Call(t.bank.cfg.Timeout)
	defer cancel()
	branch, to := t.planClearance()
	numbers := []int{to}
	for i := range t.bank.cfg.Accounts {
		numbers = append(numbers, branch*t.bank.cfg.Accounts+i)
	}
	entries, have, err := t.bank.accounts(ctx, at, numbers...)
	if err != nil {
		return false, err
	}
	var ops []backend.TxnOp
	sum := 0
	for i, n := range numbers[1:] {
		op := backend.TxnOp{Verb: backend.VerbCheckNotExists, Key: t.bank.names[n]}
		if e := entries[i+1]; e != nil {
			op.Verb, op.Index = backend.VerbCheckIndex, e.ModifyIndex
			x.changes[n] = -have[i+1]
		}
		sum += have[i+1]
		ops = append(ops, op)
	}
	if sum == 0 {
		return false, errSkip
	}
	x.changes[to] = sum
	ops = append(ops, backend.TxnOp{Verb: backend.VerbDeleteTree, Key: branchPrefix(branch)}, balanceOp(t.bank.names[to], entries[0], have[0]+sum), t.markOp())
	_, err = transactional(at).Txn(ctx, ops)
	return true, err
}

// clearInteractive is like clear, but uses an interactive transaction.
func (t *teller) clearInteractive(at crew.Target, x *transfer) (sent bool, err error) {
	branch, to := t.planClearance()
	return t.bank.inTx(at, backend.TxOptions{}, func(ctx context.Context, tx backend.Tx) error {
		list, err := tx.List(ctx, backend.ListQuery{Prefix: branchPrefix(branch), Values: true})
		if err != nil {
			return err
		}
		sum := 0
		for _, it := range list.Items {
			n, err := balance(it.Entry)
			if err != nil {
				return err
			}
			sum += n
			x.changes[t.bank.account[it.Name]] = -n
			if err := write(ctx, tx, it.Name, 0); err != nil {
				return err
			}
		}
		if sum == 0 {
			return errSkip
		}
		e, err := tx.Get(ctx, t.bank.names[to])
		if err != nil {
			return err
		}
		have, err := balance(e)
		if err != nil {
			return err
		}
		x.changes[to] = sum
		if err := write(ctx, tx, t.bank.names[to], have+sum); err != nil {
			return err
		}
		return t.writeMark(ctx, tx)
	})
}
