package gc

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"golang.org/x/time/rate"

	"github.com/chord-plugin/chord-plugin/chord/internal/barrier"
	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/antientropy"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/tombstone"
	"github.com/chord-plugin/chord-plugin/chord/internal/replica"
	"github.com/chord-plugin/chord-plugin/chord/internal/store"
	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/mesh"
)

// This file decides when a tombstone is old enough to be collected. Package tombstone has the protocol that
// its owners then follow. While an owner is down, its tombstones are kept.

const (
	// DefaultTombstoneAge is how long a tombstone is kept. It exceeds both the age up to which an
	// indeterminate operation can be resolved from its lineage and the longest validation of a transaction
	// (see txn.Config.Memory). It also avoids invalidating the ballots that proposers have reserved.
	DefaultTombstoneAge = 90 * time.Second
	// passInterval is the mean time between two passes. busyPassInterval applies after a
	// pass that collected tombstones, and during a ring change.
	passInterval     = 30 * time.Second
	busyPassInterval = time.Second
	// passPageSize is how many cells a pass scans at a time.
	passPageSize = 2000
)

// tombstoneGC collects tombstones in the background.
type tombstoneGC struct {
	collector *Collector
	limit     *rate.Limiter
	// sightings holds the tombstones seen so far, up to capacity.
	sightings map[tombstone.Deletion]sighting
	capacity  int
	// blocked counts the sightings that this pass has made of tombstones with an owner that is down.
	blocked int
	// overflowed is set if this pass saw tombstones that did not fit in sightings, and prevOverflowed if
	// the previous pass did.
	overflowed, prevOverflowed bool
	// passes counts the completed passes.
	passes int
	// position is the end of the store's log from before the last pass, and epoch is that pass's epoch, or 0 if
	// it did not finish. Every older tombstone or intent is in sightings or in handled, waits for an owner in
	// awaited, or has set prevOverflowed.
	position store.LogPosition
	epoch    uint64
	handled  []string
	awaited  map[ring.Node]bool
}

// maxSightings limits the tombstones whose age a tombstoneGC tracks. Any others wait until some of these
// are collected.
const maxSightings = 1 << 18

// A sighting records when a tombstone was first seen, and the last pass that saw it.
type sighting struct {
	first time.Duration
	last  int
}

func newTombstoneGC(collector *Collector, limit *rate.Limiter) *tombstoneGC {
	return &tombstoneGC{collector: collector, limit: limit, sightings: map[tombstone.Deletion]sighting{}, capacity: maxSightings, awaited: map[ring.Node]bool{}}
}

// age returns how long this member has been seeing a tombstone. It does not use the ballot's timestamp,
// which comes from another node's clock.
func (f *tombstoneGC) age(t tombstone.Deletion) time.Duration {
	now := f.collector.core.Uptime()
	s, known := f.sightings[t]
	if !known {
		if len(f.sightings) >= f.capacity {
			f.overflowed = true
			return 0
		}
		s.first = now
	}
	s.last = f.passes
	f.sightings[t] = s
	return now - s.first
}

// endPass drops the sightings of tombstones that this pass did not see.
func (f *tombstoneGC) endPass() {
	for t, s := range f.sightings {
		if s.last != f.passes {
			delete(f.sightings, t)
		}
	}
	f.passes++
	f.blocked = 0
	f.overflowed, f.prevOverflowed = false, f.overflowed
}

// TombstonesRequest asks an owner which of the tombstones it holds or has already forgotten. With Forget,
// it tells the owner to forget them, because every owner now holds them.
type TombstonesRequest struct {
	//lint:ignore U1000 read by the codec
	_struct bool `codec:",toarray"`

	Epoch  uint64
	Notes  []antientropy.Note
	Forget bool
}

// TombstonesReply holds one answer for each tombstone.
type TombstonesReply struct {
	//lint:ignore U1000 read by the codec
	_struct bool `codec:",toarray"`

	Yes []bool
}

func (c *Collector) onTombstones(ctx context.Context, req *TombstonesRequest) (*TombstonesReply, error) {
	if _, err := c.core.RequireOwner(req.Epoch); err != nil {
		return nil, err
	}
	if len(req.Notes) > tombstone.MaxBatch {
		return nil, fmt.Errorf("request has %d tombstones; the limit is %d", len(req.Notes), tombstone.MaxBatch)
	}
	reply := &TombstonesReply{Yes: make([]bool, len(req.Notes))}
	if !req.Forget {
		for i := range req.Notes {
			t := &req.Notes[i]
			d := c.replica.Driver(t.Key)
			d.ApplyAndWait(func(shard *register.Shard, _ register.Now) {
				reply.Yes[i] = shard.Forgettable(req.Epoch, t.Key, t.Accepted()) || !barrier.Holds(barrier.HoldTombstone)
			})
		}
		return reply, nil
	}
	results := make([]<-chan register.Result, len(req.Notes))
	for i := range req.Notes {
		t := &req.Notes[i]
		d := c.replica.Driver(t.Key)
		_, results[i] = d.Begin(func(shard *register.Shard, now register.Now, token uint64) {
			shard.Forget(now, token, req.Epoch, t.Key, t.Accepted())
		})
	}
	for i, result := range results {
		select {
		case res := <-result:
			reply.Yes[i] = res.Outcome == register.Done
		case <-ctx.Done():
			return nil, &mesh.RemoteError{Code: core.CodeStore, Message: "timed out waiting for the disk to sync"}
		case <-c.core.Context().Done():
			return nil, c.core.Context().Err()
		}
	}
	return reply, nil
}

// run collects tombstones until the node stops.
func (f *tombstoneGC) run() {
	for {
		postponed := !mayCollect(f.collector.core.State()) // A member that lives for two minutes cannot afford to miss a pass.
		found, err := f.pass(f.collector.core.Context())
		if err != nil && f.collector.core.Context().Err() == nil {
			f.collector.core.Log.Debug("tombstone collection is blocked", "error", err)
		}
		delay := passInterval/2 + rand.N(passInterval)
		if found || postponed {
			delay = busyPassInterval
		}
		if core.Sleep(f.collector.core.Context(), min(delay, max(f.collector.opts.TombstoneAge, busyPassInterval))) != nil {
			return
		}
	}
}

// mayCollect reports whether this node is a member that has nothing left to do for a ring change.
func mayCollect(st *core.RingState) bool {
	return st != nil && st.Member && st.Purged() && !st.Placement.Configuration().Joint()
}

// pass examines the cells that have changed or become due since the last pass, or all cells if it cannot tell
// which those are. It reports whether it collected any tombstones.
func (f *tombstoneGC) pass(ctx context.Context) (found bool, err error) {
	c := f.collector
	st := c.core.State()
	if !mayCollect(st) {
		return false, nil
	}
	end := c.core.Store.LogEnd()
	keys, known := f.candidates(ctx, st)
	if f.epoch, f.handled = 0, nil; !known {
		clear(f.awaited)
	}
	var old, intents []tombstone.Deletion
	visit := func(row *store.Row) error {
		if row.Live && !row.Intent {
			return nil
		}
		switch t := (tombstone.Deletion{Key: string(row.Key), Accepted: row.Accepted}); {
		case isStatusOrSession(t.Key):
		case row.Intent:
			intents = append(intents, t)
		default:
			old = append(old, t)
		}
		return nil
	}
	young := func(t tombstone.Deletion) bool { return !f.due(st, t, c.opts.TombstoneAge) }
	var firstErr error
	for page := (store.Skimmed{More: true}); page.More; old, intents = nil, nil {
		if known {
			page.Looked, page.More = min(len(keys), passPageSize), len(keys) > passPageSize
			err = c.core.Store.PickHeads(ctx, keys[:page.Looked], func(_ int, row *store.Row) error { return visit(row) })
			keys = keys[page.Looked:]
		} else {
			page, err = c.core.Store.Skim(ctx, store.SkimOptions{After: page.Next, Limit: passPageSize, Internal: true, Heads: true}, visit)
		}
		if err != nil {
			return found, err
		}
		old = slices.DeleteFunc(old, young)
		f.resolveIntents(ctx, slices.DeleteFunc(intents, young))
		if err := core.Throttle(ctx, f.limit, page.Looked*core.KeyCost); err != nil {
			return found, err
		}
		for _, t := range old {
			f.handled = append(f.handled, t.Key)
		}
		forgot, err := f.forget(ctx, st, old)
		firstErr = cmp.Or(firstErr, err) // one unresponsive owner must not block the rest of the pass
		found = found || forgot > 0
	}
	f.endPass()
	f.position, f.epoch = end, st.Placement.Configuration().Epoch
	return found, firstErr
}

// candidates returns the sorted keys that a pass must examine, and renews the sightings of the other keys. It
// returns false if the pass must examine all keys.
func (f *tombstoneGC) candidates(ctx context.Context, st *core.RingState) ([]string, bool) {
	c := f.collector
	returned := slices.ContainsFunc(slices.Collect(maps.Keys(f.awaited)), c.core.Peers.Usable)
	if returned || f.prevOverflowed || f.epoch != st.Placement.Configuration().Epoch {
		return nil, false
	}
	keys := map[string]bool{}
	for page := (store.LogPage{Next: f.position, More: true}); page.More; {
		var err error
		page, err = c.core.Store.ReadLog(ctx, store.LogOptions{After: page.Next, Match: func(key string) bool { return !isStatusOrSession(key) }})
		if err != nil || len(keys) > f.capacity {
			return nil, false
		}
		for _, e := range page.Entries {
			keys[e.Key] = true
		}
	}
	for _, key := range f.handled { // this member may have failed to forget it
		keys[key] = true
	}
	for t, s := range f.sightings {
		if !keys[t.Key] && f.due(st, t, c.opts.TombstoneAge) {
			keys[t.Key], f.sightings[t] = true, s // renewed only if the pass still finds the cell
		}
	}
	return slices.Sorted(maps.Keys(keys)), true
}

// resolveIntents resolves old intents by reading their keys. Nothing else tracks an intent once its
// transaction has ended and been forgotten.
func (f *tombstoneGC) resolveIntents(ctx context.Context, intents []tombstone.Deletion) {
	ctx, cancel := context.WithTimeout(ctx, f.collector.core.ExtendForSyncs(recoveryTimeout, 2))
	defer cancel()
	r := f.collector.replica.Registers(ctx)
	_ = r.Each(len(intents), func(i int) error {
		_, _ = f.collector.replica.Coordinator().Read(r, intents[i].Key) // the next pass retries after a failure
		return nil
	})
}

// due reports whether this node should now collect a tombstone or resolve an intent. The first owner does
// so once it has reached age. Each further owner waits one age longer, which covers tombstones that the
// earlier owners have already forgotten.
func (f *tombstoneGC) due(st *core.RingState, t tombstone.Deletion, age time.Duration) bool {
	if t.Key == core.RingKey || t.Key == core.VoteKey {
		return false
	}
	g := st.Placement.Group(t.Key)
	i := g.Index(f.collector.core.ID.Node())
	if i < 0 {
		return false
	}
	for _, o := range g.Owners() {
		if !f.collector.core.Peers.Usable(o) {
			f.awaited[o] = true
			// It goes on aging, or an owner that keeps failing would prevent all collection. Half of the slots are left to
			// collectable tombstones.
			if f.blocked < f.capacity/2 {
				f.blocked++
				f.age(t)
			}
			return false
		}
	}
	return f.age(t) >= time.Duration(i+1)*age
}

// forget makes all owners forget those of the tombstones that all of them hold. It returns how many were
// forgotten.
func (f *tombstoneGC) forget(ctx context.Context, st *core.RingState, old []tombstone.Deletion) (int, error) {
	forgotten, err := tombstone.Forget(forgetRing{f.collector.replica.Registers(ctx), f.collector, f.limit, st}, st.Placement, old)
	for _, t := range forgotten { // a later pass finds any that remain
		delete(f.sightings, t)
	}
	if m := f.collector.core.Metrics; m != nil && len(forgotten) > 0 {
		m.IncrCounter([]string{"tombstones", "forgotten"}, float32(len(forgotten)))
	}
	return len(forgotten), err
}

// forgetRing is the environment in which tombstone.Forget runs. It is bound to one epoch, and members in
// another epoch reject its requests.
type forgetRing struct {
	replica.Registers
	collector *Collector
	limit     *rate.Limiter
	st        *core.RingState
}

var _ tombstone.Ring = forgetRing{}

func (r forgetRing) epoch() uint64 { return r.st.Placement.Configuration().Epoch }

func (r forgetRing) Forgettable(member ring.Node, of []tombstone.Deletion) (epoch uint64, yes []bool, err error) {
	yes, err = r.call(member, TombstonesRequest{Epoch: r.epoch()}, of)
	return r.epoch(), yes, err
}

func (r forgetRing) Drop(member ring.Node, epoch uint64, of []tombstone.Deletion) error {
	_, err := r.call(member, TombstonesRequest{Epoch: epoch, Forget: true}, of)
	return err
}

func (r forgetRing) Send(member ring.Node, epoch uint64, keys []string) error {
	_, _, err := r.collector.repair.CopyKeys(r.Ctx, epoch, r.collector.core.ID.Node(), member, keys, r.limit)
	return err
}

// call asks a member about tombstones, or tells it to forget them.
func (r forgetRing) call(member ring.Node, req TombstonesRequest, of []tombstone.Deletion) ([]bool, error) {
	cost := 0
	for _, t := range of {
		req.Notes = append(req.Notes, antientropy.Note{Key: t.Key, Time: t.Accepted.Time, Node: t.Accepted.Node})
		cost += core.KeyCost + len(t.Key)
	}
	if err := core.Throttle(r.Ctx, r.limit, cost); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(r.Ctx, core.PageTimeout)
	defer cancel()
	reply, err := core.Call(ctx, r.collector.core, member, core.CallTombstones, &req, r.collector.onTombstones)
	if err != nil {
		return nil, err
	}
	return reply.Yes, nil
}
