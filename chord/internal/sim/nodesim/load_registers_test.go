//go:build nodesim

package nodesim

import (
	"context"
	crand "crypto/rand"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/testutil/history"
)

// The callers move on to a new folder after this many calls, which keeps the search for an order short.
const accessesPerFolder = 40

// In an access, a missing key has the value 0. These values stand for a key that it does not touch, and for
// one of which it saw only the name.
const untouched, present = -1, -2

// access is an atomic operation on the three keys of a folder.
type access struct {
	name       string
	saw, wrote [3]int
	// maybe is set if the outcome is unknown.
	maybe bool
}

var folderModel = porcupine.Model{
	Init: func() any { return [3]int{} },
	Step: func(state, in, _ any) (bool, any) {
		s, a := state.([3]int), in.(*access)
		for i, v := range a.saw {
			if v >= 0 && v != s[i] || v == present && s[i] == 0 {
				return a.maybe, state
			}
		}
		for i, v := range a.wrote {
			if v >= 0 {
				s[i] = v
			}
		}
		return true, s
	},
}

// registers is the workload of blind writes and deletes, which lists cannot express. It must be linearizable.
type registers struct {
	*callers
	// root is the first part of the keys. If padded is set, some values are large enough for a block of their own.
	root   string
	padded bool
	// consul is set if the calls before the final reads use Consul's API, and repeat a few values.
	consul bool
	// weight counts the calls. Those with an unknown outcome count more, because each one doubles the search.
	weight  int
	folders map[int][]porcupine.Operation
	// unknown counts the writes with an unknown outcome in each folder.
	unknown map[int]int
}

func newRegisters(c *callers, root string) *registers {
	r := &registers{callers: c, root: root, folders: map[int][]porcupine.Operation{}, unknown: map[int]int{}}
	c.audits = append(c.audits, audit{r.readAll, r.check})
	return r
}

func startRegisters(c *callers) {
	r := newRegisters(c, "r")
	c.loop(5, 250*ms, func() {
		r.weight++
		r.step(c.machines, max(0, r.weight/accessesPerFolder-rand.N(8)/7),
			pick("get", "get", "put", "put", "create", "delete", "pop", "txn", "txn", "txn", "txn", "tx", "list", "names", "tree", "prune"))
	})
	c.loop(3, 4*time.Second, c.expire)
	c.loop(1, time.Second, c.watch)
}

// step makes one call of a kind at one of the machines. The kind "gets" makes one for each key.
func (r *registers) step(at []*machine, folder int, kind string) {
	if kind != "gets" {
		r.access(at, folder, kind, rand.N(3))
		return
	}
	for i := range 3 {
		r.access(at, folder, "get", i)
	}
}

// access makes a call, and adds it to the history. If it concerns one key, that is key i.
func (r *registers) access(at []*machine, folder int, kind string, i int) history.Outcome {
	none := [3]int{untouched, untouched, untouched}
	a, prefix, began := &access{saw: none, wrote: none}, fmt.Sprintf("%s/%d/", r.root, folder), r.now()
	name, outcome, err := r.send(at, kind+" "+prefix, func(ctx context.Context, s storage) error { return r.apply(ctx, s, a, prefix, kind, i) })
	r.logf("     saw %v, wrote %v", a.saw, a.wrote)
	op := porcupine.Operation{Input: a, Call: int64(began), Return: int64(r.now())}
	switch a.name = name; {
	case outcome == history.Aborted, err != nil && a.wrote == none:
		return history.Aborted
	case err != nil:
		a.maybe, op.Return = true, math.MaxInt64
		r.weight += accessesPerFolder / 8
		r.unknown[folder]++
	}
	r.folders[folder] = append(r.folders[folder], op)
	return outcome
}

// send makes a call with the workload's kind of client.
func (r *registers) send(at []*machine, what string, f func(context.Context, storage) error) (name string, _ history.Outcome, _ error) {
	if !r.consul || r.healthy != nil {
		return r.callAmong(at, what, f)
	}
	return r.callAtOneOf(at, "Consul's "+what, func(ctx context.Context, p *process) error { return f(ctx, p.consulClient()) })
}

func (r *registers) write(a *access, i int) []byte {
	a.wrote[i] = r.unique()
	if r.consul {
		a.wrote[i] = pick(1, 1, 1, 2, a.wrote[i])
	}
	value := encode(a.wrote[i])
	if r.padded && oneIn(6) {
		noise := make([]byte, 2500)
		crand.Read(noise)
		value = fmt.Appendf(value, " %x", noise)
	}
	return value
}

func (r *registers) apply(ctx context.Context, s storage, a *access, prefix, kind string, i int) error {
	switch key := fmt.Sprint(prefix, i); kind {
	case "get":
		e, err := s.Get(ctx, key, backend.GetOptions{})
		a.saw[i] = number(e)
		return err
	case "put":
		return errOf(s.Put(ctx, key, r.write(a, i), backend.PutOptions{}))
	case "create":
		a.saw[i] = 0
		return errOf(s.Put(ctx, key, r.write(a, i), backend.PutOptions{If: backend.IfAbsent()}))
	case "cas":
		e, err := s.Get(ctx, key, backend.GetOptions{})
		if err != nil {
			return err
		}
		a.saw[i] = number(e)
		return errOf(s.Put(ctx, key, r.write(a, i), backend.PutOptions{If: backend.IfIndex(orEmpty(e).ModifyIndex)}))
	case "delete":
		a.wrote[i] = 0
		return s.Delete(ctx, key, backend.DeleteOptions{})
	case "pop":
		a.wrote[i] = 0
		e, err := s.Pop(ctx, key)
		if err == nil {
			a.saw[i] = number(e)
		}
		return err
	case "prune":
		a.wrote = [3]int{}
		return errOf(s.Txn(ctx, []backend.TxnOp{{Verb: backend.VerbDeleteTree, Key: prefix}}))
	case "txn":
		return r.txn(ctx, s, a, prefix, func() int { return rand.N(8) })
	case "fill":
		return r.txn(ctx, s, a, prefix, func() int { return 0 })
	case "read txn":
		return r.txn(ctx, s, a, prefix, func() int { return 7 })
	case "tx":
		return r.interactive(ctx, s, a, prefix)
	}
	entries, err := readPrefix(ctx, s, prefix, kind)
	for i := range a.saw {
		e := entries[fmt.Sprint(prefix, i)]
		if a.saw[i] = number(e); kind == "names" && e != nil {
			a.saw[i] = present
		}
	}
	return err
}

// txn runs a one-shot transaction on two or three keys. For each, choose returns the case below.
func (r *registers) txn(ctx context.Context, s storage, a *access, prefix string, choose func() int) error {
	var ops []backend.TxnOp
	order := rand.Perm(3)[:2+rand.N(2)]
	for _, i := range order {
		op := backend.TxnOp{Key: fmt.Sprint(prefix, i), Verb: backend.VerbGetOrEmpty}
		switch choose() {
		case 0, 1, 2:
			op.Verb, op.Value = backend.VerbSet, r.write(a, i)
		case 3, 4:
			op.Verb, a.wrote[i] = backend.VerbDelete, 0
		case 5:
			op.Verb, a.saw[i] = backend.VerbCheckNotExists, 0
		}
		ops = append(ops, op)
	}
	res, err := s.Txn(ctx, ops)
	if err != nil {
		return err
	}
	for _, got := range res.Results {
		if ops[got.Op].Verb == backend.VerbGetOrEmpty {
			a.saw[order[got.Op]] = number(got.Entry)
		}
	}
	return nil
}

// interactive reads one key, and then sets or deletes the two others.
func (r *registers) interactive(ctx context.Context, s storage, a *access, prefix string) error {
	tx, err := s.Begin(ctx, backend.TxOptions{})
	if err != nil {
		return err
	}
	defer tx.Rollback(ctx)
	order := rand.Perm(3)
	e, err := tx.Get(ctx, fmt.Sprint(prefix, order[0]))
	if err != nil {
		return err
	}
	a.saw[order[0]] = number(e)
	for _, i := range order[1:] {
		if key := fmt.Sprint(prefix, i); oneIn(3) {
			a.wrote[i], err = 0, tx.Delete(ctx, key, backend.DeleteOptions{})
		} else {
			err = tx.Put(ctx, key, r.write(a, i), backend.PutOptions{})
		}
		if err != nil {
			return err
		}
	}
	return tx.Commit(ctx)
}

// readAll reads every key, including those that were deleted.
func (r *registers) readAll() {
	var calls sync.WaitGroup
	for _, folder := range slices.Sorted(maps.Keys(r.folders)) {
		calls.Go(func() {
			r.step(r.machines, folder, pick("names", "names", "read txn"))
			r.step(r.machines, folder, pick("gets", "list", "tree"))
		})
	}
	calls.Wait()
}

func (r *registers) check() {
	for _, folder := range slices.Sorted(maps.Keys(r.folders)) {
		if porcupine.CheckOperations(folderModel, r.folders[folder]) {
			continue
		}
		for _, op := range r.folders[folder] {
			r.logf("ACCESS %+v until %.4f", op.Input, time.Duration(op.Return).Seconds())
		}
		r.failf("safety", "the accesses to %s/%d/ are not linearizable", r.root, folder)
	}
}

// expire checks that a key lives for the whole lifetime of its last write. It rewrites the key at any time up to when
// it is due, with a shorter or longer lifetime, or none.
func (c *callers) expire() {
	const shortest = 10 * time.Second
	for key := fmt.Sprint("t/", c.unique()); !c.over; time.Sleep(rand.N(2 * time.Second)) {
		began, lifetime := c.now(), pick(shortest, shortest, time.Hour, 0)
		name, outcome, _ := c.call(fmt.Sprint("expiring ", key, " in ", lifetime), func(ctx context.Context, s storage) error {
			ops := []backend.TxnOp{{Verb: backend.VerbSet, Key: key, ExpiresAfter: lifetime}, {Verb: backend.VerbGetOrEmpty, Key: "t/"}}
			return errOf(s.Txn(ctx, ops[:1+rand.N(2)]))
		})
		requireKey := func() {
			e, ok := c.get(key)
			if outcome == history.Committed && ok && e == nil && (lifetime != shortest || c.now() < began+lifetime) {
				c.failf("safety", "%s has expired early", name)
			}
		}
		if lifetime != shortest || outcome == history.Indeterminate { // the latter could overwrite the next write
			c.finally(func() {
				requireKey()
				c.call("delete "+key, func(ctx context.Context, s storage) error { return s.Delete(ctx, key, backend.DeleteOptions{}) })
			})
			return
		}
		time.Sleep(pick(shortest-time.Second, rand.N(shortest)))
		requireKey()
	}
}

// watch checks that a watch returns after a change.
func (c *callers) watch() {
	folder := fmt.Sprintf("w/%d/", c.unique())
	q := pick(backend.WatchQuery{Key: folder + "k"}, backend.WatchQuery{Prefix: folder})
	var at storage
	name, _, err := c.call("watch "+folder, func(ctx context.Context, s storage) (err error) {
		at = s
		q.After, err = s.Watch(ctx, q)
		return err
	})
	if err == nil {
		c.requireWakeup(name, folder+"k", func(ctx context.Context) { at.Watch(ctx, q) })
	}
}

// requireWakeup writes a key while wait blocks. If the write succeeds, wait must return by the end of the run.
func (c *callers) requireWakeup(name, key string, wait func(context.Context)) {
	ctx, cancel := context.WithCancel(context.Background())
	go func() { wait(ctx); cancel() }()
	time.Sleep(rand.N(5 * time.Second))
	if _, _, err := c.call("wake "+key, func(ctx context.Context, s storage) error { return setBoth(ctx, s, key, nil) }); err != nil {
		cancel()
	}
	c.finally(func() {
		if ctx.Err() == nil {
			c.failf("safety", "%s has missed a change", name)
		}
	})
}

// setBoth writes a key and its twin in one transaction.
func setBoth(ctx context.Context, s storage, key string, value []byte) error {
	return backend.Update(ctx, s, map[string][]byte{key: value, key + "'": value})
}
