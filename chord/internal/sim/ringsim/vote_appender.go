package ringsim

import (
	"fmt"
	"slices"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/cut"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/listing"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/internal/testutil/history"
)

const listPrefix = "\x00list "

// listKeys are registers that hold lists of unique values.
var listKeys = []string{listPrefix + "1", listPrefix + "2", listPrefix + "3", listPrefix + "4"}

// appender is a client that appends to lists and reads them: several at once by votes, listings and cuts, and
// single ones by register operations. Package history checks that all of this is strictly serializable.
type appender struct {
	sim *Sim
	id  int
	// kept is the cache of the last listing, which ran at the given incarnation of a node.
	kept   *listing.Cache
	keptAt *register.Shard
}

const appendTimeout = 2 * time.Second

func (a *appender) run() {
	s, k := a.sim, a.sim.kernel
	if k.Now > s.votes.until {
		return
	}
	over := false
	next := func() {
		if !over {
			over = true
			k.After(k.Between(0, s.thinkTime), a.run)
		}
	}
	n := s.randomNode()
	if n == nil {
		next()
		return
	}
	n.spawn(appendTimeout, func(p *process) {
		r, key := txnEnv{fenceEnv{p}}, listKeys[k.Rand.IntN(len(listKeys))]
		switch x := k.Rand.Float64(); {
		case x < 0.5 && n.canVote():
			a.vote(r)
		case x < 0.6:
			a.appendOne(r, key)
		case x < 0.8:
			_ = a.read(r, key) // a failed read has no effect on the history
		case x < 0.95 || !s.snapshots:
			a.list(r)
		default:
			a.save(r)
		}
		next()
	})
	k.After(60*time.Millisecond, next) // do not wait for a slow operation or a crashed node
}

// begin records a transaction, which is indeterminate until it ends.
func (a *appender) begin(ops ...history.Op) *history.Txn {
	t := &history.Txn{Name: fmt.Sprint("appender ", a.id), Call: a.sim.kernel.Now, Outcome: history.Indeterminate, Ops: ops}
	a.sim.votes.appends = append(a.sim.votes.appends, t)
	return t
}

// end records the outcome of t. If it is Done, t also made the given reads, before its appends.
func (a *appender) end(t *history.Txn, outcome register.Outcome, reads ...history.Op) {
	switch t.Return = a.sim.kernel.Now; outcome {
	case register.Done:
		t.Outcome, t.Ops = history.Committed, append(reads, t.Ops...)
		a.sim.stats.ListOperations++
	case register.Unknown:
	default:
		t.Outcome = history.Aborted
	}
}

// readOf returns the read of a list that has the given encoding.
func readOf(key string, data []byte) history.Op {
	op := history.Read(key)
	for value := range slices.Chunk(data, len(encodeData(0))) {
		op.Saw = append(op.Saw, decodeData(value))
	}
	return op
}

// extend returns the encoding of a list with a new value at its end, and the append that this stands for.
func (a *appender) extend(key string, data []byte) ([]byte, history.Op) {
	a.sim.nextData++
	return slices.Concat(data, encodeData(a.sim.nextData)), history.Append(key, a.sim.nextData)
}

// vote reads up to three lists from the member's own cells, and appends to some of them.
func (a *appender) vote(r txnEnv) {
	k, b := a.sim.kernel, &register.Batch{}
	var reads, appends []history.Op
	for i, list := range k.Rand.Perm(len(listKeys))[:1+k.Rand.IntN(3)] {
		key := listKeys[list]
		v := r.node.peek(key)
		access := accessOf(key, &v)
		if i == 0 || k.Chance(0.5) {
			data, op := a.extend(key, v.Data)
			access.Change, appends = &register.Change{Data: data}, append(appends, op)
		}
		b.Accesses, reads = append(b.Accesses, access), append(reads, readOf(key, v.Data))
	}
	sortAccesses(b)
	t := a.begin(appends...)
	_, outcome, _ := r.Vote(b)
	a.end(t, outcome, reads...)
}

// appendOne appends to a list by a conditional write.
func (a *appender) appendOne(r txnEnv, key string) {
	v, err := r.Read(key)
	if err != nil {
		return
	}
	data, op := a.extend(key, v.Data)
	t := a.begin(op)
	if res, err := r.Change(key, register.Change{Kind: register.Put, Data: data, If: true, Index: v.Index()}); err == nil {
		a.end(t, res.Outcome, readOf(key, v.Data))
	}
}

func (a *appender) read(r txnEnv, key string) error {
	t := a.begin()
	v, err := r.Read(key)
	if err == nil {
		a.end(t, register.Done, readOf(key, v.Data))
	}
	return err
}

// readAll ends t as a read of all lists.
func (a *appender) readAll(t *history.Txn, found map[string][]byte) {
	var reads []history.Op
	for _, key := range listKeys {
		reads = append(reads, readOf(key, found[key]))
	}
	a.end(t, register.Done, reads...)
}

func (a *appender) list(r txnEnv) {
	t, found := a.begin(), map[string][]byte{}
	kept := a.kept
	if a.kept = nil; a.keptAt != r.node.shard {
		kept = nil
	}
	res, next, err := listing.ListCached(r.open, r.node.coordinator(), listing.Query{
		Prefix: listPrefix,
		Values: true,
		Entry: func(key string, v *register.Value) *backend.Entry {
			return &backend.Entry{Key: key, Value: slices.Clone(v.Data)}
		},
	}, kept)
	if err != nil {
		return
	}
	a.kept, a.keptAt = next, r.node.shard
	for _, it := range res.Items {
		found[it.Name] = it.Entry.Value
	}
	a.readAll(t, found)
}

// save reads all lists from a consistent cut. A cut that meets a write in flight is not one instant for
// writes of single keys, so it is left out.
func (a *appender) save(r txnEnv) {
	t, found := a.begin(), map[string][]byte{}
	at, err := r.takeCut()
	if err != nil {
		return
	}
	err = at.Each(listPrefix, true, func(it *cut.Item) error {
		found[it.Key] = slices.Clone(it.Value.Data)
		return nil
	})
	if err == nil && !at.SawInFlight {
		a.readAll(t, found)
	}
}

// finalListReads reads every list, so that the history shows a lost append.
func (s *Sim) finalListReads() error {
	if s.votes == nil {
		return nil
	}
	for _, key := range listKeys {
		err := s.awaitProcess(s.up()[0], maxLatency, func(r txnEnv) error {
			for {
				if err := (&appender{sim: s, id: 99}).read(r, key); err == nil || r.Sleep(10*time.Millisecond) != nil {
					return err
				}
			}
		})
		if err != nil {
			return fmt.Errorf("the last read of %q: %w", key, err)
		}
	}
	return nil
}

// checkAppends checks that the appenders' history is strictly serializable.
func (s *Sim) checkAppends() error {
	if s.votes == nil {
		return nil
	}
	var txns []history.Txn
	for _, t := range s.votes.appends {
		if len(t.Ops) > 0 {
			txns = append(txns, *t)
		}
	}
	return history.Check(txns)
}
