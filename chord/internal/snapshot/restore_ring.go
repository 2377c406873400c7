package snapshot

import (
	"context"
	"slices"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/fencing"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/listing"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/restore"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/txn"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

const (
	// restoreStepTimeout is how long one step of a restore, such as writing a key, may go without progress.
	// restoreRetryDelay is the time between two tries of a step.
	restoreStepTimeout = time.Minute
	restoreRetryDelay  = 100 * time.Millisecond
	// restoreRoomTimeout is how long a step may wait while a disk is full. The tombstones of the keys that the restore
	// has deleted take up to three minutes to go.
	restoreRoomTimeout = 5 * time.Minute
	// restoreCleanupTimeout bounds the cleanup after a failed restore.
	restoreCleanupTimeout = 10 * time.Minute
	// restorePageTimeout bounds a request for one page of a member's cells.
	restorePageTimeout = 10 * time.Second
)

// restoreRing is the environment in which restore.Run runs.
type restoreRing struct {
	snapshotter *Snapshotter
	ctx         context.Context
}

var _ restore.Ring = restoreRing{}

// RestoreRing returns the environment for a restore that runs until ctx ends.
func (s *Snapshotter) RestoreRing(ctx context.Context) restore.Ring { return restoreRing{s, ctx} }

func (r restoreRing) Current() (*ring.Configuration, uint64) {
	st := r.snapshotter.core.State()
	return st.Placement.Configuration(), st.Term.Number()
}

func (r restoreRing) Propose(cur *ring.Configuration, name string) error {
	if err := r.snapshotter.core.CheckOpen(r.ctx, ""); err != nil {
		return err
	}
	return r.snapshotter.membership.ProposeRestore(cur, name)
}

func (r restoreRing) Announce() {
	r.snapshotter.membership.AwaitConfigPropagation(r.ctx)
}

func (r restoreRing) InTerm(term uint64, do func(restore.Registers) error) error {
	return r.retry(r.ctx, term, func(ctx context.Context) error {
		step, cancel := r.snapshotter.fencing.RingWithIdleTimeout(ctx, restoreStepTimeout)
		defer cancel()
		return do(restoreRegisters{step, r.snapshotter})
	})
}

// retry calls do within a term until it succeeds, fails permanently, or has been tried for
// restoreStepTimeout, or for restoreRoomTimeout beside a full disk.
func (r restoreRing) retry(ctx context.Context, term uint64, do func(ctx context.Context) error) error {
	t := r.snapshotter.core.State().Term
	if t.Number() != term {
		return t.Interrupted("")
	}
	ctx = t.Bind(ctx)
	began, timeout := r.Now(), restoreStepTimeout
	for {
		err := core.ToBackendError(do(ctx), backend.Conflict)
		if backend.CodeOf(err) == backend.NotReady && r.hasFullMember() {
			timeout = restoreRoomTimeout
		}
		switch backend.CodeOf(err) {
		case backend.NoQuorum, backend.UnknownOutcome, backend.NotReady, backend.Conflict, backend.TxnConflict:
			// The delay also lets the node finish entering a configuration that has ended the term.
			if core.Sleep(ctx, restoreRetryDelay) == nil && r.snapshotter.core.State().Term == t && r.Now() < began+timeout {
				continue
			}
		}
		return err
	}
}

func (r restoreRing) hasFullMember() bool {
	conf, _ := r.Current()
	return slices.ContainsFunc(conf.Nodes(), r.snapshotter.core.Peers.Full)
}

func (r restoreRing) Concurrently(feed func(add func(size int, job func() error) error) error) error {
	return forEachBounded(r.ctx, feed)
}

func (r restoreRing) Detached(do func(restore.Ring) error) error {
	ctx, cancel := context.WithTimeout(r.snapshotter.core.Context(), restoreCleanupTimeout)
	defer cancel()
	return do(restoreRing{r.snapshotter, ctx})
}

func (r restoreRing) Transactions() *txn.Coordinator { return r.snapshotter.replica.Coordinator() }

func (r restoreRing) Now() time.Duration { return r.snapshotter.core.Uptime() }

func (r restoreRing) Sleep(d time.Duration) error {
	return r.snapshotter.replica.Registers(r.ctx).Sleep(d)
}

// restoreRegisters gives one step of a restore access to the ring's keys.
type restoreRegisters struct {
	fencing.Ring
	snapshotter *Snapshotter
}

var _ restore.Registers = restoreRegisters{}

// Sleep fails once the term is over, which ends any retry loop.
func (r restoreRegisters) Sleep(d time.Duration) error {
	if t := core.TermOf(r.Ctx); t.Over() {
		return t.Interrupted("")
	}
	return r.Ring.Sleep(d)
}

func (r restoreRegisters) Open(missed int) (listing.Ring, error) {
	return r.snapshotter.list.OpenRing(r.Ctx, "")(missed)
}

func (r restoreRegisters) Page(member ring.Node, q *listing.ScanRequest) (*listing.ScanReply, error) {
	ctx, cancel := context.WithTimeout(r.Ctx, restorePageTimeout)
	defer cancel()
	return core.Call(ctx, r.snapshotter.core, member, core.CallScan, q, r.snapshotter.list.OnScan)
}

func (r restoreRegisters) Usable(member ring.Node) bool {
	return member == r.snapshotter.core.ID.Node() || r.snapshotter.core.Peers.Usable(member)
}
