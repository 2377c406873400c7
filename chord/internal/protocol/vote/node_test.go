package vote

import (
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// This file holds a node of the test fixture: real shards and a Member, on a disk that syncs when it is told to.

const (
	// The keys of world.key are spread over the first keyShards shards. All other keys share the last one.
	keyShards = 3
	numShards = keyShards + 1
	// maxPromises is low, so that promises are evicted.
	maxPromises = 8
	// statusTimeout limits the operations on a status.
	statusTimeout = 5 * time.Second
)

// node implements Env.
type node struct {
	w    *world
	name string
	id   ring.ID
	self ring.Node

	skew    time.Duration // of its wall clock
	stalled bool          // its disk does not sync
	full    bool          // its disk has no capacity
	slow    bool          // the others believe that it answers late
	down    bool          // the others believe that it does not respond
	lost    bool          // it never runs again

	// The durable state.
	entered     *ring.Configuration
	cells       map[string][]byte
	marks       [numShards]register.Mark
	storedVotes map[register.Ballot][]byte
	fences      []register.FenceEntry
	// unreadable is a key whose cell cannot be loaded.
	unreadable string

	*process
}

// process is the state that a crash loses.
type process struct {
	*Member
	shards   [numShards]*register.Shard
	locked   bool
	unsynced []diskBatch
	tasks    []func() // inputs that are due
	callers  map[uint64]func(register.Result)
	token    uint64
}

// diskBatch becomes durable atomically.
type diskBatch struct {
	writes [numShards][]register.Write
	vote   Write
	synced func()
}

// restart crashes the node, if it is running, and starts it from its disk.
func (n *node) restart() {
	n.w.abandon(n)
	n.process = &process{callers: map[uint64]func(register.Result){}}
	placement := ring.NewPlacement(n.entered)
	for i := range n.shards {
		n.shards[i] = register.NewShard(register.Config{
			Self: n.self, Cells: n, Mark: n.marks[i], Fences: n.fences, MaxPromises: maxPromises, Rand: rand.New(rand.NewPCG(n.w.random.Uint64(), 0)),
		}, placement)
	}
	var stored [][]byte
	for _, ballot := range slices.SortedFunc(maps.Keys(n.storedVotes), register.Ballot.Compare) {
		stored = append(stored, n.storedVotes[ballot])
	}
	member, err := New(n, n.self, n.entered, stored)
	require.NoError(n.w.t, err)
	n.Member = member
}

// Load implements register.Cells.
func (n *node) Load(key string) (register.Cell, error) {
	if key == n.unreadable {
		return register.DecodeCell(nil)
	}
	if n.cells[key] == nil {
		return register.Cell{}, nil
	}
	return register.DecodeCell(n.cells[key])
}

// stored returns the durable cell of key.
func (n *node) stored(key string) register.Cell {
	cell, err := n.Load(key)
	require.NoError(n.w.t, err)
	return cell
}

func (n *node) shard(key string) *register.Shard { return n.shards[n.w.shardOf(key)] }

func (n *node) Now() register.Now {
	return register.Now{Mono: n.w.now, Wall: register.Timestamp(startTime.Add(n.w.now + n.skew))}
}

func (n *node) Lock(keys []string) []*register.Shard {
	require.False(n.w.t, n.locked, "%s locks twice", n.name)
	n.locked = true
	shards := make([]*register.Shard, len(keys))
	for i, key := range keys {
		shards[i] = n.shard(key)
	}
	return shards
}

func (n *node) Unlock(w Write, synced func()) {
	require.True(n.w.t, n.locked, "%s unlocks twice", n.name)
	n.locked = false
	n.dispatch(diskBatch{vote: w, synced: synced})
}

// dispatch takes the output of all shards, and queues their writes as part of b.
func (n *node) dispatch(b diskBatch) {
	empty := b.synced == nil && b.vote.Ballot.IsZero()
	for i, s := range n.shards {
		ready := s.Ready()
		b.writes[i], empty = ready.Writes, empty && len(ready.Writes) == 0
		for _, e := range ready.Messages {
			n.w.post(&packet{from: n, to: n.w.node(e.To), register: e.Msg.Kind, body: register.AppendMessage(nil, &e.Msg)})
		}
		for _, res := range ready.Results {
			done := n.callers[res.Token]
			delete(n.callers, res.Token)
			n.tasks = append(n.tasks, func() { done(res) })
		}
	}
	if !empty {
		n.unsynced = append(n.unsynced, b)
	}
}

func (n *node) Send(to ring.Node, body []byte) bool {
	n.w.post(&packet{from: n, to: n.w.node(to), vote: Kind(body[0]), body: body})
	return true
}

// call gives the shard of key an input whose result is passed to done.
func (n *node) call(key string, input func(s *register.Shard, token uint64), done func(register.Result)) {
	require.False(n.w.t, n.locked, "%s uses a shard while it holds locks", n.name)
	n.token++
	n.callers[n.token] = done
	input(n.shard(key), n.token)
	n.dispatch(diskBatch{})
}

func (n *node) Submit(key string, c register.Change, done func(register.Result)) {
	n.call(key, func(s *register.Shard, token uint64) { s.Submit(n.Now(), token, key, c, statusTimeout) }, done)
}

func (n *node) Read(key string, done func(register.Result)) {
	n.call(key, func(s *register.Shard, token uint64) { s.Read(n.Now(), token, key, false, statusTimeout) }, done)
}

func (n *node) Slow(member ring.Node) bool { return n.w.node(member).slow }

func (n *node) Peer(member ring.Node) (time.Duration, bool) { return 0, !n.w.node(member).down }

func (n *node) HasCapacity() bool { return !n.full }

// eachShard gives every shard an input.
func (n *node) eachShard(input func(s *register.Shard)) {
	for _, s := range n.shards {
		input(s)
	}
	n.dispatch(diskBatch{})
}

// receive processes a message.
func (n *node) receive(p *packet) {
	if p.vote != 0 {
		require.NoError(n.w.t, n.Step(p.from.self, p.body))
		return
	}
	msg, err := register.DecodeMessage(p.body)
	require.NoError(n.w.t, err)
	n.shard(msg.Key).Step(n.Now(), p.from.self, &msg)
	n.dispatch(diskBatch{})
}

// work runs the node's tasks and syncs its disk, until nothing is left to do.
func (n *node) work() {
	for {
		switch {
		case len(n.tasks) > 0:
			task := n.tasks[0]
			n.tasks = n.tasks[1:]
			task()
		case len(n.unsynced) > 0 && !n.stalled:
			n.syncBatch()
		default:
			return
		}
	}
}

// syncBatch makes the oldest batch durable.
func (n *node) syncBatch() {
	b := n.unsynced[0]
	n.unsynced = n.unsynced[1:]
	for i, writes := range b.writes {
		for _, w := range writes {
			switch {
			case w.Mark != nil:
				n.marks[i] = *w.Mark
			case w.Drop:
				delete(n.cells, w.Key)
			default:
				n.cells[w.Key] = register.AppendCell(nil, &w.Cell)
			}
		}
	}
	if delete(n.storedVotes, b.vote.Ballot); b.vote.Vote != nil {
		n.storedVotes[b.vote.Ballot] = b.vote.Vote
	}
	for i, writes := range b.writes {
		if len(writes) > 0 {
			n.shards[i].Synced(n.Now(), writes[len(writes)-1].Seq)
		}
	}
	n.dispatch(diskBatch{})
	if b.synced != nil {
		b.synced()
	}
}

// timeOut lets enough time pass for all of the node's votes to be due, and fires only their timers.
func (n *node) timeOut() {
	for _, v := range n.openVotes() {
		n.w.now = max(n.w.now, v.due)
	}
	n.Tick()
	n.work()
}

// enter moves the node through the configurations that it has missed.
func (n *node) enter() {
	for _, conf := range n.w.confs[n.entered.Epoch:] {
		n.enterShards(conf)
		n.Reconfigure(conf)
		n.work()
	}
}

func (n *node) enterShards(conf *ring.Configuration) {
	n.entered = conf
	placement := ring.NewPlacement(conf)
	n.eachShard(func(s *register.Shard) { s.Reconfigure(n.Now(), placement) })
}

// adopt copies the cell of key from another node, as anti-entropy and ring changes do.
func (n *node) adopt(key string, from *node) {
	n.call(key, func(s *register.Shard, token uint64) { s.Adopt(n.Now(), token, n.entered.Epoch, key, from.stored(key)) }, func(register.Result) {})
	n.work()
}
