package ringsim

import (
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/listing"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/reconfig"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/restart"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/txn"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// node is one simulated node: a shard, its disk and its clock. A client node has no disk, and gets a new
// identity at each start.
type node struct {
	sim   *Sim
	name  string
	id    ring.Node
	full  ring.ID // set only for a node with a disk
	up    bool
	boot  int
	disk  *disk
	shard *register.Shard
	voter *voter // nil without a disk or without Options.Votes
	skew  time.Duration
	rate  float64 // speed of the wall clock
	calls map[uint64]func(register.Result)
	token uint64
	// zone is where the node runs. zoneSetting is the zone that it announces, which is empty until the
	// operator sets it.
	zone, zoneSetting string
	// processes holds the processes running on this node. completing holds the locks whose fences are being
	// sealed.
	processes  map[*process]bool
	completing map[string]bool
	txns       *txn.Coordinator // of this incarnation
	kept       *listing.Cache   // cache of the last listing
	tick       time.Duration    // when the next Tick is due

	// pausedFor is the ID of the view for which the node is paused, or 0. deferred holds the inputs that
	// wait for it to resume.
	pausedFor uint64
	deferred  []func()
	views     map[uint64]*view

	// admitted reports whether the node takes part in quorums. With Options.StaleDisks, a restarted member
	// must be readmitted first. seen is what the node knows about the other members' incarnations.
	admitted    bool
	incarnation restart.Incarnation
	seen        map[ring.ID]*restart.Seen
	backup      *backup
	stale       *staleDisk // non-nil if the node runs on a stale disk
	// onlineAt is when the machine's network comes up.
	onlineAt time.Duration

	placement *ring.Placement // of the node's current configuration
	chain     configFollower
	copied    bool   // the node has copied all its keys in a joint configuration
	work      uint64 // increases while copying makes progress
	driver    *reconfig.Driver
	waitErr   error // what the current ring change is waiting for
}

// start starts the node, unless its zone is down.
func (n *node) start() {
	if n.powerless() {
		return
	}
	n.up = true
	n.boot++
	n.txns, n.kept = nil, nil
	n.pausedFor, n.deferred, n.views = 0, nil, map[uint64]*view{}
	n.calls = map[uint64]func(register.Result){}
	n.tick = 0
	n.processes, n.completing = map[*process]bool{}, map[string]bool{}
	cfg := n.sim.register
	cfg.Rand = rand.New(rand.NewPCG(n.sim.kernel.Rand.Uint64(), 1))
	if n.disk == nil {
		delete(n.sim.network.nodes, n.id)
		n.id = ring.NodeID(fmt.Appendf(nil, "%s/%d/%d", n.name, n.boot, n.sim.seed)).Node()
		n.sim.network.nodes[n.id] = n
	} else {
		cfg.Cells = n.disk
		cfg.Mark = n.disk.mark
		cfg.Fences = n.fenceTable()
		if n.sim.feed != nil {
			n.disk.log.start(n.sim.kernel.Rand.Uint64() | 1)
		}
	}
	cfg.Self = n.id
	if n.disk != nil {
		n.placement = n.sim.placementOf(n.disk.chain[len(n.disk.chain)-1])
	}
	n.shard = register.NewShard(cfg, n.placement)
	n.rankMembers()
	if n.sim.votes != nil && n.disk != nil {
		n.startVoter()
	}
	if n.admitted = true; n.sim.staleDisks && n.disk != nil {
		n.rejoin()
	}
	if (n.sim.transfers || n.sim.feed != nil && !n.sim.restores) && n.disk != nil {
		n.startTxnRecovery()
	}
	if n.sim.reconfigure {
		n.chain = configFollower{}
		n.entered()
		if n.disk != nil {
			n.driveRing()
		}
	}
}

func (n *node) crash() {
	n.up = false
	if n.disk != nil {
		n.disk.crash()
	}
	n.shard = nil
	for p := range n.processes {
		p.Kill()
	}
	for _, t := range sortedTokens(n.calls) {
		n.calls[t](register.Result{Outcome: register.Unknown}) // the caller never gets a reply
	}
	n.calls = nil
}

// dead reports whether the node has failed permanently.
func (n *node) dead() bool { return n.disk != nil && n.disk.broken }

func (n *node) time() register.Now {
	now := n.sim.kernel.Now
	wall := n.sim.began.Add(time.Duration(float64(now)*n.rate) + n.skew)
	return register.Now{Mono: now, Wall: register.Timestamp(wall)}
}

// do gives the shard an input and processes the resulting Ready.
func (n *node) do(input func(now register.Now)) {
	if !n.up {
		return
	}
	if n.pausedFor != 0 {
		n.deferred = append(n.deferred, func() { n.do(input) })
		return
	}
	input(n.time())
	n.dispatch(n.shard.Ready())
}

// dispatch processes the output of the shard.
func (n *node) dispatch(r register.Ready) {
	if n.disk != nil && r.Drop != nil {
		n.disk.fence([]register.FenceEntry{*r.Drop}, nil)
	}
	if n.disk != nil && len(r.Writes) > 0 {
		n.disk.write(r.Writes)
	}
	for _, env := range r.Messages {
		if n.admitted {
			n.sim.network.send(n, env)
		}
	}
	for _, res := range r.Results {
		if done := n.calls[res.Token]; done != nil { // nil if the node has crashed in the meantime
			delete(n.calls, res.Token)
			done(res)
		}
	}
	if len(r.Learned) > 0 {
		n.learnFences(r.Learned, nil)
	}
	for _, lock := range r.Unsealed {
		n.completeFence(lock)
	}
	n.sim.stats.Refused += len(r.Refused)
	for _, newer := range r.Newer {
		n.requestChain(newer)
	}
	if n.up && n.shard.Err() != nil {
		n.crash() // permanently: heal and crashOne do not restart a node with a broken disk
	}
	if !n.up {
		return
	}
	if at, ok := n.shard.Deadline(); ok && (n.tick == 0 || at < n.tick) {
		n.tick = at
		boot := n.boot
		n.sim.kernel.After(max(at-n.sim.kernel.Now, 0), func() {
			if n.up && n.boot == boot && n.tick == at {
				n.tick = 0
				n.do(n.shard.Tick)
			}
		})
	}
}

// call gives the shard an input that produces a result. done is called exactly once, even if the node
// crashes.
func (n *node) call(input func(now register.Now, token uint64), done func(register.Result)) {
	n.token++
	token := n.token
	n.calls[token] = done
	n.do(func(now register.Now) { input(now, token) })
}

// submit starts a change. done is called exactly once, even if the node crashes.
func (n *node) submit(key string, c register.Change, timeout time.Duration, done func(register.Result)) (token uint64) {
	n.token++
	token = n.token
	n.calls[token] = done
	n.do(func(now register.Now) { n.shard.Submit(now, token, key, c, timeout) })
	return token
}

func (n *node) read(key string, stale bool, timeout time.Duration, done func(register.Result)) {
	n.token++
	token := n.token
	n.calls[token] = done
	n.do(func(now register.Now) { n.shard.Read(now, token, key, stale, timeout) })
}
