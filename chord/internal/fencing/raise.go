package fencing

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/internal/barrier"
	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/fence"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/replica"
	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/internal/base/ringkeys"
	"github.com/chord-plugin/chord-plugin/mesh"
)

const (
	// installTimeout bounds the request to one member to install a fence. installDownTimeout applies if the
	// member appears to be down, because other operations are waiting. The round trip to the member is added
	// to both. settleTimeout bounds the settling of one key.
	installTimeout     = 2 * time.Second
	installDownTimeout = 300 * time.Millisecond
	settleTimeout      = 5 * time.Second
	// installSilentTimeout applies to a member that has sent nothing for longSilence. A short lock can expire before
	// gossip suspects its holder's machine. A member that was only idle and answers too late counts as missing. If
	// it is needed, the mesh's next ping ends its silence.
	installSilentTimeout = 50 * time.Millisecond
	longSilence          = 2 * time.Second
)

// Fence raises a fence. Once it returns nil, the owners reject every write that carries an older token of
// the lock.
func (f *Fencer) Fence(ctx context.Context, want backend.Fence) error {
	return f.raise(ctx, want, func(r Ring) error { return fence.Raise(r, want.Key, want.Token) })
}

// raise calls do to change the fence of a lock, on behalf of the holder of want.
func (f *Fencer) raise(ctx context.Context, want backend.Fence, do func(Ring) error) error {
	if err := f.core.Limits.CheckKey(want.Key); err != nil {
		return err
	}
	if err := f.core.Limits.CheckFence(want.Key, want); err != nil {
		return err
	}
	if _, err := f.core.WaitReady(ctx, want.Key); err != nil {
		return err
	}
	if err := f.Refresh(ctx, want.Key); err != nil {
		return err
	}
	if f.Outdated(want) {
		return f.outdatedError(want.Key, want)
	}
	if err := f.checkHolder(ctx, want); err != nil {
		return err
	}
	isFirst := f.InForce(want.Key) == 0
	if isFirst && f.LockCount() >= backend.MaxFences {
		return backend.TooManyFences(want.Key)
	}
	err := do(f.Ring(ctx))
	var below *backend.Error
	switch {
	case errors.Is(err, fence.ErrNewer):
		return f.outdatedError(want.Key, want)
	case err != nil && errors.As(err, &below) && below.Code == backend.Closed:
		return below
	case err != nil:
		return &backend.Error{Code: backend.NoQuorum, Key: want.Key, Message: "the fence is not in force yet; see chord-plugin status, and try again", Cause: err}
	}
	_ = f.Refresh(ctx, want.Key) // updates a client's table; the fence is in force even if this fails
	if !isFirst && ringkeys.IsHostLock(want.Key) {
		return nil
	}
	// A successor that has found the fence vacant relies on its lock alone; see Unraised. A server never does.
	return f.confirm(ctx, want)
}

// checkHolder returns a LockLost error unless the token of a fence holds its lock.
func (f *Fencer) checkHolder(ctx context.Context, of backend.Fence) error {
	v, err := f.replica.ReadCommitted(ctx, of.Key, false)
	if err == nil && (v.Holder() == "" || v.Token != of.Token) {
		return backend.Errorf(backend.LockLost, of.Key, "token %d does not hold the lock; acquire it again", of.Token)
	}
	return err
}

// outdatedError returns the error for a fence whose token has been superseded.
func (f *Fencer) outdatedError(key string, want backend.Fence) error {
	return backend.Errorf(backend.Fenced, key, "token %d of lock %q is outdated: a newer one, %d, is in force; stop writing", want.Token, want.Key, f.InForce(want.Key))
}

// Ring implements fence.Ring, fence.DropRing and fence.Fanout.
type Ring struct {
	replica.Registers
	fencer *Fencer
	// idle, unless nil, cancels the work once it has made no progress for limit.
	idle  *time.Timer
	limit time.Duration
}

var (
	_ fence.DropRing = Ring{}
	_ fence.Fanout   = Ring{}
)

// Ring returns the ring for work on fences that ends with ctx.
func (f *Fencer) Ring(ctx context.Context) Ring {
	return Ring{Registers: f.replica.Registers(ctx), fencer: f}
}

// RingWithIdleTimeout is like Ring, for work that no caller waits for. The work is canceled once it has
// made no progress for limit.
func (f *Fencer) RingWithIdleTimeout(ctx context.Context, limit time.Duration) (Ring, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	r := f.Ring(ctx)
	r.idle, r.limit = time.AfterFunc(limit, cancel), limit
	return r, func() {
		r.idle.Stop()
		cancel()
	}
}

// recordProgress restarts the idle timeout.
func (r Ring) recordProgress() {
	if r.idle != nil {
		r.idle.Reset(r.limit)
	}
}

// Placement implements fence.Ring.
func (r Ring) Placement() *ring.Placement { return r.fencer.core.State().Placement }

// All implements fence.Fanout.
func (r Ring) All(n int, do func(i int)) {
	var wg sync.WaitGroup
	for i := range n {
		wg.Go(func() { do(i) })
	}
	wg.Wait()
}

// Install implements fence.Ring.
func (r Ring) Install(member ring.Node, e register.FenceEntry) (epoch uint64, known register.FenceEntry, err error) {
	reply, known, err := r.install(member, e)
	return reply.Epoch, known, err
}

var _ fence.LaggingRing = Ring{}

// Lags implements fence.LaggingRing.
func (r Ring) Lags(member ring.Node) bool { return r.fencer.core.Peers.Full(member) }

// Confirm implements fence.DropRing. A bound that is too far in the future counts as no answer, because as
// the floor of all members it would make them reject every ballot.
func (r Ring) Confirm(member ring.Node, e register.FenceEntry) (epoch uint64, known register.FenceEntry, bound uint64, err error) {
	reply, known, err := r.install(member, e)
	if ahead := register.TimeOf(reply.Bound).Sub(r.fencer.core.Clock.Now()); err == nil && ahead > r.fencer.core.MaxClockDrift {
		err = &register.DriftError{Ahead: ahead, Max: r.fencer.core.MaxClockDrift}
	}
	return reply.Epoch, known, reply.Bound, err
}

// installTimeoutOf returns how long a member may take to install a fence, not counting the round trip.
func (f *Fencer) installTimeoutOf(member ring.Node) time.Duration {
	limit := f.core.ExtendForSyncs(installTimeout, 1)
	if member == f.core.ID.Node() {
		return limit
	}
	if !f.core.Peers.Usable(member) {
		limit = installDownTimeout
	}
	if silence, _ := f.core.Mesh.Silence(member); silence > longSilence {
		limit = min(limit, f.core.ExtendForSyncs(installSilentTimeout, 1))
	}
	return limit
}

func (r Ring) install(member ring.Node, e register.FenceEntry) (_ InstallReply, known register.FenceEntry, err error) {
	ctx, cancel := context.WithTimeout(r.Ctx, r.fencer.installTimeoutOf(member)+r.fencer.core.Peers.RoundTrip(member))
	defer cancel()
	req := InstallRequest{Entry: register.AppendFenceEntry(nil, &e)}
	reply, err := core.Call(ctx, r.fencer.core, member, core.CallInstallFence, &req, r.fencer.onInstallFence)
	if err != nil {
		return InstallReply{}, known, err
	}
	known, err = register.DecodeFenceEntry(reply.Known)
	return *reply, known, err
}

// Settle implements fence.Ring.
func (r Ring) Settle(key string, e register.FenceEntry) error {
	ctx, cancel := context.WithTimeout(r.Ctx, r.fencer.core.ExtendForSyncs(settleTimeout, 1))
	defer cancel()
	if _, err := r.fencer.core.WaitReady(ctx, key); err != nil {
		return err
	}
	_, err := r.fencer.replica.RunOnShard(ctx, key, func(shard *register.Shard, now register.Now, token uint64) {
		shard.Settle(now, token, key, e, core.TimeLeft(ctx))
	})
	if err == nil {
		r.recordProgress()
	}
	return err
}

// InstallRequest asks a member to add an entry to its table of fences.
type InstallRequest struct {
	//lint:ignore U1000 read by the codec
	_struct bool `codec:",toarray"`

	Entry []byte
}

// InstallReply holds the member's epoch and its entry for the fence.
type InstallReply struct {
	//lint:ignore U1000 read by the codec
	_struct bool `codec:",toarray"`

	Epoch uint64
	Known []byte
	// Bound is the highest register.Shard.Bound of the member.
	Bound uint64
}

func (f *Fencer) onInstallFence(ctx context.Context, req *InstallRequest) (*InstallReply, error) {
	e, err := register.DecodeFenceEntry(req.Entry)
	if err != nil {
		return nil, err
	}
	st := f.core.State()
	if st == nil || !st.Member {
		return nil, &mesh.RemoteError{Code: core.CodeNotReady, Message: "owns no keys"}
	}
	epoch := st.Placement.Configuration().Epoch
	epochChanged := false
	var bound uint64
	f.addEntries([]register.FenceEntry{e})
	known := register.FenceEntry{Key: e.Key}
	for _, d := range f.replica.Drivers() {
		d.ApplyAndWait(func(shard *register.Shard, now register.Now) {
			shard.Fence(now, []register.FenceEntry{e})
			of := shard.FenceOf(e.Key)
			known.Merge(&of)
			bound = max(bound, shard.Bound())
			epochChanged = epochChanged || shard.Epoch() != epoch
		})
	}
	if barrier.Holds(barrier.FenceVotes) {
		if err := f.replica.AwaitVotes(ctx, epoch, ""); err != nil { // they may carry an older token
			return nil, err
		}
	}
	if barrier.Holds(barrier.FenceFlush) {
		if err := f.core.Flush(ctx); err != nil { // make the shards' earlier accepts durable
			return nil, &mesh.RemoteError{Code: core.CodeStore, Message: err.Error()}
		}
	}
	if barrier.Holds(barrier.FenceDurable) {
		if err := f.core.Store.SaveFences([]register.FenceEntry{e}); err != nil {
			return nil, &mesh.RemoteError{Code: core.CodeStore, Message: err.Error()}
		}
	}
	if _, err := f.core.RequireOwner(epoch); (err != nil || epochChanged) && barrier.Holds(barrier.EpochAfterRead) {
		return nil, &mesh.RemoteError{Code: core.CodeStaleEpoch, Message: fmt.Sprintf("epoch %d has passed", epoch)}
	}
	if !f.hadCapacityFor(e.Key) {
		return nil, &mesh.RemoteError{Code: core.CodeRefused, Message: fmt.Sprintf("this member keeps fences for %d locks, which is the limit", register.MaxFences)}
	}
	// If a drop advanced in the meantime, the store may have ignored the entry. The caller must see that.
	known.Merge(&register.FenceEntry{Key: e.Key, Drop: f.LatestDrop()})
	return &InstallReply{Epoch: epoch, Known: register.AppendFenceEntry(nil, &known), Bound: bound}, nil
}
