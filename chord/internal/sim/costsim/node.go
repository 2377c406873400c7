package costsim

import (
	"time"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/proximity"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/txn"
	"github.com/chord-plugin/chord-plugin/chord/internal/sim/scheduler"
	"github.com/chord-plugin/chord-plugin/chord/internal/store"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// node is a member or a client.
type node struct {
	ring    *Ring
	id      ring.Node
	info    ring.Member
	drivers [store.DefaultShards]*driver
	txns    *txn.Coordinator
	process *scheduler.Process // runs the callers
	disk    *disk              // nil for a client
	voter   *voter             // nil for a client
	cost    Cost

	// calls holds the callbacks of the shards' operations, by token.
	calls     map[uint64]func(register.Result)
	lastToken uint64
	// frozen means that the node has stopped, and unreachable that the others know it.
	frozen, unreachable bool
}

func newNode(r *Ring, info ring.Member, isMember bool) (n *node, err error) {
	n = &node{ring: r, id: info.ID.Node(), info: info, process: r.Process(), calls: map[uint64]func(register.Result){}}
	if n.txns, err = txn.New(txn.Config{}); err != nil {
		return nil, err
	}
	cfg := register.Config{Self: n.id, Rand: r.Rand}
	if f := r.cfg.Fence; f != (register.Fence{}) {
		sealed := register.Attempt{Token: f.Token, Number: 1}
		cfg.Fences = []register.FenceEntry{{Key: f.Key, Try: sealed, Sealed: sealed, By: r.Placement.Configuration().Nodes()}}
	}
	if isMember {
		n.disk = newDisk(n)
		cfg.Cells = n.disk
	}
	for i := range n.drivers {
		n.drivers[i] = &driver{node: n, shard: register.NewShard(cfg, r.Placement)}
	}
	if isMember {
		n.voter, err = newVoter(n)
	}
	return n, err
}

func (n *node) driver(key string) *driver { return n.drivers[store.ShardOf(key, len(n.drivers))] }

func (n *node) applyToAll(input func(s *register.Shard, now register.Now)) {
	for _, d := range n.drivers {
		d.apply(input)
	}
}

// busy reports whether an operation or a caller is in progress.
func (n *node) busy() bool { return !n.frozen && (len(n.calls) > 0 || !n.process.Done()) }

// schedule is Ring.schedule for an event that is dropped if the node has stopped.
func (n *node) schedule(d time.Duration, do func()) {
	n.ring.schedule(d, func() {
		if !n.frozen {
			do()
		}
	})
}

// send sends a message of the given size. deliver runs at the receiver, after the delay of the link. send
// returns false if the receiver is known to be unreachable.
func (n *node) send(to *node, size int, deliver func()) bool {
	switch {
	case to.unreachable:
		return false
	case to == n:
		n.schedule(0, deliver)
		return true
	}
	for _, end := range []*node{n, to} {
		end.cost.Messages++
		end.cost.NetworkBytes += size
	}
	to.schedule(n.ring.cfg.Delay(n.info, to.info), deliver)
	return true
}

// roundTrip returns the round-trip time to another node.
func (n *node) roundTrip(to *node) time.Duration {
	if to == n {
		return 0
	}
	return n.ring.cfg.Delay(n.info, to.info) + n.ring.cfg.Delay(to.info, n.info)
}

// pings is the number of measurements from which a node ranks the members.
const pings = 16

// measureDistances tells the shards and the coordinator what the node's pings would.
func (n *node) measureDistances() {
	var tracker proximity.Tracker
	var distances register.Distances
	for i := range time.Duration(pings) {
		var others []proximity.Member
		for _, m := range n.ring.members {
			if m != n { // the tracker counts equal measurements once
				others = append(others, proximity.Member{Node: m.id, Zone: m.info.Zone, RTT: n.roundTrip(m) + i})
			}
		}
		distances = tracker.Update(n.info.Zone, others)
	}
	var live []time.Duration
	for _, m := range n.ring.members {
		if !m.unreachable {
			live = append(live, n.roundTrip(m))
		}
	}
	trips := proximity.Summarize(live, len(n.ring.members))
	n.txns.SetRoundTripFunc(func() time.Duration { return trips.Farthest })
	for _, d := range n.drivers {
		d.shard.SetDistances(distances)
		d.shard.SetRoundTrips(trips.Majority, trips.Farthest)
	}
}

// alarm runs the timer of a shard or of a member's votes.
type alarm struct {
	due time.Duration // when the next tick is scheduled; 0 if none is
}

// set schedules tick for the given time, unless an earlier one is scheduled.
func (a *alarm) set(n *node, at time.Duration, tick func()) {
	if a.due != 0 && a.due <= at {
		return
	}
	a.due = at
	n.ring.After(max(at-n.ring.Now, 0), func() {
		if a.due == at && !n.frozen { // otherwise an earlier tick has replaced this one
			a.due = 0
			tick()
		}
	})
}
