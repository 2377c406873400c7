package feed

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/list"
	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
)

func TestMain(m *testing.M) { ringtest.Main(m) }

// node is a node that has only the components that these tests need.
type node struct {
	*ringtest.Node
	feed *Feed
	// requests counts the requests of the protocol that the member has received.
	requests atomic.Int64
}

// countingReplica counts requests by their wait for votes.
type countingReplica struct {
	Replica
	requests *atomic.Int64
}

func (r countingReplica) AwaitVotes(ctx context.Context, epoch uint64, prefix string) error {
	r.requests.Add(1)
	return r.Replica.AwaitVotes(ctx, epoch, prefix)
}

func openRing(t testing.TB, members int) []*node {
	t.Helper()
	return openNodes(t, ringtest.Options{Members: members})
}

func openNodes(t testing.TB, opts ringtest.Options) []*node {
	t.Helper()
	return ringtest.Open(t, opts, func(base *ringtest.Node) *node {
		n := &node{Node: base}
		lister := list.New(n.Core, n.Replica)
		lister.RegisterHandlers()
		n.feed = New(n.Core, countingReplica{n.Replica, &n.requests}, lister)
		n.feed.RegisterHandlers()
		n.feed.Start()
		return n
	})
}

func cores(nodes []*node) (all []*core.Core) {
	for _, n := range nodes {
		all = append(all, n.Core)
	}
	return all
}

// awaitWaiters waits until count waiters are registered, and none of them lags at a member that is up.
func (n *node) awaitWaiters(t testing.TB, count, up int) {
	t.Helper()
	ringtest.Eventually(t, func() bool {
		n.feed.tails.mu.Lock()
		defer n.feed.tails.mu.Unlock()
		waiting, current := 0, 0
		for range n.feed.tails.waiters.all {
			waiting++
		}
		for _, tl := range n.feed.tails.waiters.tails {
			if tl.up && len(tl.lagging) == 0 {
				current++
			}
		}
		return waiting == count && current == up
	}, "%d calls wait, at %d members", count, up)
}

// follower calls Changes with the cursor of its last result.
type follower struct {
	node   *node
	prefix string
	cursor backend.Cursor
}

func follow(t testing.TB, n *node, prefix string) *follower {
	t.Helper()
	f := &follower{node: n, prefix: prefix}
	require.Empty(t, f.drain(t))
	return f
}

func (f *follower) next(ctx context.Context, wait time.Duration) (*backend.ChangesResult, error) {
	res, err := f.node.feed.Changes(ctx, backend.ChangesQuery{Prefix: f.prefix, Cursor: f.cursor, Wait: wait})
	if err == nil {
		f.cursor = res.Cursor
	}
	return res, err
}

// drain returns the keys of all calls up to a complete one.
func (f *follower) drain(t testing.TB) (keys []string) {
	t.Helper()
	for more := true; more; {
		res, err := f.next(ringtest.Within(t, ringtest.Timeout), 0)
		require.NoError(t, err)
		keys, more = append(keys, res.Keys...), res.More
	}
	return keys
}

// await starts a waiting call, and returns a function that waits for its keys.
func (f *follower) await(t testing.TB) (keys func() []string) {
	var res *backend.ChangesResult
	ctx, done := ringtest.Within(t, ringtest.Timeout), make(chan error, 1)
	go func() {
		var err error
		res, err = f.next(ctx, backend.MaxChangesWait)
		done <- err
	}()
	return func() []string {
		t.Helper()
		require.NoError(t, <-done)
		return res.Keys
	}
}
