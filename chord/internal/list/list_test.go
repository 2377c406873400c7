package list

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
	"github.com/chord-plugin/chord-plugin/internal/protocol/listing"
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
		res, err := nodes[0].list.Query(ringtest.Within(t, time.Second), listing.Query{ListQuery: backend.ListQuery{Prefix: "k/", Values: true}})
		return err == nil && slices.Equal(keys, res.Names())
	}, "the listing completes")
}

// TestListEndsBetweenTries checks that the error counts the members that answered even if the context ends
// between two attempts.
func TestListEndsBetweenTries(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithCancel(ringtest.Within(t, ringtest.Timeout))
	open := openRing(t, 3)[0].list.OpenRing(ctx, "k/")
	r, err := open(0)
	require.NoError(t, err)
	r.(listingRing).Answered = 1
	cancel()
	_, err = open(1)
	require.ErrorIs(t, err, context.Canceled)
	require.ErrorContains(t, err, "(1 of 3)")
}
