package admission

import (
	"context"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/base/bulk"
)

const (
	// bulkWindow is how many bytes of bulk writes one node runs at once. It is one batch of an owner's store, so a
	// renewal finds at most one such batch ahead of it for each node that writes. The smaller writes that a Gate runs
	// at once stay within the same size by their number.
	bulkWindow = 8 << 20
	// bulkTarget, plus bulkTrips round trips, is how long a bulk write may take before it is a sign of congestion. A
	// renewal waits in the same queues, and has two seconds at the shortest TTL.
	bulkTarget, bulkTrips = 250 * time.Millisecond, 4
	// A write that has ended keeps its part of the window for minBulkPause to maxBulkPause times its excess over that
	// target, of which up to maxBulkExcess counts. The factor is random, so that the nodes do not resume together.
	minBulkPause, maxBulkPause = 2, 6
	maxBulkExcess              = 1500 * time.Millisecond
	// bulkLease is how long a write that is still running keeps its part. One that needs longer is most likely waiting for
	// owners that are down, or for a transaction, and must not hold up the writes of other keys.
	bulkLease = 10 * time.Second
)

// ValueBytes returns the size of the values in a transaction.
func ValueBytes(ops []backend.TxnOp) (bytes int) {
	for i := range ops {
		bytes += len(ops[i].Value)
	}
	return bytes
}

// A BulkGate queues large writes by their size, in the order of their arrival. A Gate counts only operations, and a
// dozen of the largest values would occupy the owners' connections and disks for longer than a short session lasts.
//
// The window alone would still keep slow owners busy all the time, the more so if several nodes write. While writes
// compete, the gate therefore pauses after each slow one. All nodes see the same delay, so all of them back off. A
// lone writer is never paused, because it has only one write ahead of a renewal however fast it goes.
type BulkGate struct {
	window  *semaphore.Weighted
	waiting atomic.Int64
	// others counts the bulk writes of other nodes that this one has seen.
	others    atomic.Uint64
	roundTrip func() time.Duration
}

// NewBulkGate returns a gate whose window is empty. roundTrip returns the round-trip time to the farthest member.
func NewBulkGate(roundTrip func() time.Duration) *BulkGate {
	return &BulkGate{window: semaphore.NewWeighted(bulkWindow), roundTrip: roundTrip}
}

// Enter waits until a write of so many bytes may start. The caller must call leave when the write has ended. A small
// write never waits, and one that is larger than the window runs alone. Enter returns a NotReady error if the queue is
// full, or once half of the time until the deadline of ctx has passed.
func (g *BulkGate) Enter(ctx context.Context, key string, bytes int) (leave func(), err error) {
	if bytes < bulk.Size {
		return func() {}, nil
	}
	part := int64(min(bytes, bulkWindow))
	if !g.window.TryAcquire(part) && !g.await(ctx, part) {
		return nil, overloadError(ctx, key)
	}
	release := sync.OnceFunc(func() { g.window.Release(part) })
	began, others, lease := time.Now(), g.others.Load(), time.AfterFunc(bulkLease, release)
	return func() {
		competes := g.waiting.Load() > 0 || g.others.Load() != others
		pause := g.pauseAfter(time.Since(began))
		if competes && pause > 0 {
			lease.Reset(pause)
			return
		}
		lease.Stop()
		release()
	}, nil
}

// ObserveOther tells the gate that another node has sent this one a write of so many bytes.
func (g *BulkGate) ObserveOther(bytes int) {
	if bytes >= bulk.Size {
		g.others.Add(1)
	}
}

// pauseAfter returns how much longer a competing write that has ended keeps its part of the window.
func (g *BulkGate) pauseAfter(took time.Duration) time.Duration {
	excess := min(took-bulkTarget-bulkTrips*g.roundTrip(), maxBulkExcess)
	if excess <= 0 {
		return 0
	}
	return minBulkPause*excess + rand.N((maxBulkPause-minBulkPause)*excess)
}

// await queues for a part of the window, and reports whether it has got it.
func (g *BulkGate) await(ctx context.Context, part int64) bool {
	waiting := g.waiting.Add(1)
	defer g.waiting.Add(-1)
	if waiting > MaxWaiting {
		return false
	}
	if deadline, ok := ctx.Deadline(); ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, time.Until(deadline)/2)
		defer cancel()
	}
	return g.window.Acquire(ctx, part) == nil
}
