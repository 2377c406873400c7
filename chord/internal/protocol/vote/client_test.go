package vote

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/anishathalye/porcupine"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
)

// This file holds the callers of the test fixture, and checks what they saw for strict serializability.

// values maps keys to their data, which is empty for a missing key. A session is live or ended, and a fence is
// a write to lockKey that fenced transactions must not have seen.
type values = map[string]string

const (
	live    = "live"
	ended   = "ended"
	lockKey = "lock"
)

// operation is a call that reads and then writes, atomically.
type operation struct {
	node          *node
	kind          string
	reads, writes values
	request       *Request
	after         []register.Value
	// outcome is zero until the call has returned.
	outcome     register.Outcome
	call, reply int64
}

func (o *operation) String() string {
	outcome := "no reply"
	if o.outcome != 0 {
		outcome = o.outcome.String()
	}
	return fmt.Sprintf("%3d-%-3d %s: %s, reads %q, writes %q: %s", o.call, o.reply, o.node.name, o.kind, o.reads, o.writes, outcome)
}

type history struct {
	operations []*operation
	events     int64
}

func (h *history) begin(n *node, kind string) *operation {
	h.events++
	o := &operation{node: n, kind: kind, reads: values{}, writes: values{}, call: h.events}
	h.operations = append(h.operations, o)
	return o
}

func (h *history) end(o *operation, outcome register.Outcome) {
	h.events++
	o.outcome, o.reply = outcome, h.events
}

// abandon ends the calls at a node that crashes.
func (h *history) abandon(n *node) {
	for _, o := range h.operations {
		if o.node == n && o.outcome == 0 {
			h.end(o, register.Unknown)
		}
	}
}

// errAnomaly means that no serial order explains what the callers saw.
var errAnomaly = errors.New("the history is not strictly serializable")

// serial is the model of a store that runs one operation at a time. An indeterminate operation does nothing
// if its reads do not match, and may be ordered after all others.
var serial = porcupine.Model{
	Init:  func() any { return values{} },
	Equal: func(a, b any) bool { return maps.Equal(a.(values), b.(values)) },
	Step: func(state, input, _ any) (bool, any) {
		o, next := input.(*operation), maps.Clone(state.(values))
		for key, data := range o.reads {
			if next[key] != data {
				return o.outcome != register.Done, state
			}
		}
		maps.Copy(next, o.writes)
		return true, next
	},
}

func (h *history) check() error {
	var ops []porcupine.Operation
	for _, o := range h.operations {
		switch {
		case o.outcome == register.Done:
			ops = append(ops, porcupine.Operation{Input: o, Call: o.call, Return: o.reply})
		case (o.outcome == 0 || o.outcome == register.Unknown) && len(o.writes) > 0:
			ops = append(ops, porcupine.Operation{Input: o, Call: o.call, Return: math.MaxInt64})
		}
	}
	if porcupine.CheckOperations(serial, ops) && h.hasDistinctIndexes() {
		return nil
	}
	return fmt.Errorf("%w:%s", errAnomaly, h)
}

// hasDistinctIndexes reports whether no two transactions were told the same index for their values of a key. A
// compare-and-set could not tell those apart.
func (h *history) hasDistinctIndexes() bool {
	type version struct {
		key   string
		index uint64
	}
	seen := map[version]bool{}
	for _, o := range h.operations {
		for i := range o.after {
			a := &o.request.Batch.Accesses[i]
			if a.Change == nil || a.Change.Remove {
				continue
			}
			v := version{a.Key, o.after[i].Index()}
			if seen[v] {
				return false
			}
			seen[v] = true
		}
	}
	return true
}

func (h *history) String() string {
	var b strings.Builder
	for _, o := range h.operations {
		fmt.Fprintf(&b, "\n%s", o)
	}
	return b.String()
}

// verdict heals the ring and reads every key. It returns an error if the callers saw an anomaly, or if a call
// or a vote never ends.
func (w *world) verdict() error {
	w.heal()
	for _, n := range w.members() {
		for _, key := range slices.Sorted(maps.Keys(w.shards)) {
			n.get(key)
			w.run(w.members()...)
		}
	}
	if err := w.check(); err != nil {
		return err
	}
	if slices.ContainsFunc(w.operations, func(o *operation) bool { return o.outcome == 0 }) {
		return fmt.Errorf("a call never returns:%s", &w.history)
	}
	for _, n := range w.members() {
		if n.Open() > 0 || len(n.storedVotes) > 0 || n.bytes != 0 || len(n.waiting) > 0 || len(n.wanted) > 0 || len(n.cleanups) > 0 {
			return fmt.Errorf("%s is never done with its votes:%s", n.name, &w.history)
		}
	}
	return nil
}

// dataOf returns a value as it appears in the history.
func dataOf(key string, v *register.Value) string {
	switch _, session := register.ParseSessionKey(key); {
	case session && v.IsLiveSession():
		return live
	case session && v.Live:
		return ended
	}
	return string(v.Data)
}

// peek returns the value of peekCell.
func (n *node) peek(key string) *register.Value { return &n.peekCell(key).Value }

// peekCell returns the node's own cell of key, or the primary's if the node is a member that does not own it.
func (n *node) peekCell(key string) *register.Cell {
	if g := n.shard(key).Group(key); n.scoped && g.Index(n.self) < 0 {
		n = n.w.node(g.Owner(0))
	}
	cell, ok := n.shard(key).Peek(key)
	require.True(n.w.t, ok)
	return &cell
}

func (n *node) get(key string) *operation {
	o := n.w.begin(n, "get")
	n.call(key, func(s *register.Shard, token uint64) { s.Read(n.Now(), token, key, false, 0) }, func(res register.Result) {
		o.reads[key] = dataOf(key, &res.Value)
		n.w.end(o, res.Outcome)
	})
	n.work()
	return o
}

// change submits a change after which key has the given data.
func (n *node) change(key, data string, c register.Change) *operation {
	o := n.w.begin(n, c.Kind.String())
	if o.writes[key] = data; c.If {
		o.reads[key] = dataOf(key, n.peek(key))
	}
	n.call(key, func(s *register.Shard, token uint64) { s.Submit(n.Now(), token, key, c, 0) }, func(res register.Result) { n.w.end(o, res.Outcome) })
	n.work()
	return o
}

func (n *node) put(key, data string) *operation {
	return n.change(key, data, register.Change{Kind: register.Put, Data: []byte(data)})
}

// swap is a put that requires the value that the node itself holds.
func (n *node) swap(key, data string) *operation {
	return n.change(key, data, register.Change{Kind: register.Put, Data: []byte(data), If: true, Index: n.peek(key).Index()})
}

func (n *node) remove(key string) *operation {
	return n.change(key, "", register.Change{Kind: register.Delete})
}

// session creates a session, and returns its key.
func (w *world) session(primary *node) string {
	key := w.keyUnder(register.SessionPrefix, primary)
	primary.change(key, live, register.Change{Kind: register.Put, Data: register.AppendSession(nil, &register.Session{State: register.SessionLive})})
	w.run(w.members()...)
	return key
}

func (n *node) renew(session string) *operation {
	return n.change(session, live, register.Change{Kind: register.Renew})
}

func (n *node) endSession(session string) *operation {
	return n.change(session, ended, register.Change{Kind: register.End})
}

// step is a part of a transaction.
type step func(o *operation, b *register.Batch)

func access(b *register.Batch, key string) *register.Access {
	i, found := slices.BinarySearchFunc(b.Accesses, key, func(a register.Access, key string) int { return strings.Compare(a.Key, key) })
	if !found {
		b.Accesses = slices.Insert(b.Accesses, i, register.Access{Key: key})
	}
	return &b.Accesses[i]
}

// read requires the value that the coordinator itself holds.
func read(key string) step {
	return func(o *operation, b *register.Batch) {
		a, v := access(b, key), o.node.peek(key)
		if a.Read, a.Stamp, a.Live = true, v.Stamp(), v.Live; v.Live {
			a.Write = v.Write()
		}
		o.reads[key] = dataOf(key, v)
	}
}

// write puts data, or deletes the key if data is empty.
func write(key, data string) step {
	return func(o *operation, b *register.Batch) {
		access(b, key).Change = &register.Change{Data: []byte(data), Remove: data == ""}
		o.writes[key] = data
	}
}

func needs(session string) step {
	return func(o *operation, b *register.Batch) {
		id, _ := register.ParseSessionKey(session)
		b.Sessions, o.reads[session] = append(b.Sessions, id), live
	}
}

// fenced requires that world.fence has not taken effect.
func fenced(o *operation, b *register.Batch) {
	b.Fences, o.reads[lockKey] = []register.Fence{{Key: lockKey, Token: 1}}, ""
}

// commit starts a transaction. Unless it has to wait, the node has voted and sent the bundle on return.
func (n *node) commit(steps ...step) *operation {
	o := n.w.begin(n, "commit")
	o.request = &Request{Batch: &register.Batch{}, Done: func(outcome register.Outcome, after []register.Value) {
		require.Zero(n.w.t, o.outcome, "a second outcome")
		o.after = after
		n.w.end(o, outcome)
	}}
	for _, s := range steps {
		s(o, o.request.Batch)
	}
	for i := range o.request.Batch.Accesses {
		if a := &o.request.Batch.Accesses[i]; n.scoped {
			a.Cell = n.peekCell(a.Key)
		}
	}
	n.Commit(o.request)
	n.work()
	return o
}

// commitUnclosed has all members vote for a transaction, and delays the messages that close the votes.
func (n *node) commitUnclosed(steps ...step) {
	n.w.delayed = closes
	o := n.commit(steps...)
	n.w.exchange(n.w.members()...)
	require.Equal(n.w.t, register.Done, o.outcome)
}

// fence installs a newer fence at nodes, and returns once they have passed their barriers.
func (w *world) fence(nodes ...*node) *operation {
	o, left := w.begin(nodes[0], "fence"), len(nodes)
	o.writes[lockKey] = "2"
	for _, n := range nodes {
		n.fences = []register.FenceEntry{{Key: lockKey, Try: register.Attempt{Token: 2, Number: 1}}}
		n.eachShard(func(s *register.Shard) { s.Fence(n.Now(), n.fences) })
		n.Barrier(n.entered.Epoch, "", func(bool) {
			if left--; left == 0 {
				w.end(o, register.Done)
			}
		})
	}
	return o
}

// list reads the newest cell of key from the disks of nodes, each after a barrier.
func (w *world) list(key string, nodes ...*node) *operation {
	o, left, newest := w.begin(nodes[0], "list"), len(nodes), register.Cell{}
	for _, n := range nodes {
		n.Barrier(n.entered.Epoch, key, func(ok bool) {
			if cell := n.stored(key); newest.Accepted.Less(cell.Accepted) {
				newest = cell
			}
			switch left--; {
			case o.outcome != 0:
			case !ok:
				w.end(o, register.NoQuorum)
			case left == 0:
				o.reads[key] = dataOf(key, &newest.Value)
				w.end(o, register.Done)
			}
		})
	}
	return o
}

// snapshot reads keys from the disk of a suspended member, one at a time.
type snapshot struct {
	*operation
	suspended bool
	resume    func()
}

func (n *node) snapshot() *snapshot {
	s := &snapshot{operation: n.w.begin(n, "snapshot")}
	s.resume = n.Suspend(n.entered.Epoch, func(ok bool) { s.suspended = ok })
	return s
}

// read does nothing while the member is not suspended yet.
func (s *snapshot) read(key string) {
	if cell := s.node.stored(key); s.suspended {
		s.reads[key] = dataOf(key, &cell.Value)
	}
}

func (s *snapshot) end() {
	s.node.w.end(s.operation, register.Done)
	s.resume()
}

// forget collects the tombstone of key that the first of nodes holds, if all members allow that.
func (w *world) forget(key string, nodes ...*node) {
	ballot, epoch := nodes[0].stored(key).Accepted, w.conf().Epoch
	for _, n := range w.members() {
		if !n.shard(key).Forgettable(epoch, key, ballot) {
			return
		}
	}
	for _, n := range nodes {
		n.call(key, func(s *register.Shard, token uint64) { s.Forget(n.Now(), token, epoch, key, ballot) }, func(register.Result) {})
		n.work()
	}
}
