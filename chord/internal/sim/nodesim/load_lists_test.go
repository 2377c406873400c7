//go:build nodesim

package nodesim

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/internal/testutil/history"
)

// A folder has listsPerFolder lists. The callers move on to the next one after callsPerFolder calls.
const listsPerFolder, callsPerFolder = 5, 150

// lists is the workload that appends unique numbers to lists, in every way that the interface offers. It must
// be strictly serializable, and snapshots and the change feed must agree with it.
type lists struct {
	*callers
	txns []history.Txn
	// acked is the longest acknowledged length of each list.
	acked     map[string]int
	snapshots map[string]map[string][]int
}

func newLists(c *callers) *lists {
	l := &lists{callers: c, acked: map[string]int{}, snapshots: map[string]map[string][]int{}}
	c.audits = append(c.audits, audit{l.readAll, l.check})
	return l
}

func startLists(c *callers) {
	l := newLists(c)
	c.loop(6, 300*ms, l.step)
	c.loop(rand.N(2), 2*time.Second, l.snapshot)
	c.loop(rand.N(2), 300*ms, l.follower())
	startIncrements(c, l.judgePoint)
}

// listTxn records what one call reads and appends.
type listTxn struct {
	history.Txn
	l       *lists
	folder  string
	keys    []string // all of the folder, in random order
	lengths map[string]int
}

func (l *lists) begin() *listTxn {
	t := &listTxn{l: l, lengths: map[string]int{}, folder: fmt.Sprintf("l/%d/", max(0, len(l.txns)/callsPerFolder-rand.N(6)/5))}
	for _, i := range rand.Perm(listsPerFolder) {
		t.keys = append(t.keys, fmt.Sprint(t.folder, i))
	}
	t.Call = l.now()
	return t
}

func (t *listTxn) read(key string, e *backend.Entry) {
	t.Ops = append(t.Ops, history.Read(key, numbers(e)...))
}

func (t *listTxn) readAll(entries map[string]*backend.Entry, err error) error {
	for _, key := range t.keys {
		t.read(key, entries[key])
	}
	return err
}

// grow returns the list in e with a new number.
func (t *listTxn) grow(key string, e *backend.Entry) []byte {
	list := append(numbers(e), t.l.unique())
	t.Ops, t.lengths[key] = append(t.Ops, history.Append(key, list[len(list)-1])), len(list)
	return encode(list...)
}

func (t *listTxn) end(name string, outcome history.Outcome, _ error) {
	if t.Name, t.Outcome, t.Return = name, outcome, t.l.now(); outcome != history.Committed {
		t.Ops, t.lengths = slices.DeleteFunc(t.Ops, func(o history.Op) bool { return o.Value == 0 }), nil
	}
	for key, n := range t.lengths {
		t.l.acked[key] = max(t.l.acked[key], n)
	}
	t.l.txns = append(t.l.txns, t.Txn)
	t.l.logf("     %v", t.Ops)
}

func (l *lists) step() {
	t, kind := l.begin(), pick("get", "cas", "cas", "txn", "txn", "txn", "gets", "tx", "tx", "tx list", "list", "list", "tree")
	t.end(l.call(kind, func(ctx context.Context, s storage) error {
		switch key := t.keys[0]; kind {
		case "get", "cas":
			e, err := s.Get(ctx, key, backend.GetOptions{})
			if t.read(key, e); err == nil && kind == "cas" {
				_, err = s.Put(ctx, key, t.grow(key, e), backend.PutOptions{If: backend.IfIndex(orEmpty(e).ModifyIndex)})
			}
			return err
		case "txn", "gets":
			return t.oneShot(ctx, s, kind == "txn")
		case "tx", "tx list":
			return t.interactive(ctx, s, kind == "tx list")
		}
		return t.readAll(readPrefix(ctx, s, t.folder, kind))
	}))
}

func (t *listTxn) oneShot(ctx context.Context, s storage, writes bool) error {
	var ops []backend.TxnOp
	for i, key := range t.keys[:2+rand.N(2)] {
		op := backend.TxnOp{Verb: backend.VerbGetOrEmpty, Key: key}
		if writes && (i == 0 || oneIn(2)) {
			e, err := s.Get(ctx, key, backend.GetOptions{Stale: oneIn(8)})
			if err != nil {
				return err
			}
			t.read(key, e)
			op.Verb, op.Index, op.Value = backend.VerbCAS, orEmpty(e).ModifyIndex, t.grow(key, e)
		}
		ops = append(ops, op)
	}
	res, err := s.Txn(ctx, ops)
	for i, op := range ops {
		if err == nil && op.Verb == backend.VerbGetOrEmpty {
			t.read(op.Key, res.Results[i].Entry)
		}
	}
	return err
}

func (t *listTxn) interactive(ctx context.Context, s storage, list bool) error {
	tx, err := s.Begin(ctx, backend.TxOptions{})
	if err != nil {
		return err
	}
	defer tx.Rollback(ctx)
	if list {
		if err := t.readAll(byName(tx.List(ctx, backend.ListQuery{Prefix: t.folder, Values: true}))); err != nil {
			return err
		}
	}
	for _, key := range t.keys[:2+rand.N(2)] {
		e, err := tx.Get(ctx, key)
		if t.read(key, e); err == nil && oneIn(2) {
			err = tx.Put(ctx, key, t.grow(key, e), backend.PutOptions{})
		}
		if err != nil {
			return err
		}
	}
	return tx.Commit(ctx)
}

// requireAcked checks that a copy of the lists is no older than acked.
func (l *lists) requireAcked(name string, got map[string][]int, acked map[string]int) {
	for key, n := range acked {
		if len(got[key]) < n {
			l.failf("safety", "%s has %d numbers in %s, but %d were acknowledged before", name, len(got[key]), key, n)
		}
	}
}

func (l *lists) snapshot() {
	acked, got := maps.Clone(l.acked), map[string][]int{}
	name, _, err := l.callAt("snapshot", func(ctx context.Context, p *process) error {
		return p.node.ReadInstant(ctx, func(at ringadmin.Instance) error {
			return at.Each("l/", true, func(e *ringadmin.InstantEntry) error { got[e.Key] = numbers(&e.Entry); return nil })
		})
	})
	if err == nil {
		l.requireAcked(name, got, acked)
		l.snapshots[name] = got
	}
}

// judgePoint is a pointJudge that treats a point like a snapshot.
func (l *lists) judgePoint() func(name string, point map[string]string) {
	acked := maps.Clone(l.acked)
	return func(name string, point map[string]string) {
		got := map[string][]int{}
		for key, value := range point {
			if strings.HasPrefix(key, "l/") {
				got[key] = numbers(&backend.Entry{Value: []byte(value)})
			}
		}
		l.requireAcked(name, got, acked)
		l.snapshots[name] = got
	}
}

// follower returns the step of a caller that keeps a copy of the lists by the change feed.
func (l *lists) follower() func() {
	var cursor backend.Cursor
	cache := map[string][]int{}
	return func() {
		acked := maps.Clone(l.acked)
		var res *backend.ChangesResult
		name, _, err := l.callAt("changes", func(ctx context.Context, p *process) (err error) {
			res, err = p.node.Changes(ctx, backend.ChangesQuery{Prefix: "l/", Cursor: cursor, Wait: pick(0, 300*ms)})
			if err != nil || cursor != "" && len(res.Keys) == 0 {
				return err
			}
			entries, err := readPrefix(ctx, p.node, "l/", "list")
			for key, e := range entries {
				if cursor == "" || slices.Contains(res.Keys, key) {
					cache[key] = numbers(e)
				}
			}
			return err
		})
		if backend.CodeOf(err) == backend.TooOld {
			cursor = ""
		} else if err == nil {
			if cursor = res.Cursor; !res.More {
				l.requireAcked(name, cache, acked)
			}
		}
	}
}

func (l *lists) readAll() {
	for _, key := range slices.Sorted(maps.Keys(l.acked)) {
		t := l.begin()
		t.read(key, l.mustGet(key))
		t.end("the final read", history.Committed, nil)
	}
}

func (l *lists) check() {
	if err := history.Check(l.txns); err != nil {
		l.failf("safety", "%v", err)
	}
	for name, got := range l.snapshots {
		var newest, missed *history.Txn // the last call that it has, and the first acknowledgment that it lacks
		for _, t := range l.txns {
			has := map[bool]bool{}
			for _, op := range t.Ops {
				if op.Value != 0 {
					has[slices.Contains(got[op.Key], op.Value)] = true
				}
			}
			if has[true] && (has[false] || t.Outcome == history.Aborted) {
				l.failf("safety", "%s has a partial or refused transaction: %v", name, &t)
			}
			if has[true] && (newest == nil || t.Call > newest.Call) {
				newest = &t
			}
			if has[false] && t.Outcome == history.Committed && (missed == nil || t.Return < missed.Return) {
				missed = &t
			}
		}
		if newest != nil && missed != nil && missed.Return < newest.Call {
			l.failf("safety", "%s has %v, but lacks the earlier %v", name, newest, missed)
		}
	}
}
