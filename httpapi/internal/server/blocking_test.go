package server

import (
	"context"
	"fmt"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/memory"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/apitest"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/wire"
)

// ringLike is a memory backend that the server treats like a ring. It counts its listings.
type ringLike struct {
	*memory.Store
	lists atomic.Int64
	// collected hides deletions, as if their tombstones had been collected. While down is set, the feed and
	// listings get no quorum.
	collected, down atomic.Bool
}

func (*ringLike) Ordered() bool { return false }

func (r *ringLike) List(ctx context.Context, q backend.ListQuery) (*backend.ListResult, error) {
	r.lists.Add(1)
	if r.down.Load() {
		return nil, backend.ErrNoQuorum
	}
	return r.Store.List(ctx, q)
}

func (r *ringLike) Changes(ctx context.Context, q backend.ChangesQuery) (*backend.ChangesResult, error) {
	if r.down.Load() {
		<-ctx.Done()
	}
	return r.Store.Changes(ctx, q)
}

func (r *ringLike) GetWithIndex(ctx context.Context, key string, opts backend.GetOptions) (*backend.Entry, uint64, error) {
	e, err := r.Get(ctx, key, opts)
	if err != nil || e == nil && r.collected.Load() {
		return nil, 1, err
	}
	index, err := r.Watch(ctx, backend.WatchQuery{Key: key})
	return e, index, err
}

// A bubbleAgent is a handler without a network, for tests with a fake clock.
type bubbleAgent struct {
	*Handler
	t    *testing.T
	ring *ringLike
}

func withBubbleAgent(t *testing.T, test func(t *testing.T, a bubbleAgent)) {
	synctest.Test(t, func(t *testing.T) {
		ring := &ringLike{Store: memory.New(backend.DefaultLimits())}
		t.Cleanup(func() { require.NoError(t, ring.Close()) })
		test(t, newBubbleAgent(t, ring))
	})
}

func newBubbleAgent(t *testing.T, ring *ringLike) bubbleAgent {
	h := New(Config{Backend: ring, Admin: apitest.NewAdmin(), NodeName: "a"})
	t.Cleanup(func() { require.NoError(t, h.Close()) })
	return bubbleAgent{h, t, ring}
}

func (a bubbleAgent) send(method, target, body string) apitest.Response {
	ctx, cancel := context.WithCancel(a.t.Context())
	defer cancel()
	got := httptest.NewRecorder()
	a.ServeHTTP(got, httptest.NewRequestWithContext(ctx, method, target, strings.NewReader(body)))
	return apitest.Response{Status: got.Code, Header: got.Header(), Body: got.Body.String()}
}

func (a bubbleAgent) put(key, value string) {
	require.Equal(a.t, 200, a.send("PUT", "/v1/kv/"+key, value).Status)
}

func (a bubbleAgent) index(target string) uint64 { return indexIn(a.t, a.send("GET", target, "")) }

// block starts n queries, and returns when they can make no more progress.
func (a bubbleAgent) block(n int, target string, index uint64) chan apitest.Response {
	answers := make(chan apitest.Response, n)
	for range n {
		go func() { answers <- a.send("GET", fmt.Sprintf("%s&index=%d", target, index), "") }()
	}
	synctest.Wait()
	return answers
}

// A client that moves between agents for a long time keeps its index while nothing changes.
func TestIndexOutlastsIdleWaits(t *testing.T) {
	withBubbleAgent(t, func(t *testing.T, a bubbleAgent) {
		agents := []bubbleAgent{a, newBubbleAgent(t, a.ring)}
		a.put("p/dir/k", "v")
		for _, target := range []string{"/v1/kv/p/dir/k?x", "/v1/kv/none?x", "/v1/kv/p/?recurse", "/v1/kv/p/?keys", "/v1/kv/p/?keys&separator=/", "/v1/kv/none/?keys"} {
			index := a.index(target)
			for i := range 6 {
				began := time.Now()
				require.Equal(t, index, indexIn(t, <-agents[i%2].block(1, target, index)), target)
				require.GreaterOrEqual(t, time.Since(began), defaultWait, target)
			}
		}
	})
}

func TestIndexOfACollectedTombstone(t *testing.T) {
	withBubbleAgent(t, func(t *testing.T, a bubbleAgent) {
		const target = "/v1/kv/k?x"
		a.put("k", "v")
		existed := a.index(target)
		a.send("DELETE", "/v1/kv/k", "")
		a.ring.collected.Store(true)
		require.Greater(t, a.index(target), existed, "the agent that has read the key")

		other := newBubbleAgent(t, a.ring)
		answer := other.block(1, target, existed)
		require.Len(t, answer, 1, "the deletion was missed")
		deleted := indexIn(t, <-answer)
		require.Greater(t, deleted, existed)
		answer = a.block(1, target, deleted)
		require.Empty(t, answer, "the deletion was reported twice")
		a.put("k", "v")
		require.Greater(t, indexIn(t, <-answer), deleted)
	})
}

// Queries with a large response share one listing and one slot, even if they have to wait for the slot.
func TestLargeResponseIsShared(t *testing.T) {
	withBubbleAgent(t, func(t *testing.T, a bubbleAgent) {
		const target, queries = "/v1/kv/p/?keys", 50
		a.maxBytes = 1 << 20
		for i := range 200 {
			a.put(fmt.Sprintf("p/%0400d", i), "v")
		}
		first := a.send("GET", target, "")
		require.Greater(t, len(first.Body), a.maxBytes/smallListing)
		answers := a.block(queries, target, indexIn(t, first))
		for range maxListings {
			a.listings <- struct{}{}
		}
		a.ring.lists.Store(0)
		a.put(fmt.Sprintf("p/%0400d", 0), "w")
		synctest.Wait()
		require.Empty(t, answers, "a response was sent without a slot")
		a.releaseListingSlot()
		for range queries {
			got := <-answers
			require.Equal(t, first.Body, got.Body)
			require.Greater(t, indexIn(t, got), indexIn(t, first))
		}
		synctest.Wait()
		require.EqualValues(t, 2, a.ring.lists.Load(), "one attempt without a slot, and one listing")
		require.Len(t, a.listings, maxListings-1)
	})
}

// A plain read of folded names waits for their follower while it holds a data slot, which may be the last one.
func TestFollowerNeedsNoDataSlot(t *testing.T) {
	withBubbleAgent(t, func(t *testing.T, a bubbleAgent) {
		const target = "/v1/kv/p/?keys&separator=/"
		a.data = make(chan struct{}, 1)
		a.put("p/dir/k", "v")
		answer := a.block(1, target, a.index(target))
		a.put("p/dir/k", "w")
		changed := indexIn(t, <-answer)
		require.Equal(t, changed, a.index(target))
	})
}

func TestFollowedListingGrowsTooLarge(t *testing.T) {
	withBubbleAgent(t, func(t *testing.T, a bubbleAgent) {
		const target = "/v1/kv/p/?recurse"
		a.maxItems = 1
		a.put("p/a", "v")
		answer := a.block(1, target, a.index(target))
		a.put("p/b", "v")
		require.Equal(t, 413, (<-answer).Status)
	})
}

func TestBlockingQueryWithoutAQuorum(t *testing.T) {
	withBubbleAgent(t, func(t *testing.T, a bubbleAgent) {
		const target = "/v1/kv/p/?keys&wait=1s"
		index := a.index(target)
		a.ring.down.Store(true)
		got := <-a.block(1, target, index)
		require.Equal(t, 503, got.Status, got.Body)
		require.Equal(t, a.send("GET", target, "").Header.Get("X-Chord-Error-Code"), got.Header.Get("X-Chord-Error-Code"))
	})
}

// Queries share a follower only if their tokens may read the same keys.
func TestBlockingQueriesOfTokens(t *testing.T) {
	n, root, _ := serveWithACLs(t, nil)
	n.handler.ordered = false
	const target = "/v1/kv/p/?recurse"
	put := func(key string) {
		require.Equal(t, 200, n.Send("PUT", "/v1/kv/"+key, "v", wire.HeaderToken, root).Status)
	}
	block := func(token string) <-chan apitest.Response {
		index := indexIn(t, n.Send("GET", target, "", wire.HeaderToken, token))
		return n.sendBlocking(fmt.Sprintf("%s&token=%s&index=%d", target, token, index))
	}
	except := func(key string) string {
		return fmt.Sprintf("key_prefix \"p/\" { policy = \"read\" }\nkey %q { policy = \"deny\" }", key)
	}
	kept, revoked := n.TokenFor(root, "kept", except("p/b")), n.TokenFor(root, "revoked", except("p/b"))
	other := n.TokenFor(root, "other", except("p/a"))
	// The token that starts the follower is the one to be revoked.
	ofRevoked, ofKept, ofOther, ofRoot := block(revoked), block(kept), block(other), block(root)

	put("p/b")
	require.Contains(t, (<-ofOther).Body, `"p/b"`)
	require.Contains(t, (<-ofRoot).Body, `"p/b"`)
	require.Equal(t, 200, n.Send("DELETE", "/v1/acl/token/"+n.accessorOf(revoked), "", wire.HeaderToken, root).Status)
	require.Equal(t, 403, (<-ofRevoked).Status)

	put("p/a")
	got := <-ofKept
	require.Contains(t, got.Body, `"p/a"`, "the hidden key woke the query")
	require.NotContains(t, got.Body, `"p/b"`)
}
