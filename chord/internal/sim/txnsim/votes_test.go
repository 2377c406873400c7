package txnsim

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/session"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/txn"
)

// votePort is a port that records its calls, and whose member may be behind or lose votes.
type votePort struct {
	*port
	// calls has a letter for each call: i for NewID, r for Read, c for Change and v for Vote.
	calls string
	// own holds the values in which the member differs from the registers. A read repairs them.
	own map[string]register.Value
	// outcomes are the outcomes of the next votes, which have no effect.
	outcomes []register.Outcome
	// beforeVote, if set, is called once before a vote.
	beforeVote func()
}

func (p *votePort) CanVote() bool { return true }

func (p *votePort) NewID() (register.Ballot, error) {
	p.calls += "i"
	return p.port.NewID()
}

func (p *votePort) Read(key string) (register.Value, error) {
	p.calls += "r"
	delete(p.own, key)
	return p.port.Read(key)
}

func (p *votePort) Change(key string, c register.Change) (register.Result, error) {
	p.calls += "c"
	return p.port.Change(key, c)
}

func (p *votePort) Peek(key string) (register.Value, error) {
	if v, ok := p.own[key]; ok {
		return v, nil
	}
	return p.port.Peek(key)
}

func (p *votePort) Vote(b *register.Batch) ([]register.Value, register.Outcome, error) {
	p.calls += "v"
	if do := p.beforeVote; do != nil {
		p.beforeVote = nil
		do()
	}
	if len(p.outcomes) == 0 {
		return p.port.Vote(b)
	}
	outcome := p.outcomes[0]
	p.outcomes = p.outcomes[1:]
	return nil, outcome, nil
}

func set(key string, v int) txn.Op { return txn.Op{Verb: txn.Set, Key: key, Data: data(v)} }

// TestCallsOfVotes checks which calls a transaction makes when the members can vote. Each case begins with
// the keys a and b, and with a lock that session s holds, and must set a to 2.
func TestCallsOfVotes(t *testing.T) {
	oneShot := func(ops ...txn.Op) func(*run, *votePort) error {
		return func(_ *run, p *votePort) error {
			_, err := p.n.c.Run(p, ops)
			return err
		}
	}
	losing := func(outcomes ...register.Outcome) func(*run, *votePort) error {
		return func(r *run, p *votePort) error {
			p.outcomes = outcomes
			return oneShot(set("a", 2), set("b", 2))(r, p)
		}
	}
	interactive := func(_ *run, p *votePort) error {
		tx, err := p.n.c.Begin(p, false)
		if err != nil {
			return err
		}
		_, err = tx.Get(p, "b")
		err = errors.Join(err, tx.Put(p, "a", data(2), 0, 0), tx.Put(p, "new", data(2), 0, 0))
		_, bad := tx.Commit(p)
		return errors.Join(err, bad)
	}
	checkLock := txn.Op{Verb: txn.CheckSession, Key: "lock", Session: "s"}
	for _, c := range []struct {
		name, calls string
		run         func(r *run, p *votePort) error
	}{
		{"blind writes", "v", oneShot(set("a", 2), txn.Op{Verb: txn.Delete, Key: "b"})},
		{"a lock is checked", "v", oneShot(checkLock, set("a", 2))},
		{"a lock is taken", "v", oneShot(txn.Op{Verb: txn.Lock, Key: "a", Data: data(2), Session: "s"})},
		{"the session is renewed meanwhile", "v", func(r *run, p *votePort) (err error) {
			p.beforeVote = func() { _, err = session.Renew(p.port, "s") }
			bad := oneShot(checkLock, set("a", 2))(r, p)
			return errors.Join(err, bad)
		}},
		{"conditions hold", "v", func(r *run, p *votePort) error {
			a := r.values["a"]
			return oneShot(txn.Op{Verb: txn.CAS, Key: "a", Index: a.Index(), Data: data(2)}, txn.Op{Verb: txn.CheckNotExists, Key: "new"})(r, p)
		}},
		{"a condition fails only at this member", "rv", func(r *run, p *votePort) error {
			p.own = map[string]register.Value{"b": {}}
			return oneShot(txn.Op{Verb: txn.Get, Key: "b"}, set("a", 2))(r, p)
		}},
		{"a key changes before the vote", "vv", func(r *run, p *votePort) (err error) {
			p.beforeVote = func() { err = change(p.port, "b", data(3)) }
			bad := oneShot(txn.Op{Verb: txn.Get, Key: "b"}, set("a", 2))(r, p)
			return errors.Join(err, bad)
		}},
		{"the lock's session is not live at this member", "vrrv", func(r *run, p *votePort) error {
			p.outcomes = []register.Outcome{register.Refused}
			return oneShot(checkLock, set("a", 2))(r, p)
		}},
		{"a blind write of a held key", "vrrrv", oneShot(set("a", 2), set("lock", 2))},
		{"one vote is lost", "vrrv", losing(register.Held)},
		{"two votes are lost", "vrrvicccc", losing(register.Held, register.Held)},
		{"no vote is possible", "vicccc", losing(register.NoQuorum)},
		{"a lock is checked through intents", "vrriccrrc", func(r *run, p *votePort) error {
			p.outcomes = []register.Outcome{register.NoQuorum}
			return oneShot(checkLock, set("a", 2))(r, p)
		}},
		{"too large", "vicccc", oneShot(set("a", 2), txn.Op{Verb: txn.Set, Key: "b", Data: make([]byte, register.MaxBatchData)})}, // the vote fails without a round trip
		{"interactive", "rv", interactive},
		{"interactive, at a member that is behind", "rvrrrv", func(r *run, p *votePort) error {
			p.outcomes = []register.Outcome{register.Refused}
			return interactive(r, p)
		}},
	} {
		err := script(map[string]register.Session{"s": {}}, func(r *run, e *port) error {
			err := errors.Join(change(e, "a", data(1)), change(e, "b", data(1)), lockBy(e, e.n, "lock", "s"), e.Sleep(time.Second))
			p := &votePort{port: e}
			err = errors.Join(err, c.run(r, p))
			a, bad := e.n.c.Read(e, "a")
			if p.calls != c.calls || number(&a) != 2 {
				t.Errorf("%s: a is %d after the calls %q, want 2 after %q", c.name, number(&a), p.calls, c.calls)
			}
			return errors.Join(err, bad)
		})
		if err != nil {
			t.Errorf("%s: %v", c.name, err)
		}
	}
}

// wantFault returns an error unless err says that the first operation failed with the given fault.
func wantFault(err error, want txn.Fault) error {
	var failed *txn.Failed
	if !errors.As(err, &failed) || failed.Errors[0].Fault != want {
		return fmt.Errorf("the transaction ended with %v, want: %v", err, want)
	}
	return nil
}

// lockDelayUnseen is a schedule in which s2 locks a key during the lock delay of s1, at a member that has no
// copy of s1.
func lockDelayUnseen() error {
	return script(map[string]register.Session{"s1": {Delay: time.Minute}, "s2": {}}, func(_ *run, e *port) error {
		err := errors.Join(lockBy(e, e.n, "k", "s1"), session.Destroy(e.n.c, noBackgroundPort{e}, "s1", nil))
		_, bad := e.n.c.Read(e, "k") // releases the key
		p := &votePort{port: e, own: map[string]register.Value{register.SessionKey("s1"): {}}}
		return errors.Join(err, bad, wantFault(lockBy(p, e.n, "k", "s2"), txn.FaultLocked))
	})
}

// sessionEndsBeforeVote is a schedule in which a session ends just before the vote on its lock.
func sessionEndsBeforeVote() error {
	return script(map[string]register.Session{"s": {}}, func(_ *run, e *port) (err error) {
		p := &votePort{port: e, beforeVote: func() { err = session.Destroy(e.n.c, noBackgroundPort{e}, "s", nil) }}
		bad := wantFault(lockBy(p, e.n, "k", "s"), txn.FaultSession)
		return errors.Join(err, bad)
	})
}

// lockLostBeforeVote is a schedule in which a session ends just before the vote on a write that checks its
// lock. The lock's key still names the session.
func lockLostBeforeVote() error {
	return script(map[string]register.Session{"s": {}}, func(_ *run, e *port) error {
		err := errors.Join(lockBy(e, e.n, "lock", "s"), e.Sleep(time.Second))
		p := &votePort{port: e, beforeVote: func() { err = errors.Join(err, session.Destroy(e.n.c, noBackgroundPort{e}, "s", nil)) }}
		_, bad := e.n.c.Run(p, []txn.Op{{Verb: txn.CheckSession, Key: "lock", Session: "s"}, set("a", 1)})
		return errors.Join(err, wantFault(bad, txn.FaultNotHeld))
	})
}

// TestVoteScripts runs the schedules for votes with all rules enabled.
func TestVoteScripts(t *testing.T) {
	for name, run := range map[string]func() error{"lockDelayUnseen": lockDelayUnseen, "sessionEndsBeforeVote": sessionEndsBeforeVote, "lockLostBeforeVote": lockLostBeforeVote} {
		if err := run(); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}
