package repair

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/internal/barrier"
	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/store"
	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/gossip"
	"github.com/chord-plugin/chord-plugin/internal/base/sleep"
	"github.com/chord-plugin/chord-plugin/mesh"
)

// A member refills the holes of a damaged table in four steps. After a crash or an error it starts over.
//
//  1. It and the other members promise all ballots that it can have accepted. A lost cell that is not chosen
//     by then never will be, even if its acknowledgment is still in flight.
//  2. Those members list their keys in each hole. If they intersect every quorum that includes this member,
//     they name every key that has a chosen value.
//  3. It runs a round for each of those keys that it cannot read, which gives it a new cell.
//  4. It has the store drop the rest of the holes.
//
// If too few members answer in step 2, its own heads name the keys. During a forced removal no round can run, so it
// only drops the holes; see refill_forced.go.

const (
	// refillRetry is the delay after a failed refill. It doubles up to maxRefillRetry.
	refillRetry, maxRefillRetry = 250 * time.Millisecond, 8 * time.Second
	// refillLanes is how many keys are refilled at a time.
	refillLanes = 16
	// maxRefillKeys limits the keys in one hole.
	maxRefillKeys = 1 << 20
	// maxStranded is how long damage may keep a member from following the ring.
	maxStranded = 30 * time.Second
)

var errHoleTooLarge = errors.New("the damage affects too many keys to be repaired in place")

// FloorRequest asks a member to promise all ballots up to Bound, for every key.
type FloorRequest struct{ Epoch, Bound uint64 }

// onFloor returns once the member's store has every cell that it will ever accept at those ballots.
func (r *Repairer) onFloor(ctx context.Context, req *FloorRequest) (*struct{}, error) {
	if _, err := r.core.RequireOwner(req.Epoch); err != nil {
		return nil, err
	}
	if !barrier.Holds(barrier.RefillFloor) {
		return &struct{}{}, nil
	}
	if err := r.RaiseFloors(ctx, req.Bound); err != nil {
		return nil, err
	}
	if err := r.replica.AwaitVotes(ctx, req.Epoch, ""); err != nil {
		return nil, err
	}
	return &struct{}{}, r.core.Flush(ctx)
}

// RaiseFloors makes every shard promise all ballots up to bound.
func (r *Repairer) RaiseFloors(ctx context.Context, bound uint64) error {
	var results []<-chan register.Result
	for _, d := range r.replica.Drivers() {
		_, result := d.Begin(func(shard *register.Shard, now register.Now, token uint64) { shard.RaiseFloor(now, token, bound) })
		results = append(results, result)
	}
	for _, result := range results {
		select {
		case res := <-result:
			if res.Outcome != register.Done {
				return fmt.Errorf("raising promises to the other owners' bound: %v", res.Outcome)
			}
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// DamageProblem says which tables are damaged and what keeps them from being repaired, or returns "".
func (r *Repairer) DamageProblem() string {
	if why := r.unrepaired.Load(); why != nil && r.core.Damaged() {
		return *why
	}
	return ""
}

// refiller repairs the damage that the store finds.
type refiller struct {
	*Repairer
	// bound is above the ballots that were lost with the damage up to serial. Retries reuse it, because each
	// higher promise disturbs the rounds in progress.
	serial, bound uint64
	followed      time.Time // when the member was last able to follow the ring
}

func (r *refiller) run() {
	ctx := r.core.Context()
	for {
		select {
		case <-r.core.Store.DamageFound():
		case <-ctx.Done():
			return
		}
		r.followed = time.Now()
		backoff := sleep.Backoff{Min: refillRetry, Max: maxRefillRetry}
		for !r.refillAll(ctx) {
			if backoff.Wait(ctx) != nil {
				return
			}
		}
	}
}

// refillAll reports whether it has repaired all damage.
func (r *refiller) refillAll(ctx context.Context) bool {
	st := r.core.State()
	if st == nil {
		return false
	}
	var problem string
	damage := r.core.Store.Damage()
	slices.SortStableFunc(damage, func(a, b store.Damage) int { return cmp.Compare(len(b.Holes), len(a.Holes)) })
	for _, d := range damage { // the heads and the indexes wait for the cells
		files := strings.Join(d.Files, ", ")
		if err := r.refill(ctx, st, d); err != nil {
			problem = cmp.Or(problem, describeUnrepaired(d, err))
			r.core.Log.Debug("could not repair damaged tables; will retry", "files", files, "holes", fmt.Sprintf("%q", d.Holes), "error", err)
		} else {
			r.core.Log.Info("repaired damaged tables", "files", files)
		}
	}
	r.unrepaired.Store(&problem)
	// A refill needs the ring's epoch. The member enters that only after a purge, which needs the refill.
	conf := st.Placement.Configuration()
	ahead := func(g gossip.Node) bool { return g.RingID == conf.RingID && g.Epoch > conf.Epoch }
	if problem == "" || st.Purged() || !slices.ContainsFunc(r.core.Gossip.Members(), ahead) {
		r.followed = time.Now()
	} else if time.Since(r.followed) > maxStranded {
		_ = r.core.Store.Abandon("a damaged table keeps the member from following a ring change")
	}
	return problem == ""
}

func describeUnrepaired(d store.Damage, why error) string {
	return fmt.Sprintf("%s cannot be repaired yet: %v", strings.Join(d.Files, ", "), why)
}

func (r *refiller) refill(ctx context.Context, st *core.RingState, d store.Damage) error {
	// A member cannot start over during a ring change, which may be waiting for this repair.
	d.AnySize = st.Placement.Configuration().Joint()
	if len(d.Holes) == 0 {
		return r.core.Store.Repair(d, nil)
	}
	if conf := st.Placement.Configuration(); conf.BeingForced() {
		return r.dropAllHoles(ctx, conf)
	}
	if d.Serial > r.serial {
		r.serial = d.Serial
		for _, driver := range r.replica.Drivers() {
			driver.ApplyAndWait(func(shard *register.Shard, now register.Now) { r.bound = max(r.bound, shard.Clock(), now.Wall) })
		}
	}
	if err := r.RaiseFloors(ctx, r.bound); err != nil { // a lost cell was also a promise
		return err
	}
	var keep []string
	var failed error
	for _, hole := range d.Holes {
		keys, err := r.refillHole(ctx, st, d, hole)
		failed = cmp.Or(failed, err) // the other holes may have better luck
		keep = append(keep, keys...)
	}
	if failed != nil {
		return failed
	}
	return r.core.Store.Repair(d, keep)
}

// refillHole makes all keys in a hole readable that may have a chosen value, and returns them.
func (r *refiller) refillHole(ctx context.Context, st *core.RingState, d store.Damage, hole store.Hole) ([]string, error) {
	keys, err := r.listHole(ctx, st, hole)
	if err == nil {
		return keys, r.refillKeys(ctx, st, keys)
	}
	keys, headsErr := r.heldKeys(ctx, hole)
	if headsErr != nil || hasOneCopy(st.Placement.Configuration()) {
		return nil, err
	}
	problem := describeUnrepaired(d, err)
	r.unrepaired.Store(&problem) // now, because each round without a quorum takes seconds
	keys = slices.DeleteFunc(keys, func(key string) bool { return !st.Placement.Owns(r.core.ID, key) })
	if roundErr := r.refillKeys(ctx, st, keys); roundErr != nil {
		return nil, fmt.Errorf("%w, and %w", roundErr, err)
	}
	return keys, nil
}

// refillKeys goes on after a key has failed, so that a key without a quorum keeps no other one unreadable.
func (r *refiller) refillKeys(ctx context.Context, st *core.RingState, keys []string) error {
	var failed error
	for batch := range slices.Chunk(keys, refillLanes) {
		if failed != nil && (ctx.Err() != nil || r.core.State() != st) {
			break
		}
		err := core.ForEachAtOnce(len(batch), refillLanes, func(i int) error { return r.refillKey(ctx, batch[i]) })
		failed = cmp.Or(failed, err)
	}
	return failed
}

// heldKeys returns the keys that this member has in a hole. It fails unless the heads are complete and intact.
func (r *Repairer) heldKeys(ctx context.Context, hole store.Hole) (keys []string, err error) {
	opts := store.SkimOptions{After: hole.After, UpTo: hole.UpTo, Limit: maxRefillKeys, Internal: true, Heads: true}
	page, err := r.core.Store.Skim(ctx, opts, func(row *store.Row) error {
		keys = append(keys, string(row.Key))
		return nil
	})
	if page.More {
		return nil, errHoleTooLarge
	}
	return keys, err
}

// listHole returns the keys in a hole that this member owns and that may have a chosen value.
func (r *refiller) listHole(ctx context.Context, st *core.RingState, hole store.Hole) ([]string, error) {
	conf := st.Placement.Configuration()
	keys, answered := map[string]bool{}, map[ring.ID]bool{}
	if !barrier.Holds(barrier.RefillCover) {
		answered[r.core.ID] = true
	}
	var missing []string
	for _, m := range conf.All() {
		if m.ID == r.core.ID {
			continue
		}
		err := r.listAt(ctx, st, m.ID, hole, keys)
		if err == errHoleTooLarge {
			return nil, r.core.Store.Abandon(err.Error())
		}
		if answered[m.ID] = err == nil; err != nil {
			missing = append(missing, fmt.Sprintf("%s (%v)", m.Name, err))
		}
	}
	switch {
	case conf.Covers(func(m ring.Member) bool { return answered[m.ID] }):
	case len(missing) > 0:
		return nil, fmt.Errorf("it needs the copies of %s", strings.Join(missing, ", "))
	case hasOneCopy(conf):
		return nil, errors.New("no other member has a copy")
	}
	return slices.Sorted(maps.Keys(keys)), nil
}

// hasOneCopy reports whether a chosen value can be at a single member.
func hasOneCopy(conf *ring.Configuration) bool {
	if conf.Joint() {
		return conf.Old.Copies() == 1
	}
	return conf.New.Copies() == 1
}

// listAt raises a member's floors, and adds the keys in a hole that it holds and shares with this member.
func (r *refiller) listAt(ctx context.Context, st *core.RingState, member ring.ID, hole store.Hole, keys map[string]bool) error {
	if !r.core.Peers.Usable(member.Node()) {
		return errors.New("unreachable")
	}
	call := func(t mesh.Type, req, reply any) error {
		ctx, cancel := context.WithTimeout(ctx, r.core.ExtendForSyncs(core.PageTimeout, 2))
		defer cancel()
		return r.core.Mesh.Call(ctx, member.Node(), t, req, reply)
	}
	epoch := st.Placement.Configuration().Epoch
	if err := call(core.CallFloor, &FloorRequest{Epoch: epoch, Bound: r.bound}, nil); err != nil {
		return err
	}
	for after, more := hole.After, true; more; {
		var page PageReply
		req := &PageRequest{Epoch: epoch, For: r.core.ID.Bytes(), Which: SelectHeads, After: after, UpTo: hole.UpTo}
		if err := call(core.CallPage, req, &page); err != nil {
			return err
		}
		for _, c := range page.Copies {
			if st.Placement.Owns(r.core.ID, c.Key) && st.Placement.Owns(member, c.Key) {
				keys[c.Key] = true
			}
		}
		if after, more = page.Next, page.More; len(keys) > maxRefillKeys {
			return errHoleTooLarge
		}
	}
	return nil
}

// refillKey gives this member a durable cell for a key that it cannot read.
func (r *refiller) refillKey(ctx context.Context, key string) error {
	if _, _, err := r.core.Store.Load(key); !errors.Is(err, register.ErrUnreadable) {
		return err
	}
	_, result := r.replica.Driver(key).Begin(func(shard *register.Shard, now register.Now, token uint64) {
		shard.Rewrite(now, token, key, r.core.ExtendForSyncs(adoptTimeout, 1))
	})
	select {
	case res := <-result:
		if res.Outcome != register.Done {
			return fmt.Errorf("rewriting a key: %v", res.Outcome) // status shows this to callers who may not read the key
		}
		r.countReceived(1)
		return errors.Join(r.core.Flush(ctx), core.Throttle(ctx, r.limit, core.KeyCost+res.Value.Size()))
	case <-ctx.Done():
		return ctx.Err()
	}
}
