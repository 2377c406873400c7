package list

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/listing"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/mesh"
)

// TestListAsksWitnessOnce lists in a ring of three in which one member hangs, and no other member answers a
// request for changes.
func TestListAsksWitnessOnce(t *testing.T) {
	t.Parallel()
	nodes := ringtest.Open(t, ringtest.Options{Members: 3}, func(base *ringtest.Node) *node {
		n := &node{Node: base, list: New(base.Core, base.Replica)}
		core.HandleCall(n.Core, core.CallScan, func(ctx context.Context, req *listing.ScanRequest) (*listing.ScanReply, error) {
			if n.Core.Name == "m1" {
				<-ctx.Done()
			}
			return n.list.OnScan(ctx, req)
		})
		return n
	})
	keys := ringtest.Keys("k/", 10)
	nodes[0].Fill(t, keys)
	ringtest.AwaitInSync(t, []*core.Core{nodes[0].Core, nodes[2].Core}, keys)
	ringtest.Eventually(t, func() bool { // a busy machine may make the local member late
		res, err := nodes[0].list.Query(ringtest.Within(t, time.Second), listing.Query{Prefix: "k/", Values: true})
		return err == nil && slices.Equal(keys, res.Names())
	}, "the listing completes")
}

// A member that keeps restarting answers the first request of each attempt, and not the second.
func TestListLeavesOutMemberThatDroppedOut(t *testing.T) {
	ringtest.Virtual(t, func(t *testing.T) {
		nodes := ringtest.Open(t, ringtest.Options{Members: 5}, func(base *ringtest.Node) *node {
			n := &node{Node: base, list: New(base.Core, base.Replica)}
			core.HandleCall(n.Core, core.CallScan, n.list.OnScan)
			core.HandleCall(n.Core, core.CallChanges, func(ctx context.Context, req *listing.ChangesRequest) (*listing.ChangesReply, error) {
				if n.Core.Name == "m1" {
					<-ctx.Done()
					return nil, ctx.Err()
				}
				return n.list.OnChanges(ctx, req)
			})
			return n
		})
		keys := ringtest.Keys("k/", 10)
		nodes[0].Fill(t, keys)
		res, err := nodes[0].list.Query(ringtest.Within(t, 2*core.MemberTimeout), listing.Query{Prefix: "k/", Values: true})
		require.NoError(t, err)
		require.Equal(t, keys, res.Names())
	})
}

func TestListPrefersMemberThatDroppedOutToSlowOne(t *testing.T) {
	ringtest.Virtual(t, func(t *testing.T) {
		var failed atomic.Bool
		nodes := ringtest.Open(t, ringtest.Options{Members: 3}, func(base *ringtest.Node) *node {
			n := &node{Node: base, list: New(base.Core, base.Replica)}
			core.HandleCall(n.Core, core.CallChanges, n.list.OnChanges)
			core.HandleCall(n.Core, core.CallScan, func(ctx context.Context, req *listing.ScanRequest) (*listing.ScanReply, error) {
				switch {
				case n.Core.Name == "m1" && failed.CompareAndSwap(false, true):
					return nil, errors.New("this member fails once")
				case n.Core.Name == "m2":
					<-ctx.Done()
				}
				return n.list.OnScan(ctx, req)
			})
			return n
		})
		lister, slow := nodes[0].Core, nodes[2].Core.ID.Node()
		ringtest.Eventually(t, func() bool { return !lister.Peers.Avoided(slow) }, "the members are connected")
		nodes[0].Put(t, "k", "v")
		lister.Peers.SetSlow([]ring.Node{slow})
		res, err := nodes[0].list.Query(ringtest.Within(t, core.MemberTimeout), listing.Query{})
		require.NoError(t, err)
		require.Equal(t, []string{"k"}, res.Names())
		require.True(t, failed.Load())
	})
}

// TestListEndsBetweenTries checks that the error counts the members that answered even if the context ends
// between two attempts.
func TestListEndsBetweenTries(t *testing.T) {
	t.Parallel()
	ringtest.Virtual(t, func(t *testing.T) {
		n := openRing(t, 3)[0]
		ctx := ringtest.Within(t, time.Second)
		open := n.list.OpenRing(ctx, "k/")
		r, err := open(0)
		require.NoError(t, err)
		r.(listingRing).Answered = 1
		<-ctx.Done()
		_, err = open(1)
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.ErrorContains(t, err, "(1 of 3)")
	})
}

// overtakenRing is a ring in which a write is in flight during each scan. The member that sends the data already has
// it, so the pages lack the data of the agreed cell. The write is chosen before the listing can read that data.
type overtakenRing struct {
	listing.Ring
	t *testing.T
	n *node
}

func (r overtakenRing) Pages(members []ring.Node, enough listing.Enough, q *listing.ScanRequest) (map[ring.Node]*listing.ScanReply, error) {
	replies, err := r.Ring.Pages(members, enough, q)
	require.NoError(r.t, err)
	cell, _, err := r.n.Core.Store.Load("k")
	replies[r.Self()].Cells = []listing.Cell{listing.Encode("k", &cell, false)}
	return replies, err
}

func (r overtakenRing) Read(key string) (register.Value, error) {
	r.n.Put(r.t, key, "new")
	return r.Ring.Read(key)
}

func TestListGoesOnAfterMissingValueChanges(t *testing.T) {
	ringtest.Virtual(t, func(t *testing.T) {
		n := openRing(t, 1)[0]
		n.Put(t, "k", "old")
		open := func(missed int) (listing.Ring, error) {
			r, err := n.list.OpenRing(ringtest.Within(t, ringtest.Timeout), "")(missed)
			return overtakenRing{r, t, n}, err
		}
		q := listing.Query{Values: true, Entry: core.ToEntry}
		res, err := listing.List(open, n.Replica.Coordinator(), q)
		require.NoError(t, err)
		require.Equal(t, "new", string(res.Items[0].Entry.Value))
	})
}

// A long listing needs many answers from each of its members. If one lost connection made it start over, it would never
// end at a node whose connections are reset every few seconds.
func TestListAsksAgainAfterLostConnection(t *testing.T) {
	for name, tc := range map[string]struct {
		losses, calls int
		needsAll      bool
		want          error
	}{
		"the member is needed":  {losses: 2, calls: 3, needsAll: true},
		"the member stays away": {losses: 100, calls: 4, needsAll: true, want: listing.ErrTooFewMembers},
		"the others are enough": {losses: 1, calls: 1},
	} {
		t.Run(name, func(t *testing.T) {
			ringtest.Virtual(t, func(t *testing.T) {
				nodes, ctx := openRing(t, 3), ringtest.Within(t, ringtest.Timeout)
				r, err := nodes[0].list.OpenRing(ctx, "")(0)
				require.NoError(t, err)
				poll := r.(listingRing).Poll
				enough := poll.Covering()
				if tc.needsAll {
					enough = listing.AllOf(poll.Members)
				}
				calls := 0
				_, err = core.Gather(ctx, poll, poll.Members, enough, func(_ context.Context, m ring.Node) (bool, error) {
					if m != nodes[1].Core.ID.Node() {
						return true, nil
					}
					if calls++; calls <= tc.losses {
						return false, mesh.ErrConnLost
					}
					return true, nil
				})
				require.ErrorIs(t, err, tc.want)
				require.Equal(t, tc.calls, calls)
			})
		})
	}
}
