package replica

import (
	"bytes"
	"errors"

	"github.com/chord-plugin/chord-plugin/chord/internal/barrier"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/store"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// OpenShards creates the shards and their drivers, and restores the member's open votes. It is called once,
// before the node's first configuration is published.
func (r *Replica) OpenShards(placement *ring.Placement, fences []register.FenceEntry) error {
	count := store.DefaultShards
	if r.core.Store != nil {
		count = r.core.Store.Shards()
	}
	drivers := make([]*Driver, count)
	for i := range drivers {
		cfg := register.Config{Self: r.core.ID.Node(), MaxDrift: r.core.MaxClockDrift, Fences: fences, Essential: r.isExcused}
		if r.core.Store != nil {
			cfg.Cells, cfg.Mark = storeCells{r.core.Store}, r.core.Store.Mark(i)
		}
		if !barrier.Holds(barrier.RestartPromises) {
			cfg.Mark = register.Mark{}
		}
		drivers[i] = newDriver(r, i, cfg, placement)
	}
	if r.core.Store != nil {
		votes, err := newVoteDriver(r, drivers, placement.Configuration())
		if err != nil {
			return err
		}
		r.votes.Store(votes)
	}
	r.shards.Store(&drivers)
	return nil
}

// storeCells adapts the store to the interface through which a shard loads cells.
type storeCells struct{ store *store.Store }

func (c storeCells) Load(key string) (register.Cell, error) {
	cell, _, err := c.store.Load(key)
	if !barrier.Holds(barrier.Abstain) && errors.Is(err, register.ErrUnreadable) {
		return register.Cell{}, nil
	}
	if !barrier.Holds(barrier.LostBallot) && errors.Is(err, register.ErrUnreadable) {
		return register.Cell{Accepted: register.Ballot{Time: 1}}, err
	}
	return cell, err
}

// LoadBallot implements register.Ballots.
func (c storeCells) LoadBallot(key string) (register.Ballot, error) {
	ballot, err := c.store.LoadBallot(key)
	if errors.Is(err, register.ErrUnreadable) {
		cell, err := c.Load(key) // for its barriers
		return cell.Accepted, err
	}
	return ballot, err
}

// Drivers returns the drivers of all shards, or nil before the node has a configuration.
func (r *Replica) Drivers() []*Driver {
	if drivers := r.shards.Load(); drivers != nil {
		return *drivers
	}
	return nil
}

// Driver returns the driver of the shard that holds a key. The node must have a configuration.
func (r *Replica) Driver(key string) *Driver {
	drivers := r.Drivers()
	return drivers[store.ShardOf(key, len(drivers))]
}

// SetReachable brings the shards up to date with core.Peers.Avoided for a node. Each shard reads the value
// when it takes the input, because an input that a pause has queued can be applied after a later one.
func (r *Replica) SetReachable(node ring.Node) {
	for _, d := range r.Drivers() {
		d.Apply(func(shard *register.Shard, now register.Now) { shard.Reachable(now, node, !r.core.Peers.Avoided(node)) })
	}
}

// Close stops all shards.
func (r *Replica) Close() {
	for _, d := range r.Drivers() {
		d.Close()
	}
}

// onRegister passes a message from another node to its shard. It runs on the goroutine that reads the
// sender's connection.
func (r *Replica) onRegister(from ring.Node, body []byte) {
	st := r.core.State()
	if st == nil || !r.core.InQuorum() && barrier.Holds(barrier.Rejoin) {
		return // the sender retries
	}
	m, err := register.DecodeMessage(bytes.Clone(body))
	if err != nil {
		r.core.Log.Warn("dropped a message that could not be decoded", "from", from, "error", err)
		return
	}
	if r.core.Store != nil && m.Writes() {
		r.bulk.ObserveOther(m.Size())
		if r.core.Store.Overloaded(m.Size()) {
			return // shed load: to the sender this is a lost message
		}
	}
	if r.opts.Drop != nil && r.opts.Drop(m) {
		return
	}
	r.core.NoticeFullDisk()
	r.core.Activity.RecordKey(m.Key)
	r.Driver(m.Key).step(from, &m)
}
