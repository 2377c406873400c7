package server

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/memory"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/acl"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/apitest"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/wire"
)

// awaitListings waits until the given number of listing slots is taken. A client may have its response
// before the slot is released.
func (n *node) awaitListings(taken int) {
	n.t.Helper()
	require.Eventually(n.t, func() bool { return len(n.handler.listings) == taken }, 10*time.Second, time.Millisecond, "a listing still holds its slot")
}

// A listing with too many items is rejected entirely, but can be paged through.
func TestLongListings(t *testing.T) {
	n := serve(t, nil)
	n.handler.maxItems = 3
	c := n.client()
	for _, key := range []string{"a", "b", "c"} {
		_, err := c.Put(t.Context(), key, nil, backend.PutOptions{})
		require.NoError(t, err)
	}
	require.Equal(t, `["a","b","c"]`, n.Send("GET", "/v1/kv/?keys", "").Body, "at the limit")
	_, err := c.Put(t.Context(), "d", nil, backend.PutOptions{})
	require.NoError(t, err)
	for _, target := range []string{"/v1/kv/?keys", "/v1/kv/?recurse", "/v1/chord/list", "/v1/chord/list?limit=4"} {
		got := n.Send("GET", target, "")
		require.Equal(t, 413, got.Status, target)
		require.Contains(t, got.Body, "the prefix has more than 3 names")
		require.NotContains(t, got.Body, "Value exceeds")
	}
	_, err = c.List(t.Context(), backend.ListQuery{})
	require.ErrorIs(t, err, backend.ErrTooLarge)
	page, err := c.List(t.Context(), backend.ListQuery{Limit: 3})
	require.NoError(t, err)
	require.True(t, page.More)
	page, err = c.List(t.Context(), backend.ListQuery{Limit: 3, After: "c"})
	require.NoError(t, err)
	require.Equal(t, []string{"d"}, page.Names())
}

// A list that is written in chunks is a single JSON array.
func TestManyNames(t *testing.T) {
	n := serve(t, nil)
	const size, piece = 512, listChunkSize / 512
	var want []string
	for i := range 2*piece + 1 {
		want = append(want, fmt.Sprintf("<%0*d]", size-2, i))
		_, err := n.client().Put(t.Context(), want[i], []byte{byte(i)}, backend.PutOptions{})
		require.NoError(t, err)
	}
	for _, count := range []int{len(want), 2 * piece, piece, 1} {
		for len(want) > count {
			last := len(want) - 1
			require.NoError(t, n.client().Delete(t.Context(), want[last], backend.DeleteOptions{}))
			want = want[:last]
		}
		text, err := json.Marshal(want)
		require.NoError(t, err)
		require.Equal(t, string(text), n.Send("GET", "/v1/kv/?keys", "").Body)
		text, err = json.MarshalIndent(want, "", "    ")
		require.NoError(t, err)
		require.Equal(t, string(text)+"\n", n.Send("GET", "/v1/kv/?keys&pretty", "").Body)
		var entries []wire.Entry
		require.NoError(t, json.Unmarshal([]byte(n.Send("GET", "/v1/kv/?recurse", "").Body), &entries))
		require.Len(t, entries, count)
		require.Equal(t, []byte{byte(count - 1)}, entries[count-1].Value)
	}
}

// smallLimits is a backend with small limits on keys and values.
type smallLimits struct{ *apitest.Scripted }

func (smallLimits) Limits() backend.Limits { return backend.Limits{MaxKeySize: 10, MaxValueSize: 100} }

// serveFiftyKeys starts a node with 50 values of the given size under "p/". Listings are limited to 3,200
// bytes and values to 100. It also returns the queries that the backend receives, and the size of its
// largest result.
func serveFiftyKeys(t *testing.T, size int) (n *node, asked *[]backend.ListQuery, largest *int) {
	store := memory.New(smallLimits{}.Limits())
	t.Cleanup(func() { require.NoError(t, store.Close()) })
	for i := range 50 {
		_, err := store.Put(t.Context(), fmt.Sprintf("p/%02d", i), []byte(strings.Repeat("v", size)), backend.PutOptions{})
		require.NoError(t, err)
	}
	asked, largest = new([]backend.ListQuery), new(int)
	s := &apitest.Scripted{OnList: func(ctx context.Context, q backend.ListQuery) (*backend.ListResult, error) {
		*asked = append(*asked, q)
		page, err := store.List(ctx, q)
		if err == nil {
			_, bytes := countFitting(page, 1<<30)
			*largest = max(*largest, bytes)
		}
		return page, err
	}}
	n = serve(t, func(cfg *Config) { cfg.Backend, cfg.RequestTimeout = smallLimits{s}, 50*time.Millisecond })
	n.handler.maxBytes = 3200
	return n, asked, largest
}

// A listing with too many bytes is rejected before that much is read, but can be paged through.
func TestListingOfManyBytes(t *testing.T) {
	n, asked, largest := serveFiftyKeys(t, 90) // 4,700 bytes
	for _, target := range []string{"/v1/kv/p/?recurse", "/v1/kv/p/?recurse&index=1", "/v1/chord/list?prefix=p/&values"} {
		*asked, *largest = nil, 0
		got := n.Send("GET", target, "")
		require.Equal(t, 413, got.Status, target)
		require.Contains(t, got.Body, "more than 3200 bytes of names and values; use a narrower one, page with /v1/chord/list, or use chord-plugin export")
		require.Less(t, *largest, 3200, "%s %v", target, *asked)
		n.awaitListings(0)
	}
	require.Equal(t, 200, n.Send("GET", "/v1/kv/p/?keys", "").Status, "the names alone fit")
	var names []string
	page := &backend.ListResult{More: true}
	for after := ""; page.More; after = names[len(names)-1] {
		var err error
		page, err = n.client().List(t.Context(), backend.ListQuery{Prefix: "p/", After: after, Values: true, Limit: 45})
		require.NoError(t, err)
		_, size := countFitting(page, 1<<30)
		require.LessOrEqual(t, size, 3200)
		names = append(names, page.Names()...)
	}
	require.Len(t, names, 50)
	require.Equal(t, "p/49", names[49])
}

// The server reads a listing once, and rejects it if it is too large.
func TestListingIsReadOnce(t *testing.T) {
	n, asked, _ := serveFiftyKeys(t, 90)
	n.handler.maxBytes = 5000
	require.Equal(t, 50, strings.Count(n.Send("GET", "/v1/kv/p/?recurse", "").Body, `"Key"`))
	require.Equal(t, []backend.ListQuery{{Prefix: "p/", Values: true, Limit: maxListItems, Bytes: 5000}}, *asked)
	n.handler.maxBytes = 3200
	got := n.Send("GET", "/v1/kv/p/?recurse", "")
	require.Equal(t, 413, got.Status)
	require.Contains(t, got.Body, "more than 3200 bytes of names and values")
	require.Len(t, *asked, 2)
	n.awaitListings(0)
}

// A request that limits the size of a listing gets a page instead of a refusal.
func TestListingWithinBytes(t *testing.T) {
	n, _, largest := serveFiftyKeys(t, 96)
	page, err := n.client().List(t.Context(), backend.ListQuery{Prefix: "p/", Values: true, Bytes: 250})
	require.NoError(t, err)
	require.Equal(t, []string{"p/00", "p/01"}, page.Names())
	require.True(t, page.More)
	require.Equal(t, 200, *largest)
	require.Equal(t, 400, n.Send("GET", "/v1/chord/list?bytes=1k", "").Status)
}

// listingTx is a transaction that only lists.
type listingTx struct {
	backend.Tx
	from lister
}

func (tx listingTx) List(ctx context.Context, q backend.ListQuery) (*backend.ListResult, error) {
	return tx.from.List(ctx, q)
}

// A transaction's listing is measured in chunks, and then read again in one piece unless it is too large.
func TestListingInATransactionIsMeasured(t *testing.T) {
	n, asked, largest := serveFiftyKeys(t, 50)
	list := func(q backend.ListQuery) *backend.ListResult {
		*asked, *largest = nil, 0
		page, err := n.handler.listMeasured(t.Context(), listingTx{from: n.handler.unchecked}, q, n.handler.maxBytes, q.Limit == maxListItems)
		require.NoError(t, err)
		return page
	}
	all := backend.ListQuery{Prefix: "p/", Values: true, Limit: maxListItems}
	require.Len(t, list(all).Items, 50)
	require.Greater(t, len(*asked), 2)
	require.Equal(t, all, (*asked)[len(*asked)-1])
	require.Len(t, list(backend.ListQuery{Prefix: "p/0", Values: true, Limit: maxListItems}).Items, 10)
	require.Len(t, *asked, 1, "a listing that is certain to be small is read once")
	page := list(backend.ListQuery{Prefix: "p/", Values: true, Limit: 40})
	require.Len(t, page.Items, 40)
	require.True(t, page.More)

	n.handler.maxBytes = 2000
	require.Equal(t, &backend.ListResult{More: true}, list(all))
	require.Less(t, *largest, 2000)
}

// Only a few large listings run at once. Small ones need no slot.
func TestListingSlots(t *testing.T) {
	n, _, _ := serveFiftyKeys(t, 50)
	for range maxListings {
		n.handler.listings <- struct{}{}
	}
	require.Equal(t, 200, n.Send("GET", "/v1/kv/p/00?recurse", "").Status)
	got := n.Send("GET", "/v1/kv/p/?recurse", "")
	require.Equal(t, 503, got.Status)
	require.Equal(t, "not ready: key \"p/\": 4 large listings are running, and this one timed out waiting for a slot; try again, or use a narrower prefix\n", got.Body)
	<-n.handler.listings
	require.Equal(t, 200, n.Send("GET", "/v1/kv/p/?recurse", "", wire.HeaderTimeout, "10s").Status)
	n.awaitListings(maxListings - 1)
}

// A page has at least one item, however large. Callers without a slot must not each get a copy of it.
func TestListingOfOneLargeValueNeedsASlot(t *testing.T) {
	ring := &countedRing{Instance: ringOfThree(t)[0]}
	large := make([]byte, maxListBytes/tinyListing)
	for key, value := range map[string][]byte{"p/large": large, "p/small": {1}} {
		_, err := ring.Put(t.Context(), key, value, backend.PutOptions{})
		require.NoError(t, err)
	}
	n := serve(t, func(cfg *Config) { cfg.Backend = ring })
	ctx := n.handler.withRights(t.Context(), acl.Unrestricted)
	withoutSlot := func(prefix string) *backend.ListResult {
		page, err := n.handler.listTiny(ctx, n.handler.checked, backend.ListQuery{Prefix: prefix, Values: true})
		require.NoError(t, err)
		return page
	}

	require.True(t, withoutSlot("p/large").More, "the caller must go on to wait for a slot")
	require.Zero(t, ring.listed.Load(), "items that were copied without a slot")
	require.Equal(t, []string{"p/small"}, withoutSlot("p/small").Names())

	page, err := n.handler.listPage(ctx, n.handler.checked, backend.ListQuery{Prefix: "p/", Values: true})
	require.NoError(t, err)
	require.Equal(t, []string{"p/large", "p/small"}, page.Names())
}

// An index of several zeros is index 0. Such a query does not block, and takes no slot of the blocking
// queries.
func TestIndexOfManyZeros(t *testing.T) {
	n := serve(t, nil)
	n.Send("PUT", "/v1/kv/k", "v")
	n.handler.waiting = make(chan struct{})
	for _, index := range []string{"", "0", "00", "000000"} {
		require.Equal(t, 200, n.Send("GET", "/v1/kv/k?index="+index, "").Status, index)
	}
	require.Equal(t, 503, n.Send("GET", "/v1/kv/k?index=1", "").Status)
}
