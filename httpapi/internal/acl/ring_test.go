package acl

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/memory"
)

const testDatacenter = "dc1"

// ring stores records and counts the reads. While down is set, it has no quorum.
type ring struct {
	*memory.Store
	down  atomic.Bool
	asked atomic.Int32
}

var errNoQuorum = backend.Errorf(backend.NoQuorum, "", "nobody answers")

func (r *ring) Record(ctx context.Context, name string, stale bool) (*backend.Entry, error) {
	if r.asked.Add(1); ctx.Err() != nil || r.down.Load() && !stale {
		return nil, errNoQuorum
	}
	return r.Get(ctx, name, backend.GetOptions{})
}

func (r *ring) Records(ctx context.Context, prefix string) (*backend.ListResult, error) {
	if r.down.Load() {
		return nil, errNoQuorum
	}
	return r.List(ctx, backend.ListQuery{Prefix: prefix, Values: true})
}

func (r *ring) ChangeRecords(ctx context.Context, ops []backend.TxnOp) error {
	if r.down.Load() {
		return errNoQuorum
	}
	_, err := r.Txn(ctx, ops)
	return err
}

func newRing(t *testing.T) *ring {
	r := &ring{Store: memory.New(backend.DefaultLimits())}
	t.Cleanup(func() { require.NoError(t, r.Close()) })
	return r
}

// link is one node's access to a ring, with the faults that a test sets.
type link struct {
	mu sync.Mutex
	faults
}

type faults struct {
	*ring
	// cutOff makes quorum reads time out. noCopy makes stale reads time out as well.
	cutOff, noCopy bool
	// starting means that the node is not serving yet. noListing makes only listings fail.
	starting, noListing bool
	// copies, if not nil, serves stale reads instead of the ring.
	copies map[string]*backend.Entry
	// inDoubt names a record whose copy has an unresolved change.
	inDoubt string
	// frozen, if not nil, blocks reads until it is closed, regardless of their deadlines.
	frozen chan struct{}
	// latency is how long a change takes to reach the ring.
	latency time.Duration
	// roundTrip is how long the answer to a read or a listing takes.
	roundTrip time.Duration
}

func linkTo(r *ring) *link { return &link{faults: faults{ring: r}} }

func (l *link) set(change func(*faults)) faults {
	l.mu.Lock()
	defer l.mu.Unlock()
	change(&l.faults)
	return l.faults
}

func (l *link) now() faults { return l.set(func(*faults) {}) }

func (l *link) Record(ctx context.Context, name string, stale bool) (*backend.Entry, error) {
	f := l.now()
	if f.frozen != nil {
		<-f.frozen
	}
	switch {
	case f.starting:
		<-ctx.Done()
		return nil, backend.Errorf(backend.NotReady, "", "this node does not serve yet")
	case f.cutOff && (!stale || f.noCopy):
		<-ctx.Done()
		return nil, errNoQuorum
	case stale && name == f.inDoubt:
		return nil, backend.Errorf(backend.TxnConflict, "", "the record is being changed")
	case stale && f.copies != nil:
		return f.copies[name], nil
	}
	defer after(f.roundTrip)
	return f.ring.Record(ctx, name, stale)
}

func (l *link) Records(ctx context.Context, prefix string) (*backend.ListResult, error) {
	f := l.now()
	if f.cutOff || f.noListing {
		return nil, errNoQuorum
	}
	defer after(f.roundTrip)
	return f.ring.Records(ctx, prefix)
}

func (l *link) ChangeRecords(ctx context.Context, ops []backend.TxnOp) error {
	f := l.now()
	after(f.latency)
	return f.ring.ChangeRecords(ctx, ops)
}

// copyOf returns the records of a ring as they are now.
func copyOf(t *testing.T, r *ring) map[string]*backend.Entry {
	t.Helper()
	page, err := r.Records(t.Context(), "")
	require.NoError(t, err)
	copies := map[string]*backend.Entry{}
	for _, it := range page.Items {
		copies[it.Name] = it.Entry
	}
	return copies
}
