package chord

import (
	"context"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/fencing"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/repair"
	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// TestNobodyIsToldWhilePaused checks that a member that is paused for a snapshot neither reports on its
// shards nor acknowledges updates to them until they resume. A paused shard may be holding back a write
// that the caller would otherwise miss.
func TestNobodyIsToldWhilePaused(t *testing.T) { ringtest.Virtual(t, testNobodyIsToldWhilePaused) }

func testNobodyIsToldWhilePaused(t *testing.T) {
	n := openRing(t, 1)[0]
	put(t, n, "k", "v")
	st := n.core.State()
	bound := uint64(0)
	for _, d := range n.replica.Drivers() {
		d.Apply(func(shard *register.Shard, _ register.Now) { bound = max(bound, shard.Bound()) })
	}
	require.NotZero(t, bound)
	fence := register.FenceEntry{Key: "lock", Try: register.Attempt{Token: 7, Number: 1}}
	fenced := func() {
		for _, d := range n.replica.Drivers() {
			d.Apply(func(shard *register.Shard, _ register.Now) { require.Equal(t, fence.Try, shard.FenceOf("lock").Try) })
		}
	}
	var page repair.PageReply
	for _, tc := range []struct {
		name string
		ask  func(ctx context.Context) error
		then func()
	}{
		{"read the promise bound", func(ctx context.Context) (err error) {
			return n.core.Mesh.Call(ctx, n.ID().Node(), core.CallPage, &repair.PageRequest{Epoch: 1, For: n.ID().Bytes(), Keys: []string{core.RingKey}}, &page)
		}, func() { require.GreaterOrEqual(t, page.Bound, bound) }},
		{"install a fence", func(ctx context.Context) error {
			return n.core.Mesh.Call(ctx, n.ID().Node(), core.CallInstallFence, &fencing.InstallRequest{Entry: register.AppendFenceEntry(nil, &fence)}, nil)
		}, fenced},
		{"learn a fence table", func(context.Context) error { return n.fencing.Learn([]register.FenceEntry{fence}) }, fenced},
		{"enter the next configuration", func(ctx context.Context) error {
			return n.membership.Enter(ctx, []*ring.Configuration{st.Placement.Configuration().Restore("")})
		}, func() {
			n.replica.Drivers()[0].ApplyAndWait(func(shard *register.Shard, _ register.Now) { require.EqualValues(t, 2, shard.Epoch()) })
		}},
	} {
		over := make(chan struct{})
		for _, d := range n.replica.Drivers() {
			d.Pause(over)
		}
		ended := make(chan error, 1)
		go func() { ended <- tc.ask(within(t, 10*time.Second)) }()
		select {
		case err := <-ended:
			t.Errorf("%s: returned while the member was paused (%v)", tc.name, err)
			ended <- err
		case <-time.After(50 * time.Millisecond):
		}
		close(over)
		for _, d := range n.replica.Drivers() {
			d.Resume()
		}
		require.NoError(t, <-ended, tc.name)
		tc.then()
	}
}

// TestExpiredOperationIsNotStarted checks that an operation that waits for a paused shard is not started
// after its context has ended.
func TestExpiredOperationIsNotStarted(t *testing.T) {
	ringtest.Virtual(t, testExpiredOperationIsNotStarted)
}

func testExpiredOperationIsNotStarted(t *testing.T) {
	n := openRing(t, 1)[0]
	d, over := n.replica.Driver("k"), make(chan struct{})
	d.Pause(over)
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
	defer cancel()
	_, err := n.replica.RunOnShard(ctx, "k", func(*register.Shard, register.Now, uint64) { t.Error("the operation was started") })
	require.ErrorIs(t, err, context.DeadlineExceeded)
	close(over)
	d.Resume()
	put(t, n, "k", "v")
}

// TestUnencodableChangeFailsOnlyItsCaller checks that an invalid change that bypasses the validation in
// package backend never reaches the store, and that the member keeps running.
func TestUnencodableChangeFailsOnlyItsCaller(t *testing.T) {
	ringtest.Virtual(t, testUnencodableChangeFailsOnlyItsCaller)
}

func testUnencodableChangeFailsOnlyItsCaller(t *testing.T) {
	require.Equal(t, uint64(register.MaxTime), uint64(backend.MaxToken))
	n := openRing(t, 1)[0]
	put(t, n, "k", "v")
	_, err := n.replica.Write(within(t, testTimeout), "k", register.Change{Kind: register.Put, Fences: []register.Fence{{Key: "lock", Token: backend.MaxToken + 1}}})
	require.Equal(t, backend.Invalid, backend.CodeOf(err), "%v", err)
	require.Equal(t, "v", get(t, n, "k"))
	require.NoError(t, n.Err())
}

// TestPopWithoutItsProposer checks that Pop returns the value even if the reply of the owner that deleted
// the key is lost.
func TestPopWithoutItsProposer(t *testing.T) { ringtest.Virtual(t, testPopWithoutItsProposer) }

func testPopWithoutItsProposer(t *testing.T) {
	first := openRing(t, 3)[0]
	other := openNode(t, Config{ // a client, because an owner proposes by itself
		Name: "client", Role: RoleClient, Seeds: []string{first.GossipAddr()},
		dropMessage: func(m register.Message) bool { return m.Kind == register.MsgResult && m.Key == "k" },
	})
	waitReady(t, other)
	put(t, first, "k", "v")
	e, err := other.Pop(within(t, testTimeout), "k")
	require.NoError(t, err)
	require.Equal(t, "v", string(e.Value))
	require.Empty(t, get(t, first, "k"))
}

// TestEveryMemberOffers checks that each member proposes for its own callers.
func TestEveryMemberOffers(t *testing.T) { ringtest.Virtual(t, testEveryMemberOffers) }

func testEveryMemberOffers(t *testing.T) {
	var offered sync.Map // the set of nodes that have sent an offer
	nodes := openMembers(t, 3, 3, func(_ int, cfg *Config) {
		cfg.dropMessage = func(m register.Message) bool {
			if m.Kind == register.MsgOffer {
				offered.Store(m.Ballot.Node, true)
			}
			return false
		}
	})
	for _, n := range nodes {
		waitReady(t, n)
	}
	for _, n := range nodes {
		// The keys have another primary. A put may prepare instead, for example while a peer seems unreachable.
		keys := slices.DeleteFunc(numberedKeys(n.ID().String(), 100), func(key string) bool {
			return n.core.State().Placement.Owners(key)[0].ID == n.ID()
		})
		for _, key := range keys {
			put(t, n, key, "v")
			if _, ok := offered.Load(n.ID().Node()); ok {
				break
			}
		}
		_, ok := offered.Load(n.ID().Node())
		require.True(t, ok, "no offer in %d puts", len(keys))
	}
}
