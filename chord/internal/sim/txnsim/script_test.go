package txnsim

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/txn"
)

// interceptPort is a port that calls before once, just before it reads onKey or accesses the status of
// transaction id.
type interceptPort struct {
	*port
	id     txn.ID
	onKey  string
	before func()
}

func (b *interceptPort) Read(key string) (register.Value, error) {
	if do := b.before; do != nil && (key == b.id.Key() || key == b.onKey) {
		b.before = nil
		do()
	}
	return b.port.Read(key)
}

func (b *interceptPort) Change(key string, c register.Change) (register.Result, error) {
	if do := b.before; do != nil && key == b.id.Key() {
		b.before = nil
		do()
	}
	return b.port.Change(key, c)
}

// listOfTwoMoments is a schedule with two pending transactions, each of which writes one key under a/ and
// one under b/.
//
//  1. A listing of a/ reads the status of the first transaction.
//  2. The first commits. A client sees its write under b/, and still the old value of the second's key
//     under a/.
//  3. The second commits, and the listing reads its status.
//
// The listing must not combine the old value of the first with the new value of the second, because the two
// never existed at the same time.
func listOfTwoMoments() error {
	r := newRun(1, 0)
	defer r.close()
	n := r.nodes[0]
	p := r.process(func() {})
	r.processes = append(r.processes, p)
	e := &port{w: r.world, p: p, n: n, deadline: backgroundTimeout}

	var ids []txn.ID
	var err error
	fail := func(format string, args ...any) {
		if err == nil {
			err = fmt.Errorf(format, args...)
		}
	}
	note := func(client int, call int64, steps ...step) {
		r.history = append(r.history, porcupine.Operation{ClientId: client, Input: operation{steps: steps}, Call: call, Return: int64(r.Now)})
	}
	get := func(key, want string) {
		call := int64(r.Now)
		cell, readErr := n.c.Read(e, key)
		if saw := fmt.Sprint(number(&cell)); readErr != nil || saw != want {
			fail("key %q has %s: %v", key, saw, readErr)
		}
		note(3, call, step{verb: txn.GetOrEmpty, key: key, saw: want})
	}
	commit := func(i int) {
		res, commitErr := e.Change(ids[i].Key(), register.Change{Kind: register.Commit})
		if commitErr != nil || r.statusAt(&res.Value).State != register.Committed {
			fail("transaction %d: %v: %v", i, res, commitErr)
		}
		note(i, 0, step{verb: txn.Set, key: fmt.Sprintf("a/%d", i), val: 1 + i}, step{verb: txn.Set, key: fmt.Sprintf("b/%d", i), val: 1 + i})
	}
	p.Spawn(func() {
		for i := range 2 {
			start, _ := e.NewID()
			ids = append(ids, txn.ID{Start: start})
			keys := []string{fmt.Sprintf("a/%d", i), fmt.Sprintf("b/%d", i)}
			st := register.Status{State: register.Pending, Keys: keys}
			_, _ = e.Change(ids[i].Key(), register.Change{Kind: register.Put, Data: register.AppendStatus(nil, &st)})
			for _, key := range keys {
				_, _ = e.Change(key, register.Change{Kind: register.Place, Txn: ids[i], Data: data(1 + i)})
			}
		}
		call := int64(r.Now)
		// Run sequentially, so that the listing reads the statuses in this order.
		b := &interceptPort{port: e, id: ids[1]}
		b.before = func() { commit(0); get("b/0", "1"); get("a/1", "0"); commit(1) }
		snap, listErr := n.c.Snapshot(inOrder{b}, txn.Range{Prefix: "a/", Values: true})
		if listErr != nil {
			fail("listing: %v", listErr)
		}
		s := map[string]string{}
		for i := range snap.Keys {
			s[snap.Keys[i].Key] = formatValue(&snap.Keys[i].Value)
		}
		note(4, call, step{verb: txn.GetTree, key: "a/", saw: formatList(s, "a/")})
	}, func() {})
	r.run(backgroundTimeout, func() bool { return p.Done() })
	if err != nil {
		return err
	}
	if len(r.history) != 5 {
		return fmt.Errorf("the script did not run to its end: %s", formatHistory(r.history))
	}
	_, err = checkHistory(r.history)
	return err
}

// inOrder is a port that runs Each sequentially.
type inOrder struct{ *interceptPort }

func (o inOrder) Each(n int, do func(i int) error) error {
	for i := range n {
		if err := do(i); err != nil {
			return err
		}
	}
	return nil
}

// TestListIsAtomic runs listOfTwoMoments with all rules enabled.
func TestListIsAtomic(t *testing.T) {
	if err := listOfTwoMoments(); err != nil {
		t.Error(err)
	}
}

// tornScanPort is a port whose first scan reads a/ again after between has run, as a scan does for keys on
// which the owners disagree.
type tornScanPort struct {
	*port
	between func()
}

func (p *tornScanPort) Scan(q txn.Range) (txn.ScanResult, error) {
	pic, err := p.port.Scan(q)
	if do := p.between; do != nil && err == nil {
		p.between = nil
		do()
		pic.Keys[0].Value, err = p.Read(pic.Keys[0].Key)
	}
	return pic, err
}

// TestListSeesDeletionUnderIntent has a transaction set a/1 and delete b/2 during a listing. The deletion is
// applied by the Place of a second transaction, which then aborts. The age of the tombstone must count from
// that last change. Otherwise it is collected at once, and the listing never learns that b/2 has changed.
func TestListSeesDeletionUnderIntent(t *testing.T) {
	err := script(nil, func(r *run, e *port) error {
		err := errors.Join(change(e, "a/1", data(1)), change(e, "b/2", data(1)), e.Sleep(4*r.cfg.Memory))
		torn := &tornScanPort{port: e, between: func() {
			_, bad := e.n.c.Run(noBackgroundPort{e}, []txn.Op{{Verb: txn.Set, Key: "a/1", Data: data(2)}, {Verb: txn.Delete, Key: "b/2"}})
			first := register.Ended{Txn: r.values["b/2"].Intent.Txn, Committed: true}
			start, _ := e.NewID()
			second := txn.ID{Start: start}
			r.world.change(e.n, "b/2", register.Change{Kind: register.Place, Txn: second, Over: first, Data: data(3)})
			r.world.change(e.n, "b/2", register.Change{Kind: register.Resolve, Over: register.Ended{Txn: second}})
			err = errors.Join(err, bad, e.Sleep(60*time.Millisecond)) // the collector runs
		}}
		results, bad := e.n.c.Run(torn, []txn.Op{{Verb: txn.GetTree}})
		if len(results) != 1 || number(&results[0].Value) != 2 {
			t.Errorf("the listing shows half of a transaction: %d keys", len(results))
		}
		return errors.Join(err, bad)
	})
	if err != nil {
		t.Error(err)
	}
}

// latePlacePort is a port whose first Place is indeterminate, and arrives only when deliver is called. It
// discards background work, so that the status stays.
type latePlacePort struct {
	noBackgroundPort
	deliver func()
}

func (p *latePlacePort) Change(key string, c register.Change) (register.Result, error) {
	if p.deliver == nil && c.Kind == register.Place && key == "a" {
		p.deliver = func() { p.w.change(p.n, key, c) }
		return register.Result{}, txn.ErrUnknown
	}
	return p.port.Change(key, c)
}

// placeArrivesLate is a schedule in which an indeterminate Place arrives after its transaction has committed
// and the key has been overwritten. The transaction's write must not come back.
func placeArrivesLate() error {
	return script(nil, func(_ *run, e *port) error {
		late := &latePlacePort{noBackgroundPort: noBackgroundPort{e}}
		_, err := e.n.c.Run(late, []txn.Op{set("a", 1), set("b", 1)})
		if err = errors.Join(err, change(e, "a", data(2))); err != nil {
			return err
		}
		late.deliver()
		v, err := e.n.c.Read(e, "a")
		if err == nil && number(&v) != 2 {
			err = errors.New("a transaction's write was applied twice")
		}
		return err
	})
}

// commitDuringListing is a schedule in which a listing has read b/2 when a transaction that writes it
// commits. Its intent stays. The listing then reads a later value of a/1, so it must not show the old b/2.
func commitDuringListing() error {
	return script(nil, func(_ *run, e *port) error {
		err := errors.Join(change(e, "a/1", data(1)), change(e, "b/2", data(1)), e.Sleep(time.Second))
		torn := &tornScanPort{port: e, between: func() {
			_, bad := e.n.c.Run(noBackgroundPort{e}, []txn.Op{set("b/2", 2), set("c", 2)})
			err = errors.Join(err, bad, change(e, "a/1", data(2)))
		}}
		snap, bad := e.n.c.Snapshot(torn, txn.Range{Values: true})
		if bad == nil && number(&snap.Keys[1].Value) != 2 {
			bad = errors.New("the listing shows a write, but not a transaction that committed before it")
		}
		return errors.Join(err, bad)
	})
}

// crashAfterCommit is a schedule in which a coordinator crashes right after it has committed a transaction
// whose keys are listed in parts. Recovery must find and apply the intents.
func crashAfterCommit() error {
	return script(nil, func(r *run, e *port) error {
		r.cfg.Named = 1
		r.restart(0)
		_, err := e.n.c.Run(noBackgroundPort{e}, []txn.Op{set("a", 1), set("b", 1)})
		for range 2 { // the first sweep only notices the transaction
			err = errors.Join(err, e.n.sweeper.SweepFound(e, r.statuses(), time.Minute), e.Sleep(2*r.cfg.Timeout))
		}
		if a := r.values["a"]; err == nil && number(&a) != 1 {
			err = errors.New("recovery did not apply a committed transaction")
		}
		return err
	})
}

// TestIntentScripts runs the schedules above with all rules enabled.
func TestIntentScripts(t *testing.T) {
	for name, run := range map[string]func() error{"placeArrivesLate": placeArrivesLate, "commitDuringListing": commitDuringListing, "crashAfterCommit": crashAfterCommit} {
		if err := run(); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}
