package lists

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/integration/internal/crew"
	"github.com/chord-plugin/chord-plugin/internal/testutil/history"
)

// attempt is a transaction in progress.
type attempt struct {
	l      *Lists
	rng    *rand.Rand
	at     crew.Target
	ops    []history.Op
	fences []backend.Fence
	// sent is set once the transaction can take effect.
	sent bool
}

// txnKinds lists the kinds of transactions and their relative frequencies.
var txnKinds = []struct {
	weight int
	do     func(*attempt, context.Context) error
}{{1, (*attempt).get}, {1, (*attempt).list}, {4, (*attempt).oneShot}, {4, (*attempt).interactive}}

// client runs one transaction and records it.
func (l *Lists) client(rng *rand.Rand, id int, at crew.Target) {
	ctx, cancel := crew.Call(l.cfg.Timeout)
	defer cancel()
	a := &attempt{l: l, rng: rng, at: at}
	kind, n := 0, rng.IntN(10)
	for ; n >= txnKinds[kind].weight; kind++ {
		n -= txnKinds[kind].weight
	}
	t := history.Txn{Name: fmt.Sprintf("client %d at %s", id, at.Name), Call: l.Now(), Outcome: history.Committed}
	err := txnKinds[kind].do(a, ctx)
	switch code := backend.CodeOf(err); {
	case err == nil:
	case code == backend.UnknownOutcome && a.sent:
		t.Outcome = history.Indeterminate
	default:
		t.Outcome = history.Aborted
		if !isCleanFailure(err) {
			l.WentWrong("transaction of %s: %v", t.Name, err)
		}
	}
	t.Return, t.Ops = l.Now(), a.ops
	l.mu.Lock()
	l.done = append(l.done, record{t, a.fences})
	l.mu.Unlock()
	if err != nil {
		l.Pause(retryPause)
	}
	if t.Outcome == history.Committed {
		l.CountCommit()
	}
}

// isCleanFailure reports whether err is an acceptable failure that leaves no effect. A member that
// restarted during the transaction returns TxnDone. An unknown outcome here comes from a write in a
// transaction that was never committed.
func isCleanFailure(err error) bool {
	switch code := backend.CodeOf(err); code {
	case backend.Conflict, backend.TxnConflict, backend.TxnDone, backend.Fenced, backend.UnknownOutcome:
		return true
	default:
		return crew.Nothing(code)
	}
}

func (a *attempt) key() string { return a.l.keys[a.rng.IntN(len(a.l.keys))] }

// prefix returns the prefix of a random branch, or occasionally of all keys.
func (a *attempt) prefix() string {
	if a.rng.IntN(8) == 0 {
		return prefix
	}
	key := a.key()
	return key[:strings.LastIndex(key, "/")+1]
}

// append records an append of a new value to key, and returns the encoded list to write.
func (a *attempt) append(key string, to []int) []byte {
	a.l.mu.Lock()
	a.l.value++
	v := a.l.value
	a.l.mu.Unlock()
	a.ops = append(a.ops, history.Append(key, v))
	return []byte(strings.Trim(fmt.Sprint(append(slices.Clip(to), v)), "[]"))
}

func (a *attempt) get(ctx context.Context) error {
	key := a.key()
	e, err := a.at.Backend.Get(ctx, key, backend.GetOptions{})
	if err == nil {
		a.ops = []history.Op{history.Read(key, parse(e)...)}
	}
	return err
}

func (a *attempt) list(ctx context.Context) error {
	prefix := a.prefix()
	list, err := a.at.Backend.List(ctx, backend.ListQuery{Prefix: prefix, Values: true})
	if err == nil {
		a.ops = a.l.listed(prefix, list.Items)
	}
	return err
}

// listed converts a listing into a read of every key under prefix.
func (l *Lists) listed(prefix string, items []backend.ListItem) (ops []history.Op) {
	found := map[string]*backend.Entry{}
	for _, it := range items {
		found[it.Name] = it.Entry
	}
	for _, key := range l.keys {
		if strings.HasPrefix(key, prefix) {
			ops = append(ops, history.Read(key, parse(found[key])...))
		}
	}
	return ops
}

// oneShot reads keys individually, and then appends to some of them on condition that none has changed.
func (a *attempt) oneShot(ctx context.Context) error {
	fences := a.l.recentFences(a.rng)
	var ops []backend.TxnOp
	for len(ops) < 1+a.rng.IntN(4)+len(fences) {
		key := a.key()
		if slices.ContainsFunc(ops, func(op backend.TxnOp) bool { return op.Key == key }) {
			continue
		}
		e, err := a.at.Backend.Get(ctx, key, backend.GetOptions{})
		if err != nil {
			return err
		}
		op := backend.TxnOp{Verb: backend.VerbCheckNotExists, Key: key}
		if e != nil {
			op.Verb, op.Index = backend.VerbCheckIndex, e.ModifyIndex
		}
		a.ops = append(a.ops, history.Read(key, parse(e)...))
		if n := len(ops); n < len(fences) || a.rng.IntN(2) == 0 {
			op.Verb, op.Value = backend.VerbCAS, a.append(key, parse(e))
			if n < len(fences) {
				op.Fence = fences[n]
				a.fences = append(a.fences, op.Fence)
			}
		}
		ops = append(ops, op)
	}
	a.sent = true
	_, err := a.at.Backend.(backend.Transactional).Txn(ctx, ops)
	return err
}

// interactive reads, lists and appends in an interactive transaction.
func (a *attempt) interactive(ctx context.Context) error {
	fences := a.l.recentFences(a.rng)
	tx, err := a.at.Backend.(backend.Transactional).Begin(ctx, backend.TxOptions{})
	if err != nil {
		return err
	}
	for range 1 + a.rng.IntN(4) + len(fences) {
		if len(fences) == 0 && a.rng.IntN(6) == 0 {
			err = a.listIn(ctx, tx)
		} else {
			err = a.update(ctx, tx, &fences)
		}
		if err != nil {
			_ = tx.Rollback(ctx) // if this fails, the member ends the transaction itself
			return err
		}
	}
	a.sent = true
	return tx.Commit(ctx)
}

func (a *attempt) listIn(ctx context.Context, tx backend.Tx) error {
	prefix := a.prefix()
	list, err := tx.List(ctx, backend.ListQuery{Prefix: prefix, Values: true})
	if err == nil {
		a.ops = append(a.ops, a.l.listed(prefix, list.Items)...)
	}
	return err
}

// update reads a key and usually appends to it, using the next fence if one is left.
func (a *attempt) update(ctx context.Context, tx backend.Tx, fences *[]backend.Fence) error {
	key := a.key()
	e, err := tx.Get(ctx, key)
	if err != nil {
		return err
	}
	a.ops = append(a.ops, history.Read(key, parse(e)...))
	var opts backend.PutOptions
	if r := *fences; len(r) > 0 {
		opts.Fence, *fences = r[0], r[1:]
		a.fences = append(a.fences, opts.Fence)
	} else if a.rng.IntN(3) == 0 {
		return nil
	}
	return tx.Put(ctx, key, a.append(key, parse(e)), opts)
}
