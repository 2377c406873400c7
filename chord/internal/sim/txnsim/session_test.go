package txnsim

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/session"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/txn"
)

// hookPort is a port that calls before once, just before a change of the given kind to key. An empty key
// matches any key.
type hookPort struct {
	*port
	key    string
	kind   register.Kind
	before func()
}

func (h *hookPort) Change(key string, c register.Change) (register.Result, error) {
	if do := h.before; do != nil && (h.key == "" || key == h.key) && c.Kind == h.kind {
		h.before = nil
		do()
	}
	return h.port.Change(key, c)
}

// noBackgroundPort is a port that discards background work.
type noBackgroundPort struct{ *port }

func (noBackgroundPort) Later(func(r txn.Registers)) {}

// script creates sessions in a world without faults, and then runs body.
func script(sessions map[string]register.Session, body func(r *run, e *port) error) (err error) {
	r := newRun(1, 0)
	defer r.close()
	r.cfg.Named = 0 // the default, whatever the seed has drawn
	for n := range r.nodes {
		r.restart(n)
	}
	e := r.spawnPort(time.Hour)
	e.p.Spawn(func() {
		for id, s := range sessions {
			if _, err = session.Create(e, id, s); err != nil {
				return
			}
		}
		err = body(r, e)
	}, func() {})
	r.run(time.Hour, func() bool { return e.p.Done() })
	if !e.p.Done() {
		return errors.New("did not finish within a simulated hour")
	}
	return err
}

func lockBy(r txn.Registers, n *node, key, id string) error {
	_, err := n.c.Run(r, []txn.Op{{Verb: txn.Lock, Key: key, Data: data(1), Session: id}})
	return err
}

// lockOfTombstone is a schedule in which s2 reads an absent key in order to lock it. Before s2 writes, s1
// locks the key and ends, which deletes the key again. The lock delay of s1 must block s2.
func lockOfTombstone() error {
	sessions := map[string]register.Session{"s1": {Delete: true, Delay: time.Minute}, "s2": {}}
	return script(sessions, func(r *run, e *port) error {
		var between error
		h := &hookPort{port: e, key: "k", kind: register.Place, before: func() {
			between = errors.Join(lockBy(e, r.nodes[1], "k", "s1"), session.Destroy(r.nodes[1].c, noBackgroundPort{e}, "s1", nil))
			if v, err := r.nodes[1].c.Read(e, "k"); err != nil || v.Live || !v.Over {
				between = fmt.Errorf("%+v: %w", v, err)
			}
		}}
		var failed *txn.Failed
		switch err := lockBy(h, e.n, "k", "s2"); {
		case between != nil:
			return between
		case err == nil:
			return errors.New("the key was locked during the lock delay of its last holder")
		case !errors.As(err, &failed) || failed.Errors[0].Fault != txn.FaultLocked:
			return err
		}
		return nil
	})
}

// sweptUnderIntent is a schedule in which a coordinator crashes after committing a lock, but before
// resolving its intent. The session then ends, its keys are released, and it is deleted.
func sweptUnderIntent() error {
	return script(map[string]register.Session{"s": {}}, func(r *run, e *port) error {
		named := r.named(e)
		if err := lockBy(noBackgroundPort{e}, e.n, "k", "s"); err != nil {
			return err
		}
		if err := session.Destroy(e.n.c, noBackgroundPort{e}, "s", named); err != nil {
			return err
		}
		key := register.SessionKey("s")
		v := r.values[key]
		if err := session.Expire(e.n.c, e, session.Due{Key: key, Index: v.Index()}, named); err != nil {
			return err
		}
		if v := r.values[key]; v.Live {
			return fmt.Errorf("the session still exists: %+v", v)
		}
		v = r.values["k"]
		if now, then := v.HolderSessions(); now != "" || then != "" {
			return fmt.Errorf("the key still refers to a deleted session: %q, %q", now, then)
		}
		return nil
	})
}

// holderEndsUnread is a schedule in which a transaction conditionally writes two keys, one of them held by
// session s. Before the commit, s ends, which deletes that key. A client that knows this then reads the old
// value of the other key, so the transaction must fail.
func holderEndsUnread() error {
	return script(map[string]register.Session{"s": {Delete: true}}, func(r *run, e *port) error {
		if err := lockBy(e, e.n, "k", "s"); err != nil {
			return err
		}
		if _, err := e.n.c.Run(e, []txn.Op{{Verb: txn.Set, Key: "j", Data: data(1)}}); err != nil {
			return err
		}
		j, err1 := e.n.c.Read(e, "j")
		k, err2 := e.n.c.Read(e, "k")
		if err := errors.Join(err1, err2); err != nil {
			return err
		}
		var between error
		h := &hookPort{port: e, kind: register.Commit, before: func() {
			between = session.Destroy(r.nodes[1].c, noBackgroundPort{e}, "s", nil)
			if v, err := r.nodes[1].c.Read(e, "j"); err != nil || number(&v) != 1 {
				between = fmt.Errorf("%+v: %w", v, errors.Join(err, between))
			}
		}}
		_, err := e.n.c.Run(h, []txn.Op{
			{Verb: txn.CAS, Key: "j", Index: j.Index(), Data: data(2)},
			{Verb: txn.CAS, Key: "k", Index: k.Index(), Data: data(2)},
		})
		var failed *txn.Failed
		switch {
		case between != nil:
			return between
		case err == nil:
			return errors.New("the transaction committed after a client read the old value of one key, although the other key was already deleted")
		case !errors.As(err, &failed) || failed.Errors[0].Fault != txn.FaultMissing:
			return err
		}
		return nil
	})
}

// TestScripts runs the session schedules with all rules enabled.
func TestScripts(t *testing.T) {
	for name, run := range map[string]func() error{"lockOfTombstone": lockOfTombstone, "sweptUnderIntent": sweptUnderIntent, "holderEndsUnread": holderEndsUnread} {
		if err := run(); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// TestLockCheckOfEndedSession checks the lock of a session that has ended, while the key still names it. The
// check must fail whether the transaction would commit, writes the lock itself, or has another fault.
func TestLockCheckOfEndedSession(t *testing.T) {
	check := txn.Op{Verb: txn.CheckSession, Key: "lock", Session: "s"}
	for _, ops := range [][]txn.Op{{check}, {check, set("a", 1)}, {check, set("lock", 2)}, {check, {Verb: txn.CAS, Key: "a", Index: 1}}} {
		err := script(map[string]register.Session{"s": {}}, func(r *run, e *port) error {
			err := errors.Join(lockBy(e, e.n, "lock", "s"), e.Sleep(time.Second), session.Destroy(e.n.c, noBackgroundPort{e}, "s", nil))
			_, bad := e.n.c.Run(e, ops)
			if a := r.values["a"]; a.Live {
				t.Errorf("%v: the transaction committed", ops)
			}
			return errors.Join(err, wantFault(bad, txn.FaultNotHeld))
		})
		if err != nil {
			t.Errorf("%v: %v", ops, err)
		}
	}
}

// statusRecorder is a port that records whether each new transaction status has Validates set.
type statusRecorder struct {
	*port
	validate []bool
}

func (s *statusRecorder) Change(key string, c register.Change) (register.Result, error) {
	if _, ok := register.ParseTxnKey(key); ok && c.Kind == register.Put {
		st, err := register.StatusOf(&register.Value{Live: true, Data: c.Data})
		if err != nil {
			return register.Result{}, err
		}
		s.validate = append(s.validate, st.Validates)
	}
	return s.port.Change(key, c)
}

// TestWhichTransactionsValidate checks that a transaction validates, and so needs nudges from readers, only
// if it read something that can change despite its intents. A single-key transaction needs no status.
func TestWhichTransactionsValidate(t *testing.T) {
	err := script(map[string]register.Session{"s": {}}, func(r *run, e *port) error {
		if err := lockBy(e, e.n, "held", "s"); err != nil {
			return err
		}
		for _, c := range []struct {
			read, write []string
			want        []bool
		}{
			{nil, []string{"a", "b"}, []bool{false}},
			{[]string{"a", "b"}, []string{"a", "b"}, []bool{false}},
			{[]string{"a"}, []string{"a", "b"}, []bool{false}},
			{[]string{"c"}, []string{"a", "b"}, []bool{true}},
			{[]string{"held"}, []string{"a", "held"}, []bool{true}},
			{[]string{"held"}, []string{"held"}, nil},
			{[]string{"a"}, []string{"a"}, nil},
		} {
			s := &statusRecorder{port: e}
			tx, err := e.n.c.Begin(s, false)
			for _, key := range c.read {
				_, bad := tx.Get(s, key)
				err = errors.Join(err, bad)
			}
			for _, key := range c.write {
				err = errors.Join(err, tx.Put(s, key, data(1), 0, 0))
			}
			_, bad := tx.Commit(s)
			if err := errors.Join(err, bad); err != nil || !slices.Equal(s.validate, c.want) {
				t.Errorf("reads %q, writes %q: validates %v, want %v; %v", c.read, c.write, s.validate, c.want, err)
			}
		}
		return nil
	})
	if err != nil {
		t.Error(err)
	}
}

// TestSessionCalls checks the results of the session calls over a session's lifetime.
func TestSessionCalls(t *testing.T) {
	err := script(nil, func(r *run, e *port) error {
		named := r.named(e)
		want := register.Session{TTL: time.Minute, Delay: time.Second, Name: "n", Data: []byte("d")}
		if _, err := session.Renew(e, "s"); !errors.Is(err, session.ErrEnded) {
			t.Error(err)
		}
		// Destroying a session that does not exist must not search for its keys.
		if err := session.Destroy(e.n.c, e, "s", func(string) ([]string, error) {
			t.Error("searched for the keys of a session that does not exist")
			return nil, nil
		}); err != nil {
			t.Error(err)
		}
		made, err := session.Create(e, "s", want)
		if err != nil || made.TTL != want.TTL || made.State != register.SessionLive {
			t.Errorf("%+v, %v", made, err)
		}
		if _, err := session.Create(e, "s", want); err == nil {
			t.Error("two sessions have the same ID")
		}
		renewed, err := session.Renew(e, "s")
		if err != nil || renewed.Renewals != 1 || renewed.Create != made.Create || string(renewed.Data) != "d" {
			t.Errorf("%+v, %v", renewed, err)
		}
		got, err := session.Get(e, "s")
		if err != nil || got.Renewals != 1 || got.Name != "n" || got.Create != made.Create {
			t.Errorf("%+v, %v", got, err)
		}
		for range 2 {
			if err := session.Destroy(e.n.c, e, "s", named); err != nil {
				t.Error(err)
			}
			if got, err := session.Get(e, "s"); err != nil || got.State != register.SessionGone {
				t.Errorf("%+v, %v", got, err)
			}
		}
		if _, err := session.Renew(e, "s"); !errors.Is(err, session.ErrEnded) {
			t.Error(err)
		}
		return nil
	})
	if err != nil {
		t.Error(err)
	}
}

// TestDestroyWithManyLocks checks that a session with 5,000 locks ends as fast as one with a single lock.
// Reads see the keys released immediately, and the registers follow in the background.
func TestDestroyWithManyLocks(t *testing.T) {
	const many = 5000
	err := script(map[string]register.Session{"s": {}}, func(r *run, e *port) error {
		for i := range many {
			r.world.change(e.n, fmt.Sprintf("k/%04d", i), register.Change{Kind: register.Put, Data: data(1), Take: true, Holding: register.Holding{Session: "s", Holders: 1}})
		}
		began := r.Now
		if err := session.Destroy(e.n.c, e, "s", r.named(e)); err != nil {
			return err
		}
		if took := r.Now - began; took > 2*maxLatency {
			t.Errorf("Destroy took %v", took)
		}
		if v, err := e.n.c.Read(e, "k/0000"); err != nil || v.Holder() != "" {
			t.Errorf("%+v, %v", v, err)
		}
		snap, err := e.n.c.Snapshot(e, txn.Range{Prefix: "k/"})
		if err != nil || len(snap.Keys) != many {
			t.Errorf("%d keys, %v", len(snap.Keys), err)
		}
		for i := range snap.Keys {
			if snap.Keys[i].Holder() != "" {
				t.Fatalf("%+v", snap.Keys[i])
			}
		}
		if err := e.Sleep(backgroundTimeout); err != nil {
			return err
		}
		for key, v := range r.values {
			if v.Holder() != "" {
				t.Fatalf("key %q: %+v", key, v)
			}
		}
		return nil
	})
	if err != nil {
		t.Error(err)
	}
}
