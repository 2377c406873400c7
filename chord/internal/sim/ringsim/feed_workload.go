package ringsim

import (
	"fmt"
	"slices"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/feed"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/txn"
)

// This file sets up a run with Options.Feed, and has the writers and faults that exist only in such a run.

// feedState is the state of a run with Options.Feed.
type feedState struct {
	*cacheJudge
	sim   *Sim
	until time.Duration // when the workload and the faults stop
	// pageEntries is the maximum number of entries or cells in a member's reply.
	pageEntries int
	readers     []*feedReader
}

// txnKeys are the keys that transactions write. The other clients do not resolve intents, so they have keys of
// their own.
var txnKeys = []string{"a/1", "a/2", "b/1", "b/2"}

const (
	// callTimeout limits a call of the feed and a transaction. It is longer than a call waits for a member that
	// only its cursor needs.
	callTimeout = 3500 * time.Millisecond
	// fillTimeout limits a read that fills a cache.
	fillTimeout = 2 * time.Second
)

func (s *Sim) newFeedState(until time.Duration) *feedState {
	return &feedState{cacheJudge: newCacheJudge(), sim: s, until: until, pageEntries: []int{1, 2, 5, 1000, 1000}[s.kernel.Rand.IntN(5)]}
}

// chooseKeys returns the clients' keys. There are many, because a missed change goes unnoticed if the key
// changes again soon.
func (f *feedState) chooseKeys() (keys []string) {
	for i := range 4 + f.sim.kernel.Rand.IntN(9) {
		keys = append(keys, fmt.Sprintf("%c%d", 'a'+i%2, i))
	}
	return keys
}

// keys returns the keys that readers may cache.
func (f *feedState) keys() []string {
	if f.sim.restores {
		return restoreKeys[:]
	}
	return slices.Concat(f.sim.keys, txnKeys)
}

// startWorkload starts the readers, the transactions and the trimming of logs.
func (f *feedState) startWorkload() {
	s, k := f.sim, f.sim.kernel
	s.thinkTime = k.Between(50*time.Millisecond, 600*time.Millisecond)
	scopes := []feed.Scope{{}, {}, {}, {Prefix: "a"}, {Prefix: "b"}, {Prefix: "a/"}, {Prefix: "a0", Exact: true}}
	if s.restores {
		scopes = []feed.Scope{{}, {Prefix: "r"}, {Prefix: "r1", Exact: true}}
	} else if k.Chance(0.7) {
		f.transact()
	}
	for id := range 2 + k.Rand.IntN(2) {
		r := f.newReader(scopes[k.Rand.IntN(len(scopes))])
		r.pause = []time.Duration{20 * time.Millisecond, 200 * time.Millisecond, f.until}[id]
		r.forgets = []float64{0, 0, 0.1}[k.Rand.IntN(3)]
		k.After(k.Between(0, f.until/4), r.run)
	}
	if k.Chance(0.5) {
		f.trim(k.Between(100*time.Millisecond, f.until))
	}
}

// repeat runs work on a random node, and calls next up to pause after it has ended or the node has crashed.
func (f *feedState) repeat(pause time.Duration, work func(env txnEnv), next func()) {
	k := f.sim.kernel
	if k.Now > f.until {
		return
	}
	again := func() { k.After(k.Between(0, pause), next) }
	n := f.sim.randomNode()
	if n == nil {
		again()
		return
	}
	ended, boot := false, n.boot
	n.spawn(callTimeout, func(p *process) {
		work(txnEnv{fenceEnv{p}})
		ended = true
		again()
	})
	// A deferred call would also notice a crash, but a crash unwinds the node's processes in no fixed order.
	var watch func()
	watch = func() {
		switch {
		case ended:
		case n.up && n.boot == boot:
			k.After(50*time.Millisecond, watch)
		default:
			again()
		}
	}
	watch()
}

// transact writes or deletes two keys in each of a series of transactions.
func (f *feedState) transact() {
	s, k := f.sim, f.sim.kernel
	f.repeat(s.thinkTime, func(env txnEnv) {
		var ops []txn.Op
		for _, i := range k.Rand.Perm(len(txnKeys))[:2] {
			s.nextData++
			op := txn.Op{Verb: txn.Set, Key: txnKeys[i], Data: encodeData(s.nextData)}
			if k.Chance(0.3) {
				op = txn.Op{Verb: txn.Delete, Key: txnKeys[i]}
			}
			ops = append(ops, op)
		}
		var r txn.Registers = env
		if k.Chance(0.5) {
			r = dyingEnv{env, k.Between(0, 300*time.Millisecond)}
		}
		_ = f.commit(env.node, r, ops) // a failed transaction tells the judge nothing
	}, f.transact)
}

// commit runs a transaction, and tells the judge what it has acknowledged.
func (f *feedState) commit(n *node, r txn.Registers, ops []txn.Op) error {
	k := f.sim.kernel
	call := k.Now
	results, err := n.coordinator().Run(r, ops)
	if err != nil {
		return err
	}
	for _, res := range results {
		f.observe(res.Key, observationOf(&res.Value, call, k.Now))
	}
	for _, op := range ops {
		if op.Verb == txn.Delete {
			f.observe(op.Key, observation{call: call, ends: k.Now})
		}
	}
	return nil
}

// dyingEnv is the environment of a coordinator that commits late, and never applies its intents. Its commit
// changes what readers see without a write to the keys.
type dyingEnv struct {
	txnEnv
	delay time.Duration
}

func (d dyingEnv) CanVote() bool { return false }

func (d dyingEnv) Change(key string, c register.Change) (register.Result, error) {
	if c.Kind == register.Commit {
		d.wait(d.delay, func(func()) {})
	}
	return d.txnEnv.Change(key, c)
}

func (d dyingEnv) Later(func(txn.Registers)) {}

// trim repeatedly removes the oldest entries from the log of a random member.
func (f *feedState) trim(pause time.Duration) {
	k := f.sim.kernel
	k.After(k.Between(0, pause), func() {
		if k.Now > f.until {
			return
		}
		if n := f.sim.randomNode(); n != nil && n.disk != nil {
			n.disk.log.trim(k.Rand.IntN(2*len(n.disk.log.entries) + 1))
		}
		f.trim(pause)
	})
}
