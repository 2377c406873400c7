package httpapi

import (
	"fmt"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// TestManyJSONValuesAreRefusedUndecoded sends requests whose decoding would take a hundred times
// their size.
func TestManyJSONValuesAreRefusedUndecoded(t *testing.T) {
	n := serve(t, nil)
	for _, c := range []struct{ request, before, item, after, refusal string }{
		{"POST /v1/chord/txn", `{"Ops":[`, "{},", `{}]}`, "too many operations"},
		{"POST /v1/chord/txn", `{"Ops":[`, "null,", `{}]}`, "too many operations"},
		{"PUT /v1/txn", `[`, "{},", `{}]`, "too many operations"},
		{"PUT /v1/agent/service/register", `{"Name":"a","Checks":[`, "{},", `{}]}`, "values and may have"},
		{"PUT /v1/session/create", `{"ServiceChecks":[`, "{},", `{}]}`, "values and may have"},
	} {
		body := c.before + strings.Repeat(c.item, 100_000) + c.after
		method, path := split(c.request)
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		got := n.send(method, path, body)
		runtime.ReadMemStats(&after)
		require.Equal(t, 413, got.status, c.request)
		require.Contains(t, got.body, c.refusal)
		require.Less(t, after.TotalAlloc-before.TotalAlloc, uint64(12*len(body)), c.request)
	}
	bytes := `[{"KV":{"Verb":"set","Key":"a,\"[","Value":[` + strings.Repeat("1,", 10_000) + `1]}}]`
	require.Equal(t, 200, n.send("PUT", "/v1/txn", bytes).status, "a value may be an array of numbers")
}

func TestTreesAreBoundedLikeListings(t *testing.T) {
	n := serve(t, nil)
	n.handler.maxBytes = 3200
	require.Equal(t, 200, n.send("PUT", "/v1/kv/t/k", strings.Repeat("v", 1000)).status)
	trees := func(count int) string {
		return "[" + strings.TrimSuffix(strings.Repeat(`{"KV":{"Verb":"get-tree","Key":"t/"}},`, count), ",") + "]"
	}
	require.Equal(t, 200, n.send("PUT", "/v1/txn", trees(3)).status)
	require.Equal(t, 413, n.send("PUT", "/v1/txn", trees(4)).status)
	for range maxListings {
		n.handler.listings <- struct{}{}
	}
	require.Equal(t, 503, n.send("PUT", "/v1/txn", trees(1), headerTimeout, "20ms").status, "a large tree waits for its turn")
	require.Equal(t, 200, n.send("PUT", "/v1/kv/t/k", "v").status)
	require.Equal(t, 200, n.send("PUT", "/v1/txn", trees(1)).status, "a small one does not")
}

func TestTransactionsWithManyGetsTakeTurns(t *testing.T) {
	n := serve(t, nil)
	const get = `{"KV":{"Verb":"get-or-empty","Key":"k"}}`
	require.NoError(t, n.handler.txnReads.Acquire(t.Context(), maxTxnReads))
	require.Equal(t, 200, n.send("PUT", "/v1/txn", "["+get+"]").status)
	require.Equal(t, 503, n.send("PUT", "/v1/txn", "["+get+","+get+"]", headerTimeout, "20ms").status)
	n.handler.txnReads.Release(maxTxnReads)
	require.Equal(t, 200, n.send("PUT", "/v1/txn", "["+get+","+get+"]").status)
	require.NoError(t, n.handler.txnReads.Acquire(t.Context(), maxTxnReads), "the reservation ends with the request")
}

func TestErrorsDoNotRepeatLargeInput(t *testing.T) {
	n := serve(t, nil)
	long := strings.Repeat("x", 1<<20)
	for _, op := range []string{`{"Verb":"%s","Key":"k"}`, `{"Verb":"no","Key":"%s"}`, `{"%s":1}`, `{"Verb":"lock","Key":"k","Session":"%s"}`} {
		got := n.send("POST", "/v1/chord/txn", `{"Ops":[`+fmt.Sprintf(op, long)+`]}`)
		require.NotEqual(t, 200, got.status, op)
		require.Less(t, len(got.body)+len(fmt.Sprint(got.header)), 40<<10, op)
	}
}

func TestOptionsForTheWholeServerIsNotAwaited(t *testing.T) {
	status, _ := readAnswer(t, serve(t, nil).openRequest("OPTIONS *", "", 100))
	require.Equal(t, 404, status)
}

func TestWaitingQueryHoldsNoListingSlot(t *testing.T) {
	var lists atomic.Int64
	n, root, _ := guarded(t, func(c *Config) { c.Backend = countedLists{c.Backend.(*recording), &lists} })
	n.handler.maxBytes = 3200
	token := n.tokenFor(root, "app", `key_prefix "" { policy = "read" }`+"\n"+`key "hidden" { policy = "deny" }`)
	require.Equal(t, 200, n.send("PUT", "/v1/kv/large", strings.Repeat("v", 1000), headerToken, root).status)
	index := n.send("GET", "/v1/kv/?recurse", "", headerToken, token).header.Get("X-Consul-Index")
	answer := make(chan response, 1)
	go func() { answer <- n.send("GET", "/v1/kv/?recurse&index="+index, "", headerToken, token) }()
	for range 2 * maxListings {
		before := lists.Load()
		require.Equal(t, 200, n.send("PUT", "/v1/kv/hidden", "v", headerToken, root).status)
		require.Eventually(t, func() bool { return lists.Load() > before && len(n.handler.listings) == 0 }, 20*time.Second, time.Millisecond)
	}
	require.Equal(t, 200, n.send("PUT", "/v1/kv/new", "v", headerToken, root).status)
	require.Contains(t, (<-answer).body, `"Key":"new"`)
}
