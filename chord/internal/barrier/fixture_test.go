package barrier_test

import (
	"context"
	"sync/atomic"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/feed"
	"github.com/chord-plugin/chord-plugin/chord/internal/fencing"
	"github.com/chord-plugin/chord-plugin/chord/internal/gc"
	"github.com/chord-plugin/chord-plugin/chord/internal/health"
	"github.com/chord-plugin/chord-plugin/chord/internal/kv"
	"github.com/chord-plugin/chord-plugin/chord/internal/list"
	"github.com/chord-plugin/chord-plugin/chord/internal/membership"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/transfer"
	"github.com/chord-plugin/chord-plugin/chord/internal/repair"
	"github.com/chord-plugin/chord-plugin/chord/internal/replica"
	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
	"github.com/chord-plugin/chord-plugin/chord/internal/snapshot"
	"github.com/chord-plugin/chord-plugin/chord/internal/watch"
	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/mesh"
)

// member is a node with the components that answer other members. None of their loops runs.
type member struct {
	*ringtest.Node
	t          *testing.T
	ctx        context.Context
	disk       *vfs.MemFS
	fencing    *fencing.Fencer
	repair     *repair.Repairer
	kv         *kv.Service
	membership *membership.Reconfigurer

	// onSync, if set, runs before each sync of the write-ahead log.
	onSync atomic.Pointer[func() error]
	// markers receives the messages of type sendMarker.
	markers chan struct{}
	hooks
}

// sendMarker is a type of message that nodes do not use.
const sendMarker mesh.Type = 100

// hooks run at the calls between components, unless they are nil. A test sets them before it starts the work.
type hooks struct {
	// closeVotes replaces the replica's waits for open votes.
	closeVotes                                        func(epoch uint64, prefix string) error
	afterEnter, beforeFetch, beforeAdopt, afterSettle func()
	// hideShards leaves a component no shard to wait for.
	hideShards atomic.Bool
}

func run(hook func()) {
	if hook != nil {
		hook()
	}
}

type hookedReplica struct {
	*replica.Replica
	*hooks
}

func (r hookedReplica) AwaitVotes(_ context.Context, epoch uint64, prefix string) error {
	if r.closeVotes == nil {
		return nil
	}
	return r.closeVotes(epoch, prefix)
}

func (r hookedReplica) SuspendVotes(ctx context.Context, epoch uint64) (resume func(), err error) {
	return func() {}, r.AwaitVotes(ctx, epoch, "")
}

func (r hookedReplica) VotesQuiet(ctx context.Context, epoch uint64, prefix string) bool {
	return r.Replica.VotesQuiet(context.WithoutCancel(ctx), epoch, prefix)
}

func (r hookedReplica) ReconfigureVotes(conf *ring.Configuration) {
	r.Replica.ReconfigureVotes(conf)
	run(r.afterEnter)
}

func (r hookedReplica) Drivers() []*replica.Driver {
	if r.hideShards.Load() {
		return nil
	}
	return r.Replica.Drivers()
}

type hookedRepairer struct {
	*repair.Repairer
	*hooks
}

func (r hookedRepairer) FetchCells(ctx context.Context, epoch uint64, from ring.Node, keys []string, large bool) (*repair.CellsReply, error) {
	run(r.beforeFetch)
	return r.Repairer.FetchCells(ctx, epoch, from, keys, large)
}

func (r hookedRepairer) AdoptCells(ctx context.Context, st *core.RingState, cells []transfer.Offer) ([]register.Outcome, error) {
	run(r.beforeAdopt)
	return r.Repairer.AdoptCells(ctx, st, cells)
}

type hookedFencer struct {
	*fencing.Fencer
	*hooks
}

func (f hookedFencer) SettleDead(ctx context.Context) error {
	defer run(f.afterSettle)
	return f.Fencer.SettleDead(ctx)
}

// openMember starts a ring of one.
func openMember(t *testing.T) *member { return openRing(t, 1)[0] }

// openPair starts a ring of two.
func openPair(t *testing.T) (a, b *member) {
	members := openRing(t, 2)
	return members[0], members[1]
}

func openRing(t *testing.T, members int) []*member {
	return openNodes(t, ringtest.Options{Members: members}, (*member).replaceDisk)
}

// openNodes starts a ring. It calls setDisk for each member before its components exist.
func openNodes(t *testing.T, opts ringtest.Options, setDisk func(*member)) []*member {
	return ringtest.Open(t, opts, func(n *ringtest.Node) *member {
		m := &member{Node: n, t: t, ctx: ringtest.Within(t, ringtest.Timeout), markers: make(chan struct{}, 1)}
		if n.Core.Store != nil {
			setDisk(m)
		}
		c, r := n.Core, hookedReplica{n.Replica, &m.hooks}
		lister := list.New(c, r)
		m.fencing = fencing.New(c, r, lister)
		m.repair = repair.New(c, r, m.fencing, 4<<20)
		m.kv = kv.New(c, r, lister, m.fencing, nil, kv.Options{})
		m.membership = membership.New(c, r, hookedFencer{m.fencing, &m.hooks}, hookedRepairer{m.repair, &m.hooks}, watch.New(c, r, lister, nil), membership.Options{SyncRate: 4 << 20})
		snapshotter := snapshot.New(c, r, lister, nil, nil, nil)
		t.Cleanup(snapshotter.Close)
		for _, component := range []interface{ RegisterHandlers() }{
			lister, m.fencing, m.repair, m.kv, m.membership, snapshotter, feed.New(c, r, lister), health.New(c, r, m.repair, m.membership, nil, m.fencing, health.Options{}),
			gc.New(c, r, m.repair, gc.Options{}),
		} {
			component.RegisterHandlers()
		}
		c.Mesh.HandleSend(sendMarker, func(ring.Node, []byte) { m.markers <- struct{}{} })
		return m
	})
}

func (m *member) conf() *ring.Configuration { return m.Core.State().Placement.Configuration() }

// nextEpoch returns the member's configuration, one epoch later.
func (m *member) nextEpoch() *ring.Configuration {
	next := *m.conf()
	next.Epoch++
	return &next
}

// beginRemoval moves a and b to the joint configuration that removes a. That starts the copy at b.
func beginRemoval(a, b *member) {
	joint, err := a.conf().Begin(ring.Plan{Remove: []ring.ID{a.Core.ID}})
	require.NoError(a.t, err)
	require.NoError(a.t, a.enter(a.ctx, joint))
	require.NoError(b.t, b.enter(b.ctx, joint))
}

func (m *member) enter(ctx context.Context, conf *ring.Configuration) error {
	return m.membership.Enter(ctx, []*ring.Configuration{conf})
}

// progress returns what the member tells the driver of a ring change.
func (m *member) progress() (reply membership.ProgressReply) {
	require.NoError(m.t, m.Core.Mesh.Call(m.ctx, m.Core.ID.Node(), core.CallProgress, []byte{}, &reply))
	return reply
}

// copyKeys has b copy from a, and waits until b reports that it is done.
func copyKeys(a, b *member) {
	beginRemoval(a, b)
	ringtest.Eventually(b.t, func() bool { return b.progress().Synced }, "the copy ends")
}

// waitContext calls onWait when its user is about to block. It lets a test tell whether a handler waits
// without measuring time.
type waitContext struct {
	context.Context
	onWait func()
}

func (c waitContext) Done() <-chan struct{} {
	c.onWait()
	return c.Context.Done()
}

// requireWaits checks that call blocks, and fails if it is canceled at that point.
func (m *member) requireWaits(call func(ctx context.Context) error) {
	m.t.Helper()
	ctx, cancel := context.WithCancel(m.ctx)
	defer cancel()
	err := call(waitContext{ctx, cancel})
	require.Error(m.t, err, "the member did not wait")
	require.Error(m.t, ctx.Err(), "the member failed without waiting: %v", err)
}
