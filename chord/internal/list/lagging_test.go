package list

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/listing"
	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
	"github.com/chord-plugin/chord-plugin/chord/internal/store"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// openLaggingRing returns three members. The first lacks some keys, and the last answers listings late.
func openLaggingRing(t *testing.T, missed int) []*node {
	nodes := ringtest.Open(t, ringtest.Options{Members: 3}, func(base *ringtest.Node) *node {
		n := &node{Node: base, list: New(base.Core, base.Replica)}
		core.HandleCall(n.Core, core.CallChanges, n.list.OnChanges)
		core.HandleCall(n.Core, core.CallScan, func(ctx context.Context, req *listing.ScanRequest) (*listing.ScanReply, error) {
			if n.Core.Name == "m2" && core.Sleep(ctx, 200*time.Millisecond) != nil {
				return nil, ctx.Err()
			}
			return n.list.OnScan(ctx, req)
		})
		return n
	})
	cores := []*core.Core{nodes[0].Core, nodes[1].Core, nodes[2].Core}
	ringtest.Eventually(t, func() bool { return !cores[0].Peers.Avoided(cores[2].ID.Node()) }, "the members are connected")
	nodes[0].Put(t, "k", "v")
	ringtest.AwaitInSync(t, cores, []string{"k"})
	ringtest.CloneCell(t, cores[1:], "k", missed)
	return nodes
}

// settleCounter counts the keys that a listing settles.
type settleCounter struct {
	listingRing
	settled *atomic.Int64
}

func (c settleCounter) Settle(key string) error {
	c.settled.Add(1)
	return c.listingRing.Settle(key)
}

// countSettled lists a ring from openLaggingRing, and returns how many keys that had to settle.
func countSettled(t *testing.T, n *node, missed int) int {
	var settled atomic.Int64
	open := n.list.OpenRing(ringtest.Within(t, ringtest.Timeout), "")
	res, err := listing.List(func(tries int) (listing.Ring, error) {
		r, err := open(tries)
		require.NoError(t, err)
		return settleCounter{r.(listingRing), &settled}, nil
	}, n.Replica.Coordinator(), listing.Query{})
	require.NoError(t, err)
	require.Len(t, res.Items, missed+1)
	return int(settled.Load())
}

func TestListOutvotesMemberFarBehind(t *testing.T) {
	ringtest.Virtual(t, func(t *testing.T) {
		const missed = 1100
		nodes := openLaggingRing(t, missed)
		require.Zero(t, countSettled(t, nodes[0], missed))
		require.Zero(t, countSettled(t, nodes[1], missed))

		require.NoError(t, nodes[2].Close())
		require.Equal(t, missed, countSettled(t, nodes[0], missed), "no other member is left")
	})
}

// Settling never gives a full member the keys that it lacks, so even a slow member is the better choice.
func TestListPrefersSlowMemberToFullOne(t *testing.T) {
	ringtest.Virtual(t, func(t *testing.T) {
		const missed = 10
		nodes := openLaggingRing(t, missed)
		full := nodes[0].Core
		full.Memory = false
		full.MeasureDisk = func() store.Space { return store.Space{Total: 1 << 30} }
		full.UpdateDiskSpace()
		full.Peers.SetSlow([]ring.Node{nodes[2].Core.ID.Node()})
		require.Zero(t, countSettled(t, nodes[0], missed))
	})
}
