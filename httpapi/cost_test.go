package httpapi

import (
	"runtime"
	"strings"
	"testing"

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
	require.Equal(t, 503, n.send("PUT", "/v1/txn", trees(1), headerTimeout, "20ms").status, "a tree waits for its turn")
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
