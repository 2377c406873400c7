//go:build nodesim

package invariant

import (
	"fmt"
	"maps"
	"reflect"
	"slices"

	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/store"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// Process is implemented by the file system that the simulation gives to a node.
type Process interface {
	fmt.Stringer
	// Ended reports whether the process is dead. Its goroutines may still run, but reach neither disk nor network.
	Ended() bool
	// Syncs returns how often the process has synced a file.
	Syncs() int
}

// Monitor observes all nodes of a ring.
type Monitor struct {
	// Fail reports a violation, and does not return.
	Fail func(message string)

	// observed is keyed by address, because all pointers have the same hash in the simulation.
	observed map[uintptr]observed
	members  map[ring.Node]*member
	keys     map[string]*history
	votes    map[register.Ballot]*bundle
	epochs   map[uint64]*epoch
	fences   map[string]raisedFence // by lock
	dropped  map[register.FenceDrop]bool
	// newestEpoch is the highest one that a node has entered, and forcedEpoch the last of a forced removal, or 0.
	newestEpoch, forcedEpoch uint64
	// published counts the batches of all stores. It orders them against reads.
	published int
	buffer    []byte
}

// observed says to whom a store, a shard or a vote.Env belongs.
type observed struct {
	object any // keeps the address from being reused
	node   *incarnation
	shard  *shard
}

// A member has what a data directory must preserve.
type member struct {
	id      ring.Node
	current *incarnation
	copies  map[string]*keyCopy
	// marks and installed are the highest marks, by shard, and the highest epoch that can be durable.
	marks     map[int]uint64
	installed uint64
	// storedVotes has the votes that can be on the disk, and for each whether that is certain.
	storedVotes map[register.Ballot]bool
	// confirmed has the newest fencing token that the member has confirmed, by lock.
	confirmed map[string]uint64
	log       []logEntry
	ignored   bool
}

// An incarnation is a member from the opening of its store to its end, or a client.
type incarnation struct {
	Process
	*member
	shards []*shard
	// batch has the copies that the store is writing.
	batch []*keyCopy
	// openVotes includes the votes whose closing is not durable yet.
	openVotes map[register.Ballot]*openVote
	// accepts counts the cells that the shards have written.
	accepts int
	view    view
}

type shard struct {
	*register.Shard
	*incarnation
	index int
	// These are the sequence numbers of the last write, the last durable one, and the last of the previous epoch.
	written, synced, previousEpoch uint64
	holds                          map[string][]hold
	// reads has the version that was chosen when each read began, by token.
	reads map[uint64]*version
}

// New returns a Monitor for a ring that has yet to start.
func New() *Monitor {
	return &Monitor{
		observed: map[uintptr]observed{},
		members:  map[ring.Node]*member{},
		keys:     map[string]*history{},
		votes:    map[register.Ballot]*bundle{},
		epochs:   map[uint64]*epoch{},
		fences:   map[string]raisedFence{},
		dropped:  map[register.FenceDrop]bool{},
	}
}

// Ignore ends the checks of a member, because the simulation has replaced its disk with an old copy.
func (m *Monitor) Ignore(id ring.Node) { m.member(id).ignored = true }

func (m *Monitor) failf(format string, args ...any) { m.Fail(fmt.Sprintf(format, args...)) }

func (m *Monitor) member(id ring.Node) *member {
	if m.members[id] == nil {
		m.members[id] = &member{
			id:          id,
			copies:      map[string]*keyCopy{},
			marks:       map[int]uint64{},
			storedVotes: map[register.Ballot]bool{},
			confirmed:   map[string]uint64{},
		}
	}
	return m.members[id]
}

func address(object any) uintptr { return reflect.ValueOf(object).Pointer() }

func (n *incarnation) runs() bool { return n != nil && !n.Ended() && !n.ignored && n.current == n }

// nodeOf returns the owner of an observed object, or nil if it has ended.
func (m *Monitor) nodeOf(object any) *incarnation {
	if n := m.observed[address(object)].node; n.runs() {
		return n
	}
	return nil
}

// shardOf returns the record of a shard, or nil if its node has ended.
func (m *Monitor) shardOf(s *register.Shard) *shard {
	if o := m.observed[address(s)]; o.node.runs() {
		return o.shard
	}
	return nil
}

func (n *incarnation) shardFor(key string) *shard { return n.shards[store.ShardOf(key, len(n.shards))] }

func (m *Monitor) start(p Process, id ring.Node) *incarnation {
	maps.DeleteFunc(m.observed, func(_ uintptr, o observed) bool { return !o.node.runs() })
	n := &incarnation{Process: p, member: m.member(id), openVotes: map[register.Ballot]*openVote{}}
	n.current = n
	return n
}

// OpenStore begins an incarnation. The last batch of the previous one may or may not have reached the disk.
func (m *Monitor) OpenStore(s *store.Store, fs any) {
	p, ok := fs.(Process)
	if !ok || p.Ended() {
		return
	}
	n := m.start(p, ring.NodeID(s.Identity().Node).Node())
	m.observed[address(s)] = observed{object: s, node: n}
	for _, c := range n.copies {
		c.accepted, c.loaded = nil, nil
		c.promised = c.sent
		for _, state := range c.possible() {
			if !state.holders.has(n.id) {
				state.unsynced.add(n.id)
			}
			state.holders.add(n.id)
		}
	}
	for ballot := range n.storedVotes {
		m.votes[ballot].voters.add(n.id)
	}
	for index := range s.Shards() {
		n.marks[index] = s.Mark(index).HighWater
	}
}

// NewShard begins to observe a shard.
func (m *Monitor) NewShard(c *core.Core, index int) func(func() *register.Shard) {
	return func(created func() *register.Shard) {
		n := m.nodeOf(c.Store)
		if c.Store == nil {
			n = m.member(c.ID.Node()).current
		}
		if !n.runs() {
			return
		}
		s := &shard{Shard: created(), incarnation: n, index: index, holds: map[string][]hold{}, reads: map[uint64]*version{}}
		n.shards = append(n.shards[:index], s)
		m.observed[address(s.Shard)] = observed{s.Shard, n, s}
	}
}

// OpenShards requires that a member starts with its promises, fences and votes. node is its *core.Core.
func (m *Monitor) OpenShards(node any, placement *ring.Placement) func(*error) {
	c := node.(*core.Core)
	if p := c.FS.(Process); !p.Ended() {
		m.enter(p, placement.Configuration())
		if c.Store == nil {
			m.start(p, c.ID.Node())
		}
	}
	return func(err *error) {
		n := m.nodeOf(c.Store)
		if n == nil || *err != nil {
			return
		}
		for key, held := range n.copies {
			if _, floor := n.shardFor(key).Promises(); floor.Less(held.promised) {
				m.failf("%s has promised %v for %q, but starts with the floor %v", n, held.promised, key, floor)
			}
		}
		for lock, token := range n.confirmed {
			m.requireFence(n, register.Fence{Key: lock, Token: token})
		}
		for ballot, certain := range n.storedVotes {
			if certain && n.openVotes[ballot] == nil && m.votes[ballot].claimants.has(n.id) {
				m.failf("%s starts without its open vote %v", n, ballot)
			}
		}
	}
}

type nodeSet []ring.Node

func (s nodeSet) has(id ring.Node) bool { return slices.Contains(s, id) }

func (s *nodeSet) add(id ring.Node) {
	if !s.has(id) {
		*s = append(*s, id)
	}
}
