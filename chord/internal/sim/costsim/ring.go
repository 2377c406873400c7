package costsim

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/sim/scheduler"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

const (
	// timeout is the timeout of every operation on a register.
	timeout = time.Minute
	// maxRun limits the simulated time of one Run, in case an operation never ends.
	maxRun = 10 * time.Minute
)

// start is the wall-clock time at which a simulation starts. It is fixed because the encoded size of a
// timestamp depends on its value.
var start = register.ClockEpoch.AddDate(2, 0, 0)

// Config describes a ring, its network and its disks.
type Config struct {
	// Members is the number of members. They have the default number of virtual nodes, and keep up to five
	// copies of each key.
	Members int
	// Zones are assigned to the members in turn. The ring has no zones if it is empty.
	Zones []string
	// Clients holds the zone of each client node.
	Clients []string
	// NoVotes makes all transactions use intents, as they do during a ring change or after a lost vote.
	NoVotes bool
	// Fence, unless it is zero, is in force from the start.
	Fence register.Fence
	// Delay returns the one-way delay of a link. A client has only an ID, a name and a zone.
	Delay func(from, to ring.Member) time.Duration
	// Sync is the duration of a disk sync.
	Sync time.Duration
	// Seed determines the nodes' IDs and all other randomness.
	Seed uint64
}

// Ring is a simulated ring. Its members are numbered in the order of its configuration, and its clients
// follow them.
type Ring struct {
	scheduler.Kernel
	Placement *ring.Placement

	cfg     Config
	nodes   []*node
	members []*node // the first nodes
	byNode  map[ring.Node]*node
	// pending counts the scheduled events other than the timers of shards and votes.
	pending int
}

// Op is an operation. Result and Latency are set when it ends.
type Op struct {
	Result  register.Result
	Latency time.Duration
}

// New returns an idle, empty ring. It returns an error if cfg does not describe a valid configuration.
func New(cfg Config) (*Ring, error) {
	conf := &ring.Configuration{RingID: "00000000000000000000000000000001", Epoch: 1, Level: ring.Level, New: ring.Side{Replicas: ring.MaxReplicas}}
	named := func(name string) ring.Member {
		return ring.Member{ID: ring.NodeID(fmt.Appendf(nil, "%s/%d", name, cfg.Seed)), Name: name, Addr: name + ":7947"}
	}
	for i := range cfg.Members {
		m := named(memberName(i))
		m.Tokens = ring.DefaultTokens
		if len(cfg.Zones) > 0 {
			m.Zone = cfg.Zones[i%len(cfg.Zones)]
		}
		conf.New.Members = append(conf.New.Members, m)
	}
	conf.Sort()
	if err := conf.Validate(); err != nil {
		return nil, err
	}
	infos := slices.Clone(conf.New.Members)
	for i, zone := range cfg.Clients {
		client := named(fmt.Sprintf("c%d", i))
		client.Zone = zone
		infos = append(infos, client)
	}
	r := &Ring{
		Kernel:    scheduler.Kernel{Rand: rand.New(rand.NewPCG(cfg.Seed, 0))},
		Placement: ring.NewPlacement(conf),
		cfg:       cfg, byNode: map[ring.Node]*node{},
	}
	for i, info := range infos {
		n, err := newNode(r, info, i < cfg.Members)
		if err != nil {
			return nil, err
		}
		r.nodes, r.byNode[n.id] = append(r.nodes, n), n
	}
	r.members = r.nodes[:cfg.Members]
	for _, n := range r.nodes {
		n.measureDistances()
	}
	return r, nil
}

// memberName returns the name of the member that gets the ith zone.
func memberName(i int) string { return fmt.Sprintf("m%d", i) }

// Change schedules a change of key, which a caller submits at a node after the given delay.
func (r *Ring) Change(after time.Duration, node int, key string, c register.Change) *Op {
	return r.begin(after, node, key, changeOf(key, c))
}

// Read is like Change, for a linearizable read.
func (r *Ring) Read(after time.Duration, node int, key string) *Op {
	return r.begin(after, node, key, readOf(key))
}

func (r *Ring) begin(after time.Duration, node int, key string, req request) *Op {
	op := &Op{}
	r.schedule(after, func() {
		began := r.Now
		r.nodes[node].driver(key).begin(req, func(res register.Result) { op.Result, op.Latency = res, r.Now-began })
	})
	return op
}

// Go schedules body to run as a caller at a node.
func (r *Ring) Go(node int, body func(c Caller)) {
	n := r.nodes[node]
	n.spawn(func() { body(Caller{n}) })
}

// Freeze stops a member for good. The other nodes do not notice, as in the first seconds after a power loss.
func (r *Ring) Freeze(member int) {
	n := r.members[member]
	n.frozen = true
	n.process.Kill()
}

// Stop stops a member for good, and tells all other nodes that it is unreachable.
func (r *Ring) Stop(member int) {
	r.Freeze(member)
	stopped := r.members[member]
	stopped.unreachable = true
	for _, n := range r.nodes {
		n.measureDistances()
		n.applyToAll(func(s *register.Shard, now register.Now) { s.Reachable(now, stopped.id, false) })
	}
}

// AdvanceMarks makes every shard sync its high-water mark, as the shards of a busy member do in the
// background. Otherwise the first change of an idle shard would wait for that sync.
func (r *Ring) AdvanceMarks() {
	for _, m := range r.members {
		m.applyToAll(func(s *register.Shard, now register.Now) { s.ReserveTime(now.Wall) })
	}
}

// Run runs until all operations and callers have ended, all messages have arrived and all writes are synced.
// It returns each node's cost since the previous call.
func (r *Ring) Run() []Cost {
	limit := r.Now + maxRun
	for r.pending > 0 || slices.ContainsFunc(r.nodes, (*node).busy) {
		if !r.Step(limit) {
			panic(fmt.Sprintf("costsim: an operation has not ended within %v", maxRun))
		}
	}
	costs := make([]Cost, len(r.nodes))
	for i, n := range r.nodes {
		costs[i], n.cost = n.cost, Cost{}
	}
	return costs
}

// Idle is like Run, but lets at least d pass, and discards the costs.
func (r *Ring) Idle(d time.Duration) {
	r.schedule(d, func() {})
	r.Run()
}

// schedule is After for an event that Run must wait for.
func (r *Ring) schedule(d time.Duration, do func()) {
	r.pending++
	r.After(d, func() {
		r.pending--
		do()
	})
}

func (r *Ring) now() register.Now {
	return register.Now{Mono: r.Now, Wall: register.FineTimestamp(start.Add(r.Now))}
}
