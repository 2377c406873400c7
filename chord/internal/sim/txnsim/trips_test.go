package txnsim

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/txn"
)

// trip is how long each call of a steadyPort takes, to within 2*maxLatency.
const trip = time.Second

// steadyPort is a port whose calls take so long that the elapsed time counts the calls made in a row.
type steadyPort struct{ *port }

func (s steadyPort) travel() {
	rt := s.w.Current()
	s.w.After(trip, rt.Resume)
	rt.Wait()
}

func (s steadyPort) Read(key string) (register.Value, error) {
	s.travel()
	return s.port.Read(key)
}

func (s steadyPort) Change(key string, c register.Change) (register.Result, error) {
	s.travel()
	return s.port.Change(key, c)
}

func (s steadyPort) Scan(q txn.Range) (txn.ScanResult, error) {
	s.travel()
	return s.port.Scan(q)
}

// TestCallsInARow counts the register calls that a commit through intents makes one after another.
func TestCallsInARow(t *testing.T) {
	for _, c := range []struct {
		name          string
		reads         []string
		list          bool
		writes, calls int
	}{
		{name: "2 keys", writes: 2, calls: 3},
		{name: "the most keys of a small transaction", writes: txn.MaxOps, calls: 3},
		{name: "read and written", reads: []string{"w/0", "w/1"}, writes: 2, calls: 3},
		{name: "a lock is checked", reads: []string{"r/lock"}, writes: 1, calls: 4},
		{name: "only read", reads: []string{"a", "b", "r/lock"}, calls: 1},
		{name: "only read and listed", reads: []string{"a"}, list: true, calls: 1},
		{name: "one read", reads: []string{"r/lock"}, calls: 0},
	} {
		err := script(map[string]register.Session{"s": {}}, func(r *run, e *port) error {
			r.cfg = txn.Config{Timeout: time.Minute}
			r.restart(0)
			err := lockBy(e, e.n, "r/lock", "s")
			err = errors.Join(err, e.Sleep(time.Second)) // the intent is applied
			tx, _ := e.n.c.Begin(e, false)
			for _, key := range c.reads {
				_, bad := tx.Get(e, key)
				err = errors.Join(err, bad)
			}
			if c.list {
				_, _, bad := tx.List(e, txn.Query{Prefix: "r/"})
				err = errors.Join(err, bad)
			}
			for i := range c.writes {
				err = errors.Join(err, tx.Put(e, fmt.Sprint("w/", i), data(i), 0, 0))
			}
			began := r.Now
			_, bad := tx.Commit(steadyPort{e})
			if calls := int((r.Now - began) / trip); calls != c.calls {
				t.Errorf("%s: %d calls in a row, want %d", c.name, calls, c.calls)
			}
			return errors.Join(err, bad)
		})
		if err != nil {
			t.Errorf("%s: %v", c.name, err)
		}
	}
}

// TestContendedInteractiveKeepTheirRate runs clients that all read and write the same few keys. Placing all
// intents at once would let each of them take some keys and lose the others. The limits are about nine tenths
// of the commits that the clients make if every transaction places its first intent alone.
func TestContendedInteractiveKeepTheirRate(t *testing.T) {
	for _, c := range []struct{ clients, keys, atLeast int }{{4, 2, 75}, {16, 2, 72}, {16, 4, 46}} {
		r := newRun(1, 5*time.Second)
		r.cfg = txn.Config{}
		for n := range r.nodes {
			r.restart(n)
		}
		r.cfg.Timeout, r.cfg.Memory, r.minTimeout = 5*time.Second, time.Minute, time.Minute
		commits := 0
		err := r.clients(c.clients, func(e *port, _ **operation) error {
			tx, err := e.n.c.Begin(e, false)
			for i := 0; i < c.keys && err == nil; i++ {
				key := fmt.Sprint("k/", i)
				var v register.Value
				if v, err = tx.Get(e, key); err == nil {
					err = tx.Put(e, key, data(number(&v)+1), 0, 0)
				}
			}
			if err == nil {
				_, err = tx.Commit(e)
			}
			if err == nil {
				commits++
			}
			return err
		})
		t.Logf("%d clients, %d keys: %d commits, %d conflicts, %d aborts", c.clients, c.keys, commits, r.stats.Conflicts, r.stats.Pushes)
		if err != nil || commits < c.atLeast {
			t.Errorf("%d clients, %d keys: %d commits, want at least %d: %v", c.clients, c.keys, commits, c.atLeast, err)
		}
		r.close()
	}
}
