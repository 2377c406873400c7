package server

import (
	"fmt"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/httpapi/internal/apitest"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/wire"
)

// TestManyJSONValuesAreRefusedUndecoded sends requests whose decoding would take a hundred times
// their size.
func TestManyJSONValuesAreRefusedUndecoded(t *testing.T) {
	n := serve(t, nil)
	for _, c := range []struct{ request, before, item, after, refusal string }{
		{"POST /v1/chord/txn", `{"Ops":[`, "{},", `{}]}`, "too many operations"},
		{"POST /v1/chord/txn", `{"Ops":[`, "null,", `{}]}`, "too many operations"},
		{"PUT /v1/txn", `[`, "{},", `{}]`, "too many operations"},
		{"PUT /v1/agent/service/register", `{"Name":"a","Checks":[`, "{},", `{}]}`, "too many values"},
		{"PUT /v1/session/create", `{"ServiceChecks":[`, "{},", `{}]}`, "too many values"},
	} {
		body := c.before + strings.Repeat(c.item, 100_000) + c.after
		method, path := split(c.request)
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		got := n.Send(method, path, body)
		runtime.ReadMemStats(&after)
		require.Equal(t, 413, got.Status, c.request)
		require.Contains(t, got.Body, c.refusal)
		require.Less(t, after.TotalAlloc-before.TotalAlloc, uint64(12*len(body)), c.request)
	}
	bytes := `[{"KV":{"Verb":"set","Key":"a,\"[","Value":[` + strings.Repeat("1,", 10_000) + `1]}}]`
	require.Equal(t, 200, n.Send("PUT", "/v1/txn", bytes).Status, "a value may be an array of numbers")
}

func TestTreesAreBoundedLikeListings(t *testing.T) {
	n := serve(t, nil)
	n.handler.maxBytes = 3200
	require.Equal(t, 200, n.Send("PUT", "/v1/kv/t/k", strings.Repeat("v", 1000)).Status)
	trees := func(count int) string {
		return "[" + strings.TrimSuffix(strings.Repeat(`{"KV":{"Verb":"get-tree","Key":"t/"}},`, count), ",") + "]"
	}
	require.Equal(t, 200, n.Send("PUT", "/v1/txn", trees(3)).Status)
	require.Equal(t, 413, n.Send("PUT", "/v1/txn", trees(4)).Status)
	for range maxListings {
		n.handler.listings <- struct{}{}
	}
	require.Equal(t, 503, n.Send("PUT", "/v1/txn", trees(1), wire.HeaderTimeout, "20ms").Status, "a large tree waits for its turn")
	require.Equal(t, 200, n.Send("PUT", "/v1/kv/t/k", "v").Status)
	require.Equal(t, 200, n.Send("PUT", "/v1/txn", trees(1)).Status, "a small one does not")
}

func TestTransactionsWithGetsTakeTurns(t *testing.T) {
	n := serve(t, nil)
	const get = `{"KV":{"Verb":"get-or-empty","Key":"k"}}`
	require.NoError(t, n.handler.responses.free.Acquire(t.Context(), maxResponseBytes))
	require.Equal(t, 200, n.Send("PUT", "/v1/txn", "["+get+","+get+"]").Status, "a small result needs no room")
	require.Equal(t, 200, n.Send("PUT", "/v1/kv/k", strings.Repeat("v", freeBytes)).Status)
	require.Equal(t, 503, n.Send("PUT", "/v1/txn", "["+get+","+get+"]", wire.HeaderTimeout, "20ms").Status)
	n.handler.responses.free.Release(maxResponseBytes)
	require.Equal(t, 200, n.Send("PUT", "/v1/txn", "["+get+","+get+"]").Status)
	require.NoError(t, n.handler.responses.free.Acquire(t.Context(), maxResponseBytes), "the reservation ends with the request")
}

func TestErrorsDoNotRepeatLargeInput(t *testing.T) {
	n := serve(t, nil)
	long := strings.Repeat("x", 1<<20)
	for _, op := range []string{`{"Verb":"%s","Key":"k"}`, `{"Verb":"no","Key":"%s"}`, `{"%s":1}`, `{"Verb":"lock","Key":"k","Session":"%s"}`} {
		got := n.Send("POST", "/v1/chord/txn", `{"Ops":[`+fmt.Sprintf(op, long)+`]}`)
		require.NotEqual(t, 200, got.Status, op)
		require.Less(t, len(got.Body)+len(fmt.Sprint(got.Header)), 40<<10, op)
	}
}

func TestOptionsForTheWholeServerIsNotAwaited(t *testing.T) {
	status, _ := readAnswer(t, serve(t, nil).openRequest("OPTIONS *", "", 100))
	require.Equal(t, 404, status)
}

func TestWaitingQueryHoldsNoListingSlot(t *testing.T) {
	var lists atomic.Int64
	n, root, _ := serveWithACLs(t, func(c *Config) { c.Backend = countedLists{c.Backend.(*apitest.Recorder), &lists} })
	n.handler.maxBytes, n.handler.followers = 3200, nil // Without the feed, each hidden write causes a listing.
	token := n.TokenFor(root, "app", `key_prefix "" { policy = "read" }`+"\n"+`key "hidden" { policy = "deny" }`)
	require.Equal(t, 200, n.Send("PUT", "/v1/kv/large", strings.Repeat("v", 1000), wire.HeaderToken, root).Status)
	index := n.Send("GET", "/v1/kv/?recurse", "", wire.HeaderToken, token).Header.Get("X-Consul-Index")
	answer := make(chan apitest.Response, 1)
	go func() { answer <- n.Send("GET", "/v1/kv/?recurse&index="+index, "", wire.HeaderToken, token) }()
	for i := range 2 * maxListings {
		before := lists.Load()
		require.Equal(t, 200, n.Send("PUT", "/v1/kv/hidden", fmt.Sprint(i), wire.HeaderToken, root).Status)
		require.Eventually(t, func() bool { return lists.Load() > before && len(n.handler.listings) == 0 }, 20*time.Second, time.Millisecond)
	}
	require.Equal(t, 200, n.Send("PUT", "/v1/kv/new", "v", wire.HeaderToken, root).Status)
	require.Contains(t, (<-answer).Body, `"Key":"new"`)
}
