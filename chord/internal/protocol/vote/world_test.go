package vote

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// This file holds the network and the clock of the test fixture. Nothing happens unless a test asks for it,
// and only among the nodes that it names. The others are paused, and their messages stay in flight.
//
//	exchange  delivers messages and syncs disks
//	run       also fires the timers of the shards, so that reads and puts find a quorum
//	wait      also fires the timers of the votes

var startTime = time.Date(2026, 6, 1, 0, 0, 0, 0, time.UTC)

type world struct {
	t      *testing.T
	random *rand.Rand
	now    time.Duration
	nodes  []*node
	// A to E are the first five nodes. Those that are not members can join, or act as clients.
	A, B, C, D, E *node
	confs         []*ring.Configuration // by epoch, from 1
	shards        map[string]int        // by key

	inFlight []*packet
	delayed  func(*packet) bool // these stay in flight
	sent     int

	history
}

// packet is a message of either protocol.
type packet struct {
	from, to *node
	vote     Kind
	register register.MessageKind
	body     []byte
}

func closes(p *packet) bool  { return p.vote == MsgClose }
func accepts(p *packet) bool { return p.register == register.MsgAccept }
func nothing(*packet) bool   { return false }

// newWorld returns a ring of the given size, in which every member owns every key.
func newWorld(t *testing.T, members int) *world { return newRing(t, members, ring.MaxReplicas) }

// newScopedWorld returns a ring of five members, in which each key has three owners.
func newScopedWorld(t *testing.T) *world { return newRing(t, 5, 3) }

func newRing(t *testing.T, members, replicas int) *world {
	w := &world{t: t, random: rand.New(rand.NewPCG(1, 2)), now: time.Second, shards: map[string]int{}, delayed: nothing}
	conf := &ring.Configuration{RingID: ring.RingID(strings.Repeat("0", 32)), Epoch: 1, Level: ring.Level, New: ring.Side{Replicas: replicas}}
	for i := range members {
		conf.New.Members = append(conf.New.Members, memberNumber(i))
	}
	conf.Sort()
	w.reconfigure(conf)
	w.A, w.B, w.C, w.D, w.E = w.addNode(), w.addNode(), w.addNode(), w.addNode(), w.addNode()
	return w
}

func memberNumber(i int) ring.Member {
	name := string(rune('A' + i))
	return ring.Member{ID: ring.NodeID([]byte(name)), Name: name, Tokens: 8}
}

// addNode starts a node with an empty disk.
func (w *world) addNode() *node {
	m := memberNumber(len(w.nodes))
	n := &node{w: w, name: m.Name, id: m.ID, self: m.ID.Node(), entered: w.conf(), cells: map[string][]byte{}, storedVotes: map[register.Ballot][]byte{}}
	w.nodes = append(w.nodes, n)
	n.restart()
	return n
}

func (w *world) node(self ring.Node) *node {
	return w.nodes[slices.IndexFunc(w.nodes, func(n *node) bool { return n.self == self })]
}

// conf returns the newest configuration.
func (w *world) conf() *ring.Configuration { return w.confs[len(w.confs)-1] }

// members returns the members of the newest configuration.
func (w *world) members() []*node {
	return slices.DeleteFunc(slices.Clone(w.nodes), func(n *node) bool { return !slices.Contains(w.conf().Nodes(), n.self) })
}

func (w *world) primary(key string) *node {
	g := ring.NewPlacement(w.conf()).Group(key)
	return w.node(g.Owner(0))
}

// key returns a new key with the given primary, in the next shard.
func (w *world) key(primary *node) string { return w.keyUnder("key", primary) }

func (w *world) keyUnder(prefix string, primary *node) string {
	for i := 0; ; i++ {
		key := fmt.Sprint(prefix, i)
		if _, used := w.shards[key]; !used && w.primary(key) == primary {
			w.shards[key] = len(w.shards) % keyShards
			return key
		}
	}
}

func (w *world) shardOf(key string) int {
	if i, ok := w.shards[key]; ok {
		return i
	}
	return keyShards
}

func (w *world) post(p *packet) {
	w.sent++
	w.inFlight = append(w.inFlight, p)
}

// drop loses the messages in flight that match.
func (w *world) drop(match func(*packet) bool) { w.inFlight = slices.DeleteFunc(w.inFlight, match) }

// lose loses the messages in flight from one node to others.
func (w *world) lose(from *node, to ...*node) {
	w.drop(func(p *packet) bool { return p.from == from && slices.Contains(to, p.to) })
}

// deliverNext delivers the oldest message that matches and is not delayed, and reports whether there was one.
func (w *world) deliverNext(match func(*packet) bool) bool {
	i := slices.IndexFunc(w.inFlight, func(p *packet) bool { return match(p) && !w.delayed(p) })
	if i < 0 {
		return false
	}
	p := w.inFlight[i]
	w.inFlight = slices.Delete(w.inFlight, i, i+1)
	p.to.receive(p)
	p.to.work()
	return true
}

// deliver delivers the messages from one node to others, but not the replies.
func (w *world) deliver(from *node, to ...*node) {
	for w.deliverNext(func(p *packet) bool { return p.from == from && slices.Contains(to, p.to) }) {
	}
}

func (w *world) exchange(nodes ...*node) {
	for _, n := range nodes {
		n.work()
	}
	among := func(p *packet) bool { return slices.Contains(nodes, p.from) && slices.Contains(nodes, p.to) }
	for limit := w.sent + 100_000; w.deliverNext(among); {
		if w.sent > limit {
			w.t.Fatal("the nodes never stop sending")
		}
	}
}

func (w *world) run(nodes ...*node) { w.advance(time.Second, false, nodes) }

func (w *world) wait(nodes ...*node) { w.advance(20*time.Second, true, nodes) }

// advance runs nodes until they are idle, or for at most d. Their shards know which nodes are paused.
func (w *world) advance(d time.Duration, votes bool, nodes []*node) {
	for _, n := range nodes {
		for _, other := range w.nodes {
			n.eachShard(func(s *register.Shard) { s.Reachable(n.Now(), other.self, slices.Contains(nodes, other)) })
		}
	}
	for end := w.now + d; ; {
		w.exchange(nodes...)
		next := end + 1
		for _, n := range nodes {
			for _, s := range n.shards {
				if at, ok := s.Deadline(); ok && s.Err() == nil {
					next = min(next, at)
				}
			}
			if at, ok := n.Deadline(); ok && votes {
				next = min(next, at)
			}
		}
		if next > end {
			return
		}
		w.now = max(w.now, next)
		for _, n := range nodes {
			if n.eachShard(func(s *register.Shard) { s.Tick(n.Now()) }); votes {
				n.Tick()
			}
		}
	}
}

// reconfigure makes conf the newest configuration, and has nodes enter it.
func (w *world) reconfigure(conf *ring.Configuration, nodes ...*node) {
	require.NoError(w.t, conf.Validate())
	w.confs = append(w.confs, conf)
	for _, n := range nodes {
		n.enter()
	}
}

// joint returns the configuration that begins a ring change.
func (w *world) joint(join []*node, remove ...*node) *ring.Configuration {
	var plan ring.Plan
	for _, n := range join {
		plan.Join = append(plan.Join, memberNumber(slices.Index(w.nodes, n)))
	}
	for _, n := range remove {
		plan.Remove = append(plan.Remove, n.id)
	}
	conf, err := w.conf().Begin(plan)
	require.NoError(w.t, err)
	return conf
}

// finish completes the ring change in progress among nodes: they pass barriers and copy from each other.
func (w *world) finish(nodes ...*node) {
	passed := 0
	for _, n := range nodes {
		n.Barrier(w.conf().Epoch, "", func(ok bool) {
			require.True(w.t, ok)
			passed++
		})
	}
	w.wait(nodes...)
	require.Equal(w.t, len(nodes), passed, "barriers passed")
	for _, from := range nodes {
		for _, key := range slices.Sorted(maps.Keys(from.cells)) {
			for _, to := range nodes {
				to.adopt(key, from)
			}
		}
	}
	w.wait(nodes...)
	w.reconfigure(w.conf().Finish(false), nodes...)
}

// force begins a forced removal of nodes that are lost for good, and returns the survivors.
func (w *world) force(lost ...*node) []*node {
	var ids []ring.ID
	for _, n := range lost {
		n.lost, n.down, ids = true, true, append(ids, n.id)
		w.abandon(n)
	}
	w.reconfigure(w.conf().Force(ids))
	for _, n := range w.members() {
		n.enter()
	}
	return w.members()
}

// heal ends all faults, and waits until the nodes are idle.
func (w *world) heal() {
	w.delayed = nothing
	running := slices.DeleteFunc(slices.Clone(w.nodes), func(n *node) bool { return n.lost })
	for _, n := range running {
		n.stalled, n.full, n.down = false, false, false
		n.enter()
	}
	w.wait(running...)
}

// statuses returns the keys of the statuses that the node stores.
func (n *node) statuses() []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(n.cells)), func(key string) bool {
		return !strings.HasPrefix(key, register.VotePrefix) || !n.stored(key).Value.Live
	})
}

// sweep sweeps the node's statuses. The result counts the sweeps that have not ended.
func (n *node) sweep() *int {
	running := new(int)
	for _, key := range n.statuses() {
		cell := n.stored(key)
		*running++
		n.Sweep(key, &cell.Value, func() { *running-- })
	}
	n.work()
	return running
}
