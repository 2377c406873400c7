package ringsim

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/fence"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/listing"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/restore"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/txn"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

const (
	// restoreTimeout is how long a restore may take.
	restoreTimeout = 10 * time.Second
	// restoreLock is the lock of the host that makes fenced writes. Listings do not show it.
	restoreLock = "\x00leader"
)

// restoreKeys are the keys that hosts and restores write.
var restoreKeys = [...]string{"r0", "r1", "r2"}

var errTruncated = errors.New("the snapshot is truncated")

// restoreWorkload consists of an operator that restores snapshots without waiting for restores that hang,
// and of hosts that keep working in the meantime.
type restoreWorkload struct {
	*Sim
	until    time.Duration
	pause    time.Duration // longest pause between a host's operations
	serving  time.Duration // longest pause of the operator after a restore
	hangs    float64       // probability that a snapshot stalls before a key
	crashes  float64       // probability that a node crashes when its restore changes the configuration
	replaces float64       // probability that a restore is allowed to delete keys
	running  []*process
	events   []*event
}

// runRestores runs the restore workload until the given time and checks its history.
func (s *Sim) runRestores(until time.Duration) error {
	k := s.kernel
	w := &restoreWorkload{Sim: s, until: until, pause: k.Between(20*time.Millisecond, 400*time.Millisecond)}
	first := k.Between(0, time.Second)
	if w.replaces = 0.6; k.Chance(0.3) { // restores race with the ring's first writes, and crash
		w.replaces, w.crashes, first = 0, 0.7, 0
	}
	w.serving, w.hangs = k.Between(time.Millisecond, 3*time.Second), []float64{0, 0.1, 0.4}[k.Rand.IntN(3)]
	for range 1 + k.Rand.IntN(3) {
		w.host()
	}
	if k.Chance(0.5) {
		w.holder(nil, 0)
	}
	w.takeSnapshots()
	k.After(first, w.operator)
	s.run(until + time.Second) // the faults have ended by then
	w.drain()
	s.finishRingChanges()
	err := s.violation
	if err == nil {
		err = s.checkZones(w.checkRestore, w.finalChecks)
	}
	if err == nil {
		err = w.finalChecks()
	}
	if err == nil {
		err = errors.Join(s.checkVotesEnded(), s.checkFeed())
	}
	s.killProcesses()
	decided, checkErr := checkRestores(w.events)
	if !decided {
		s.stats.Undecided++
	}
	return errors.Join(checkErr, err)
}

// spawn starts a process that drain waits for.
func (w *restoreWorkload) spawn(n *node, timeout time.Duration, body func(p *process)) {
	n.spawn(timeout, func(p *process) {
		w.running = append(w.running, p)
		body(p)
	})
}

// drain runs the simulation until all host operations and restores have ended.
func (w *restoreWorkload) drain() {
	for end := w.kernel.Now + 3*restoreTimeout; ; {
		w.run(100 * time.Millisecond)
		if w.running = slices.DeleteFunc(w.running, func(p *process) bool { return p.Dead() || p.Done() }); len(w.running) == 0 {
			return
		}
		if w.kernel.Now > end {
			w.violate("an operation at node %s did not end", w.running[0].node.name)
			return
		}
	}
}

// begin records an event, which is indeterminate until it ends.
func (w *restoreWorkload) begin(e event) *event {
	e.call, e.outcome = w.kernel.Now, undecided
	if e.began == 0 {
		e.began = e.call
	}
	w.events = append(w.events, &e)
	return &e
}

func (w *restoreWorkload) ended(e *event, o outcome) {
	e.ret, e.outcome = w.kernel.Now, o
	if o == happened {
		w.stats.Operations++
	}
}

// anyNode returns a node that is up, or nil.
func (w *restoreWorkload) anyNode() *node {
	if up := w.up(); len(up) > 0 {
		return up[w.kernel.Rand.IntN(len(up))]
	}
	return nil
}

// repeat starts work on a random node, and calls next once the work has ended or timed out.
func (w *restoreWorkload) repeat(timeout time.Duration, work func(n *node, done func()), next func()) {
	k := w.kernel
	if k.Now > w.until {
		return
	}
	called := false
	done := func() {
		if !called {
			called = true
			k.After(k.Between(0, w.pause), next)
		}
	}
	k.After(timeout, done)
	if n := w.anyNode(); n != nil {
		work(n, done)
	}
}

// asHost runs an operation as a node does for a host: in the current term, and not at all if that term
// belongs to a restore.
func (w *restoreWorkload) asHost(n *node, done func(), do func(r termRegisters)) {
	k := w.kernel
	w.spawn(n, k.Between(time.Second, 6*time.Second), func(p *process) {
		if conf, term := p.current(); conf.Restoring == "" {
			if k.Now < w.until && k.Chance(0.1) { // the request is queued
				p.wait(k.Between(0, 2*time.Second), func(func()) {})
			}
			do(termRegisters{txnEnv{fenceEnv{p}}, term})
		}
		done()
	})
}

func (w *restoreWorkload) host() {
	k := w.kernel
	w.repeat(time.Second, func(n *node, done func()) {
		began := k.Now
		w.asHost(n, done, func(r termRegisters) {
			switch x := k.Rand.Float64(); {
			case x < 0.2:
				w.get(r)
			case x < 0.4:
				_ = w.list(r) // a failed listing has no effect on the history
			case x < 0.5:
				w.transact(r, began)
			default:
				w.put(r, began, x < 0.65, nil)
			}
		})
	}, w.host)
}

// dataOf decodes a value. It returns -1 for an empty one, which no host writes.
func dataOf(data []byte) int {
	if len(data) == 0 {
		return -1
	}
	return decodeData(data)
}

func (w *restoreWorkload) get(r termRegisters) {
	i := w.kernel.Rand.IntN(len(restoreKeys))
	e := w.begin(event{kind: readEvent})
	v, err := r.node.coordinator().Read(r, restoreKeys[i])
	if err != nil {
		return
	}
	if e.keys[i] = true; v.Live {
		e.data[i] = dataOf(v.Data)
	}
	w.ended(e, happened)
}

func (w *restoreWorkload) list(r termRegisters) error {
	e := w.begin(event{kind: readEvent, keys: allKeys})
	page, err := listing.List(r.Open, r.node.coordinator(), listing.Query{
		Values: true,
		Entry: func(key string, v *register.Value) *backend.Entry {
			return &backend.Entry{Key: key, Value: append([]byte{}, v.Data...), ModifyIndex: v.Index()}
		},
	})
	if err != nil {
		return err
	}
	for _, it := range page.Items {
		e.data[slices.Index(restoreKeys[:], it.Name)] = dataOf(it.Entry.Value)
	}
	w.ended(e, happened)
	return nil
}

// put writes or deletes a random key, and returns the outcome if it is known.
func (w *restoreWorkload) put(r termRegisters, began time.Duration, remove bool, fences []register.Fence) register.Outcome {
	return w.putKey(r, w.kernel.Rand.IntN(len(restoreKeys)), began, remove, fences)
}

func (w *restoreWorkload) putKey(r termRegisters, i int, began time.Duration, remove bool, fences []register.Fence) register.Outcome {
	e := w.begin(event{kind: writeEvent, began: began})
	c := register.Change{Kind: register.Delete, Fences: fences}
	if e.keys[i] = true; !remove {
		w.nextData++
		e.data[i], c.Kind, c.Data = w.nextData, register.Put, encodeData(w.nextData)
	}
	res, err := r.node.coordinator().Change(r, restoreKeys[i], c)
	switch {
	case errors.Is(err, txn.ErrUnknown):
	case err == nil && res.Outcome == register.Done:
		w.ended(e, happened)
	default:
		w.ended(e, failed)
	}
	return res.Outcome
}

// transact writes all keys in one transaction.
func (w *restoreWorkload) transact(r termRegisters, began time.Duration) {
	e := w.begin(event{kind: writeEvent, began: began, keys: allKeys})
	var ops []txn.Op
	for i, key := range restoreKeys {
		w.nextData++
		e.data[i] = w.nextData
		ops = append(ops, txn.Op{Verb: txn.Set, Key: key, Data: encodeData(w.nextData)})
	}
	switch _, err := r.node.coordinator().Run(r, ops); {
	case err == nil:
		w.ended(e, happened)
	case txn.KindOf(err) != txn.Unknown:
		w.ended(e, failed)
	}
}

// lock takes the lock and raises its fence. It returns nil if that fails.
func (w *restoreWorkload) lock(r termRegisters) []register.Fence {
	res, err := r.Change(restoreLock, register.Change{Kind: register.Put})
	if err != nil || fence.Raise(r, restoreLock, res.Index) != nil {
		return nil
	}
	w.stats.Fences++
	return []register.Fence{{Key: restoreLock, Token: res.Index}}
}

// holder is a host that makes fenced writes until one is rejected, and then takes the lock again. It has
// held the fences in held since the given time.
func (w *restoreWorkload) holder(held []register.Fence, since time.Duration) {
	w.repeat(2*time.Second, func(n *node, done func()) {
		began, fences, heldSince := w.kernel.Now, held, since
		w.asHost(n, done, func(r termRegisters) {
			if fences == nil {
				if fences = w.lock(r); fences != nil {
					held, since = fences, began+1
				}
			} else if w.put(r, heldSince, false, fences) == register.Fenced {
				w.stats.Fenced++
				held = nil
			}
		})
	}, func() { w.holder(held, since) })
}

func (w *restoreWorkload) operator() {
	k := w.kernel
	timeout := k.Between(2*time.Second, 8*time.Second)
	if k.Chance(0.3) {
		timeout = k.Between(0, time.Second)
	}
	w.repeat(timeout, func(n *node, done func()) {
		begin := func() {
			if n.up {
				w.restore(n, k.Chance(w.replaces), func(error) { k.After(k.Between(0, w.serving), done) })
			}
		}
		if w.replaces > 0 && k.Chance(0.4) {
			w.leavePartialWrite(n, begin)
		} else {
			begin()
		}
	}, w.operator)
}

// restore restores a random snapshot at a node. While faults are active, the snapshot may stall or be
// truncated.
func (w *restoreWorkload) restore(n *node, replace bool, done func(error)) {
	k := w.kernel
	e := w.begin(event{kind: restoreEvent, keys: allKeys, replace: replace})
	var entries []*backend.Entry
	for i, key := range restoreKeys[:k.Rand.IntN(2)*len(restoreKeys)] {
		if k.Chance(0.6) {
			w.nextData++
			e.data[i] = w.nextData
			entries = append(entries, &backend.Entry{Key: key, Value: encodeData(w.nextData)})
		}
	}
	w.spawn(n, restoreTimeout, func(p *process) {
		complete, leftover := false, ""
		r := restoreEnv{txnEnv{fenceEnv{p}}, func(name string) {
			if complete && name == "" && e.opened == 0 {
				e.opened = k.Now
			}
			if k.Now < w.until && k.Chance(w.crashes) { // a delay or crash matters most at this point
				p.wait(k.Between(0, 2*w.pause), func(func()) {})
				w.crashSoon(n)
			}
		}}
		_, err := restore.Run(r, restore.Request{
			Name: fmt.Sprint("restore ", slices.Index(w.events, e)), Replace: replace,
			Entries: func(take func(*backend.Entry) error) error {
				for _, entry := range entries {
					if k.Now < w.until && k.Chance(w.hangs) {
						if p.wait(k.Between(0, 5*time.Second), func(func()) {}); k.Chance(0.5) {
							return errTruncated
						}
					}
					if err := take(entry); err != nil {
						return err
					}
				}
				return nil
			},
			Finish: func(uint64) error {
				complete, leftover = true, w.leftover(n, e.data)
				return nil
			},
		})
		switch {
		case err == nil:
			if leftover != "" {
				w.violate("a restore left a write of %q that can still be chosen", leftover)
			}
			w.stats.Restores++
			w.ended(e, happened)
		case backend.CodeOf(err) == backend.Invalid:
			w.ended(e, failed)
		case errors.Is(err, restore.ErrSuperseded):
			w.stats.Overtaken++
		}
		done(err)
	})
}

// leavePartialWrite leaves a write that only the key's primary has accepted, on top of a deletion, and then
// calls next. Random faults rarely leave such a write just before a restore.
func (w *restoreWorkload) leavePartialWrite(via *node, next func()) {
	k := w.kernel
	i := k.Rand.IntN(len(restoreKeys))
	group := via.placement.Group(restoreKeys[i])
	n, began, torn := w.network.nodes[group.Owner(0)], k.Now, false
	if n == nil || !n.up {
		next()
		return
	}
	isolate := func(cut bool) {
		for _, other := range w.nodes {
			w.network.cut[[2]ring.Node{n.id, other.id}] = cut && other != n
		}
	}
	w.asHost(n, func() {
		if !torn {
			next()
		}
	}, func(r termRegisters) {
		if w.putKey(r, i, began, false, nil) != register.Done || w.putKey(r, i, began, true, nil) != register.Done || k.Now > w.until {
			return
		}
		torn = true
		isolate(true) // its next ballot is already promised, so it accepts its own write at once
		w.crashSoon(n)
		k.After(100*time.Millisecond, func() {
			isolate(false)
			next()
		})
		w.putKey(r, i, began, false, nil)
	})
}

// crashSoon crashes a node shortly, and restarts it shortly afterward.
func (w *restoreWorkload) crashSoon(n *node) {
	k, boot := w.kernel, n.boot
	k.After(k.Between(0, 100*time.Millisecond), func() {
		if !n.up || n.boot != boot {
			return
		}
		n.crash()
		w.stats.Crashes++
		k.After(k.Between(0, 100*time.Millisecond), func() {
			if !n.up && !n.dead() {
				n.start()
			}
		})
	})
}

// finalChecks checks that the ring serves requests after at most one more restore, and that a new lock
// holder can write.
func (w *restoreWorkload) finalChecks() error {
	n := w.anyNode()
	if err := w.checkConfiguration(); err != nil {
		return err
	}
	if err := w.lastSteps(n); err == nil || n.conf().Restoring == "" {
		return err
	}
	return w.lastSteps(n) // the last proposal of a crashed restore may have been chosen only now
}

// checkRestore checks that a restore succeeds. The first attempt may lose to the last proposal of a crashed
// restore.
func (w *restoreWorkload) checkRestore() error {
	err := w.lastRestore(w.anyNode())
	if errors.Is(err, restore.ErrSuperseded) {
		err = w.lastRestore(w.anyNode())
	}
	w.finishRingChanges()
	return err
}

func (w *restoreWorkload) lastRestore(n *node) error {
	err := errNoAnswer
	w.restore(n, true, func(got error) { err = got })
	if w.drain(); err != nil {
		return fmt.Errorf("the last restore: %w", err)
	}
	return nil
}

func (w *restoreWorkload) lastSteps(n *node) error {
	if n.conf().Restoring != "" {
		if err := w.lastRestore(n); err != nil {
			return err
		}
	}
	err := errNoAnswer
	w.spawn(n, restoreTimeout, func(p *process) {
		_, term := p.current()
		r, began := termRegisters{txnEnv{fenceEnv{p}}, term}, w.kernel.Now
		if err = w.list(r); err != nil {
			err = fmt.Errorf("the last listing: %w", err)
		} else if held := w.lock(r); held == nil || w.put(r, began, false, held) != register.Done {
			err = errors.New("the last holder of the lock cannot write")
		}
	})
	w.drain()
	return err
}
