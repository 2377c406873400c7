package txnsim

import (
	"fmt"
	"testing"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/session"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/txn"
)

// TestDisjointWritersNeverConflict runs 100 writers, each of which lists and writes its own prefix. No
// commit may fail.
func TestDisjointWritersNeverConflict(t *testing.T) { disjointWriters(t, 0) }

// TestIndeterminateWritesFailNoCommit checks that indeterminate register changes, such as a broken
// connection causes, do not make a commit fail. The outcome stays unknown only if the commit point itself
// is indeterminate and other nodes have finished the transaction in the meantime.
func TestIndeterminateWritesFailNoCommit(t *testing.T) { disjointWriters(t, 0.01) }

func disjointWriters(t *testing.T, indeterminateRate float64) {
	r := newRun(1, 500*time.Millisecond)
	defer r.close()
	r.indeterminateRate = indeterminateRate
	r.minTimeout = 2 * time.Second
	commits, unknown := 0, 0
	r.onError = func(err error) {
		if indeterminateRate > 0 && txn.KindOf(err) == txn.Unknown {
			unknown++
			return
		}
		r.violate("an operation failed: %w", err)
	}
	err := r.clients(100, func(e *port, _ **operation) error {
		prefix := fmt.Sprintf("writer/%d/", e.client)
		tx, err := e.n.c.Begin(e, false)
		if err != nil {
			return err
		}
		items, _, err := tx.List(e, txn.Query{Prefix: prefix})
		if err != nil {
			return err
		}
		for i := range 3 {
			if err := tx.Put(e, fmt.Sprintf("%s%d", prefix, len(items)+i), data(i), 0, 0); err != nil {
				return err
			}
		}
		_, err = tx.Commit(e)
		commits++
		return err
	})
	if err != nil {
		t.Error(err)
	}
	if commits < 300 || unknown > commits/200 {
		t.Errorf("%d commits, of which %d were indeterminate, with %d indeterminate changes", commits, unknown, r.stats.IndeterminateCalls)
	}
}

// TestContendedOneShotsAllCommit runs many one-shot transactions that write the same keys in different
// orders and read another. Each must commit within its retry limit.
func TestContendedOneShotsAllCommit(t *testing.T) {
	for _, c := range []struct {
		clients int
		voting  bool
	}{{5, false}, {20, false}, {60, false}, {20, true}} {
		clients := c.clients
		r := newRun(uint64(clients), 5*time.Second)
		if c.voting {
			r.voting = true
		}
		r.cfg = txn.Config{Timeout: 5 * time.Second, Life: time.Minute, Moment: 20 * time.Millisecond, Pause: time.Millisecond}
		for n := range r.nodes {
			r.restart(n)
		}
		r.minTimeout = 60 * time.Second
		r.onError = func(err error) { r.violate("%d clients: an operation failed: %w", clients, err) }
		r.keys = []string{"k/0", "k/1", "k/2"}
		done := 0
		var slowest time.Duration
		err := r.clients(clients, func(e *port, _ **operation) error {
			began := r.Now
			i := r.Rand.IntN(3)
			_, err := e.n.c.Run(e, []txn.Op{
				{Verb: txn.Set, Key: r.keys[i], Data: data(i)}, {Verb: txn.Set, Key: r.keys[(i+1)%3], Data: data(i)},
				{Verb: txn.GetOrEmpty, Key: r.keys[(i+2)%3]},
			})
			done++
			slowest = max(slowest, r.Now-began)
			return err
		})
		t.Logf("%d clients: %d transactions, the slowest %v, %+v", clients, done, slowest, r.stats)
		if err != nil {
			t.Error(err)
		}
		r.close()
	}
}

// TestLockChecksDoNotConflict runs writers that all check one lock, while its session is renewed. Some of
// them contend for one key. The others must not notice: each of their writes takes one vote, or one attempt
// through intents.
func TestLockChecksDoNotConflict(t *testing.T) {
	const contenders = 4
	for _, voting := range []bool{false, true} {
		r := newRun(1, time.Second)
		r.cfg = txn.Config{Timeout: 5 * time.Second}
		for n := range r.nodes {
			r.restart(n)
		}
		r.cfg.Memory, r.minTimeout = time.Minute, time.Minute
		r.voting = voting
		r.onError = func(err error) { r.violate("an operation failed: %w", err) }
		live := register.AppendSession(nil, &register.Session{State: register.SessionLive})
		r.world.change(r.nodes[0], register.SessionKey("s"), register.Change{Kind: register.Put, Data: live})
		r.world.change(r.nodes[0], "lock", register.Change{Kind: register.Put, Data: data(1), Take: true, Holding: register.Holding{Session: "s"}})
		r.changedBy = func(_ *port, key string, c *register.Change, _, _ *register.Value) {
			if key == "lock" || key[0] == 'k' && c.Kind == register.Place && (voting || c.Txn.Attempt > 0) {
				r.violate("a conflict on another key caused a %v of %q", c.Kind, key)
			}
		}
		writes := 0
		err := r.clients(20, func(e *port, _ **operation) (err error) {
			key := fmt.Sprint("k/", e.client)
			switch {
			case e.client < contenders:
				key = "busy"
			case e.client == contenders:
				_, err = session.Renew(e, "s")
				return err
			}
			writes++
			_, err = e.n.c.Run(e, []txn.Op{{Verb: txn.CheckSession, Key: "lock", Session: "s"}, {Verb: txn.GetOrEmpty, Key: key}, set(key, 1)})
			return err
		})
		if err != nil || writes < 100 || r.stats.Pushes+r.stats.LostVotes == 0 {
			t.Errorf("voting %v: %d writes, %d aborts, %d lost votes: %v", voting, writes, r.stats.Pushes, r.stats.LostVotes, err)
		}
		r.close()
	}
}

// TestDeadCoordinator crashes a coordinator after each of its steps in turn. A reader must be delayed only
// briefly, a writer for no longer than the timeout, and either all or none of the transaction's writes must
// be present.
func TestDeadCoordinator(t *testing.T) {
	outcomes := map[int]int{}
	for steps := 1; steps < 14; steps++ {
		r := newRun(uint64(steps), 0)
		e := r.spawnPort(time.Minute)
		dying := &crashingPort{port: e, left: steps}
		e.p.Spawn(func() {
			_, _ = e.n.c.Run(dying, []txn.Op{{Verb: txn.Set, Key: "a", Data: data(1)}, {Verb: txn.Set, Key: "b", Data: data(1)}, {Verb: txn.GetOrEmpty, Key: "c"}})
		}, func() {})
		r.run(time.Second, func() bool { return e.p.Dead() })

		other := r.spawnPort(time.Minute)
		other.n = r.nodes[1]
		sum := 0
		var reading, writing time.Duration
		var err error
		other.p.Spawn(func() {
			for _, key := range []string{"a", "b"} {
				began := r.Now
				cell, readErr := other.n.c.Read(other, key)
				if readErr != nil {
					err = readErr
				}
				sum += number(&cell)
				reading = max(reading, r.Now-began)
			}
			began := r.Now
			for _, key := range []string{"a", "b"} {
				if _, writeErr := other.n.c.Change(other, key, register.Change{Kind: register.Put, Data: data(7)}); writeErr != nil {
					err = writeErr
				}
			}
			writing = r.Now - began
		}, func() {})
		r.run(time.Minute, func() bool { return other.p.Done() })
		const slack = 20 * 2 * maxLatency // twenty round trips
		if err != nil || sum != 0 && sum != 2 || reading > 2*r.cfg.Moment+slack || writing > r.cfg.Timeout+r.cfg.Moment+slack {
			t.Errorf("after %d steps: read %d in %v, written in %v (timeout %v): %v", steps, sum, reading, writing, r.cfg.Timeout, err)
		}
		outcomes[sum]++
		r.close()
	}
	if outcomes[0] == 0 || outcomes[2] == 0 {
		t.Errorf("did not see both outcomes: %v", outcomes)
	}
}

// crashingPort is a port whose process crashes after a given number of register calls.
type crashingPort struct {
	*port
	left int
}

func (m *crashingPort) step() {
	if m.left--; m.left == 0 {
		rt := m.w.Current()
		m.w.After(0, m.p.kill)
		rt.Wait()
	}
}

func (m *crashingPort) Read(key string) (register.Value, error) {
	defer m.step()
	return m.port.Read(key)
}

func (m *crashingPort) Change(key string, c register.Change) (register.Result, error) {
	defer m.step()
	return m.port.Change(key, c)
}

func (m *crashingPort) Later(do func(r txn.Registers)) {
	m.port.Later(func(txn.Registers) { do(m) })
}
