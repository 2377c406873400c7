package txnsim

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/txn"
)

// serialPort is a port that runs Each sequentially, so that a few keys take as long as thousands normally
// do.
type serialPort struct{ *port }

func (o serialPort) Each(n int, do func(i int) error) error {
	var first error
	for i := range n {
		if err := do(i); err != nil && first == nil {
			first = err
		}
	}
	return first
}

// slowCommit commits a transaction that takes many times longer than the timeout, while a reader nudges it,
// a writer contends with it, and all nodes run recovery.
func slowCommit() error {
	r := newRun(3, 0)
	defer r.close()
	r.cfg = txn.Config{Timeout: 300 * time.Millisecond, Moment: 20 * time.Millisecond, Pause: time.Millisecond, Named: 50}
	for n := range r.nodes {
		r.restart(n)
		r.sweep(r.nodes[n])
	}
	const keys = 200
	e := r.spawnPort(time.Minute)
	began, took := r.Now, time.Duration(0)
	var err error
	e.p.Spawn(func() {
		tx, beginErr := e.n.c.Begin(e, false)
		if err = beginErr; err != nil {
			return
		}
		if _, err = tx.Get(e, "read"); err != nil { // a read makes the transaction validate, so that readers nudge it
			return
		}
		for i := range keys {
			if err = tx.Put(e, fmt.Sprintf("k/%03d", i), data(i), 0, 0); err != nil {
				return
			}
		}
		_, err = tx.Commit(serialPort{e})
		took = r.Now - began
	}, func() {})
	var wrote error
	for i, do := range []func(e *port){
		func(e *port) {
			for took == 0 && err == nil {
				_, _ = e.n.c.Read(e, "k/000")
				_ = e.Sleep(10 * time.Millisecond)
			}
		},
		func(e *port) {
			_ = e.Sleep(100 * time.Millisecond)
			_, wrote = e.n.c.Change(e, "k/001", register.Change{Kind: register.Put, Data: data(7)})
		},
	} {
		other := r.spawnPort(time.Minute)
		other.n = r.nodes[1+i]
		other.p.Spawn(func() { do(other) }, func() {})
	}
	r.run(time.Minute, func() bool { return e.p.Done() })
	switch {
	case err != nil || wrote != nil:
		return fmt.Errorf("after %v: commit error %v, writer error %v", took, err, wrote)
	case took < 5*r.cfg.Timeout:
		return fmt.Errorf("the commit took only %v", took)
	}
	return nil
}

// nudgedAfterCrash crashes a coordinator in mid-commit, and has a reader keep nudging the abandoned
// transaction. A writer must still make progress.
func nudgedAfterCrash() error {
	r := newRun(4, 0)
	defer r.close()
	r.cfg = txn.Config{Timeout: 300 * time.Millisecond, Moment: time.Millisecond, Pause: time.Millisecond}
	for n := range r.nodes {
		r.restart(n)
	}
	e := r.spawnPort(time.Minute)
	dying := &crashingPort{port: e, left: 5}
	e.p.Spawn(func() {
		_, _ = e.n.c.Run(dying, []txn.Op{{Verb: txn.Set, Key: "a", Data: data(1)}, {Verb: txn.Set, Key: "b", Data: data(1)}, {Verb: txn.GetOrEmpty, Key: "c"}})
	}, func() {})
	r.run(time.Second, func() bool { return e.p.Dead() })
	if r.values["a"].Intent == nil {
		return fmt.Errorf("the coordinator left no intent")
	}
	began := r.Now
	var took time.Duration
	var err error
	other := r.spawnPort(10 * time.Second)
	other.p.Spawn(func() {
		_, err = other.n.c.Change(other, "a", register.Change{Kind: register.Put, Data: data(7)})
		took = r.Now - began
	}, func() {})
	reader := r.spawnPort(10 * time.Second)
	reader.n = r.nodes[1]
	reader.p.Spawn(func() {
		for took == 0 && r.Now < reader.deadline {
			_, _ = reader.n.c.Read(reader, "b")
		}
	}, func() {})
	r.run(time.Minute, func() bool { return other.p.Done() })
	if limit := r.cfg.Timeout + 20*2*maxLatency; err != nil || took > limit {
		return fmt.Errorf("a writer took %v: %v", took, err)
	}
	return nil
}

// hangingPort delays each change of one key.
type hangingPort struct {
	serialPort
	key   string
	delay time.Duration
}

func (h hangingPort) Change(key string, c register.Change) (register.Result, error) {
	for began := h.Now(); key == h.key && h.Now()-began < h.delay; {
		if err := h.Sleep(10 * time.Millisecond); err != nil {
			return register.Result{}, err
		}
	}
	return h.port.Change(key, c)
}

// stuckCommit has a coordinator that reaches its status and "a", but not "b". A younger writer of "a" must not
// wait for it much longer than for a dead one.
func stuckCommit() error {
	r := newRun(4, 0)
	defer r.close()
	r.cfg = txn.Config{Timeout: time.Second, Moment: time.Millisecond, Pause: time.Millisecond}
	for n := range r.nodes {
		r.restart(n)
	}
	e := r.spawnPort(time.Minute)
	e.p.Spawn(func() {
		_, _ = e.n.c.Run(hangingPort{serialPort{e}, "b", 10 * r.cfg.Timeout}, []txn.Op{{Verb: txn.Set, Key: "a"}, {Verb: txn.Set, Key: "b"}})
	}, func() {})
	r.run(time.Second, func() bool { return r.values["a"].Intent != nil })
	if r.values["a"].Intent == nil {
		return errors.New("the coordinator placed no intent")
	}
	var err error
	began, other := r.Now, r.spawnPort(time.Minute)
	other.p.Spawn(func() { err = change(other, "a", data(7)) }, func() {})
	r.run(time.Minute, func() bool { return other.p.Done() })
	if took := r.Now - began; err != nil || took > r.cfg.Timeout*3/2 {
		return fmt.Errorf("a writer took %v: %v", took, err)
	}
	return nil
}

// TestHeartbeats checks that a transaction that makes progress is not treated as abandoned, and that one
// whose coordinator has crashed or is stuck is.
func TestHeartbeats(t *testing.T) {
	for name, script := range map[string]func() error{"slow": slowCommit, "dead": nudgedAfterCrash, "stuck": stuckCommit} {
		if err := script(); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// crashAtEachStep crashes a coordinator after each of its steps in turn, in a transaction whose key list is
// stored separately from its status. After recovery, either all of its writes or none must be present.
func crashAtEachStep() error {
	outcomes := map[string]int{}
	for steps := 1; ; steps++ {
		r := newRun(uint64(steps), 0)
		r.cfg.Named = 1
		for n := range r.nodes {
			r.restart(n)
			r.sweep(r.nodes[n])
		}
		r.keys = []string{"a", "b", "c"}
		e := r.spawnPort(time.Minute)
		dying := &crashingPort{port: e, left: steps}
		e.p.Spawn(func() {
			var ops []txn.Op
			for _, key := range r.keys {
				ops = append(ops, txn.Op{Verb: txn.Set, Key: key, Data: data(1)})
			}
			_, _ = e.n.c.Run(dying, ops)
		}, func() {})
		r.run(10*time.Second, func() bool { return e.p.Dead() })
		err := r.finalChecks()
		if err == nil {
			seen := ""
			for _, key := range r.keys {
				v := r.values[key]
				seen += fmt.Sprint(number(&v))
			}
			outcomes[seen]++
			if seen != "000" && seen != "111" {
				err = fmt.Errorf("the transaction was applied partially: %s", seen)
			}
		}
		over := dying.left > 0
		r.close()
		switch {
		case err != nil:
			return fmt.Errorf("after %d steps: %w", steps, err)
		case over && len(outcomes) == 2:
			return nil
		case over:
			return fmt.Errorf("did not see both outcomes in %d steps: %v", steps, outcomes)
		}
	}
}

// tombstoneCollectedMidway has a transaction read that "b" is absent, and then read a value of "a" that was
// written after "b" was created. During validation "b" is deleted and its tombstone is collected, which
// leaves no trace of it. The transaction must still conflict, because its two reads were never true at the
// same time.
func tombstoneCollectedMidway() error {
	r := newRun(5, 0)
	defer r.close()
	e := r.spawnPort(time.Minute)
	var err error
	e.p.Spawn(func() {
		put := func(key string, v int) { err = errors.Join(err, change(e, key, data(v))) }
		tx, _ := e.n.c.Begin(e, true)
		_, readErr := tx.Get(e, "b")
		put("b", 1)
		put("a", 1)
		_, again := tx.Get(e, "a")
		err = errors.Join(err, readErr, again)
		slow := &interceptPort{port: e}
		slow.onKey, slow.before = "b", func() {
			put("a", 2)
			_, gone := e.n.c.Change(e, "b", register.Change{Kind: register.Delete})
			err = errors.Join(err, gone, e.Sleep(3*r.cfg.Memory))
		}
		if _, commitErr := tx.Commit(inOrder{slow}); err == nil && txn.KindOf(commitErr) != txn.Conflict {
			err = fmt.Errorf("inconsistent reads did not cause a conflict: %v", commitErr)
		}
	}, func() {})
	r.run(time.Minute, func() bool { return e.p.Done() })
	return err
}

// TestLargeTransactions runs the schedules for large transactions with all rules enabled.
func TestLargeTransactions(t *testing.T) {
	for name, script := range map[string]func() error{"dies": crashAtEachStep, "forgotten": tombstoneCollectedMidway} {
		if err := script(); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}
