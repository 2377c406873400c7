package migrate

import (
	"context"
	"sync/atomic"

	"golang.org/x/sync/semaphore"

	"github.com/chord-plugin/chord-plugin/backend"
)

const (
	// maxGroupKeys and maxGroupBytes bound the keys and the values of a group.
	maxGroupKeys, maxGroupBytes = 64, 256 << 10
	// maxKeysInFlight bounds the keys of all groups that are being written. minKeyWeight is what each counts for at least.
	maxKeysInFlight = 1024
	minKeyWeight    = maxBytesInFlight / maxKeysInFlight
)

// A group is keys that are written in one transaction, which costs much less than a request for each.
type group []job

func (g group) bytes() (n int) {
	for _, j := range g {
		n += len(j.Value)
	}
	return n
}

// weight returns the group's share of maxBytesInFlight.
func (g group) weight() int64 {
	return int64(min(max(g.bytes(), len(g)*minKeyWeight), maxBytesInFlight))
}

// groupSize returns how many keys a group may have.
func (m *Import) groupSize() int {
	if backend.CapabilitiesOf(m.Backend).Has(backend.CanTransact) {
		return maxGroupKeys
	}
	return 1
}

// A grouper collects keys into groups, and hands each to a worker once there is room for it.
type grouper struct {
	to   chan<- group
	room *semaphore.Weighted
	most int
	next group
}

func (w *grouper) add(ctx context.Context, j job) error {
	if w.next.bytes()+len(j.Value) > maxGroupBytes {
		if err := w.flush(ctx); err != nil {
			return err
		}
	}
	if w.next = append(w.next, j); len(w.next) == w.most || len(j.Value) > maxGroupBytes {
		return w.flush(ctx)
	}
	return nil
}

func (w *grouper) flush(ctx context.Context) error {
	g := w.next
	if w.next = nil; len(g) == 0 {
		return nil
	}
	if w.room.Acquire(ctx, g.weight()) != nil {
		return context.Cause(ctx)
	}
	select {
	case w.to <- g:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// putGroup writes the keys of a group, and adds them to written. If the transaction fails, it writes them one by one, which
// finds the key that is to blame, and whether each has been written.
func (m *Import) putGroup(ctx context.Context, g group, written *atomic.Int64) error {
	if len(g) > 1 && m.commit(ctx, g) == nil {
		written.Add(int64(len(g)))
		return nil
	}
	for _, j := range g {
		if err := m.put(ctx, j); err != nil {
			return err
		}
		written.Add(1)
	}
	return nil
}

// commit writes the keys of a group in one transaction, provided that all are unchanged since they were compared.
func (m *Import) commit(ctx context.Context, g group) error {
	ops := make([]backend.TxnOp, len(g))
	for i, j := range g {
		ops[i] = backend.TxnOp{Verb: backend.VerbCAS, Key: j.Key, Value: j.Value, Index: j.index, Flags: j.Flags, ExpiresAfter: j.Expires}
	}
	_, err := withTimeout(ctx, m.Timeout, func(ctx context.Context) (*backend.TxnResult, error) {
		return m.Backend.(backend.Transactional).Txn(ctx, ops)
	})
	for _, j := range g {
		j.outcome.note(err)
	}
	return err
}
