package snapshot

import (
	"context"
	"fmt"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/cut"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/listing"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// A snapshot immediately decides the keys that changed around its cut. To find them, and to hold back their
// writers if necessary, it uses the same calls as listings.

// drainTime is how long writes in flight get to finish after new ones are held back.
const drainTime = 10 * time.Millisecond

// markChanges records each member's change counter, from which Changed reports. A member that does not
// answer in time is left out; the others usually report the same keys.
func (r *ringViews) markChanges() {
	req := &listing.ScanRequest{Epoch: r.epoch(), Prefix: r.prefix, Limit: 1}
	r.counters = core.CallEach(r.ctx, r.asked, r.maxPause, func(ctx context.Context, m ring.Node) (uint64, error) {
		reply, err := core.Call(ctx, r.snapshotter.core, m, core.CallScan, req, r.snapshotter.list.OnScan)
		if err != nil {
			return 0, err
		}
		return reply.Counter, nil
	})
}

// Changed implements cut.Ring.
func (r *ringViews) Changed(members []ring.Node) (keys []string, err error) {
	replies := core.CallEach(r.ctx, members, r.snapshotter.extend(longPause, 2), func(ctx context.Context, m ring.Node) (*listing.ChangesReply, error) {
		since, ok := r.counters[m]
		if !ok {
			return &listing.ChangesReply{}, nil
		}
		return core.Call(ctx, r.snapshotter.core, m, core.CallChanges, &listing.ChangesRequest{Epoch: r.epoch(), Prefix: r.prefix, Since: since}, r.snapshotter.list.OnChanges)
	})
	silent := map[ring.Node]bool{}
	for _, m := range members {
		silent[m] = true
	}
	for m, reply := range replies {
		if !reply.OK {
			continue
		}
		delete(silent, m)
		r.counters[m] = reply.Counter
		for i := range reply.Cells {
			keys = append(keys, reply.Cells[i].Key)
		}
	}
	// A key is missed only if all of its owners with a view are silent. Those are a majority, so the other
	// members would not cover the ring. A late try proceeds anyway, so that a ring that is always this busy
	// can still be backed up.
	if !r.Placement().Configuration().Covers(func(m ring.Member) bool { return !silent[m.ID.Node()] }) && !r.late {
		return nil, fmt.Errorf("the members are too busy to report which keys have changed; if a write to one was in flight, %w", cut.ErrUndecided)
	}
	return keys, nil
}

// ReadCurrent implements cut.Ring.
func (r *ringViews) ReadCurrent(keys []string) ([]register.Value, error) {
	values := make([]register.Value, len(keys))
	return values, core.ForEach(len(keys), func(i int) error {
		res, err := r.snapshotter.replica.Read(r.ctx, keys[i], false)
		if err != nil { // omit the key, which the caller may not be allowed to read
			return backend.Errorf(backend.CodeOf(err), "", "a key cannot be read%s; see chord-plugin status, and check the load",
				r.snapshotter.core.DamageNote(""))
		}
		values[i].Lineage = res.Value.Lineage
		return nil
	})
}
