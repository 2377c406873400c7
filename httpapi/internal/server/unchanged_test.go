package server

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/wire"
)

// setOps returns a transaction that sets the given keys to "v".
func setOps(keys ...string) string {
	var ops []string
	for _, key := range keys {
		ops = append(ops, fmt.Sprintf(`{"KV":{"Verb":"set","Key":%q,"Value":"dg=="}}`, key))
	}
	return "[" + strings.Join(ops, ",") + "]"
}

func TestWriteThatChangesNothingKeepsTheIndex(t *testing.T) {
	ring := ringOfOne(t)
	n := serve(t, func(c *Config) { c.Backend = ring })
	session := n.session("")
	modified := func() uint64 { return indexIn(t, n.Send("GET", "/v1/kv/k", "")) }
	n.Send("PUT", "/v1/txn", setOps("k", "other"))
	for _, step := range []struct {
		target, body string
		keeps        bool
	}{
		{"kv/k", "v", true},
		{"kv/k?cas=INDEX", "v", true},
		{"txn", setOps("k"), true},
		{"txn", setOps("other", "k"), true},
		{"txn", `[{"KV":{"Verb":"cas","Key":"k","Value":"dg==","Index":INDEX}},{"KV":{"Verb":"get","Key":"k"}}]`, true},
		{"txn", `[{"KV":{"Verb":"set","Key":"k","Value":"dg=="}},{"KV":{"Verb":"get-tree","Key":""}}]`, true},
		{"txn", `[{"KV":{"Verb":"delete","Key":"k"}},{"KV":{"Verb":"set","Key":"k","Value":"dg=="}}]`, false},
		{"txn", `[{"KV":{"Verb":"set","Key":"k"}},{"KV":{"Verb":"set","Key":"k","Value":"dg=="}}]`, false},
		{"kv/k", "w", false},
		{"kv/k?flags=1", "w", false},
		{"kv/k?flags=1", "w", true},
		{"kv/k", "", false},
		{"kv/k", "", true},
		{"kv/k?expires_after=1h", "", false},
		{"kv/k?expires_after=1h", "", false},
		{"kv/k", "", false},
		{"kv/k?acquire=" + session, "", false},
		{"kv/k?acquire=" + session, "", true},
		{"kv/k", "", true},
		{"kv/k?release=" + session, "", false},
	} {
		before, ofPrefix := modified(), indexIn(t, n.Send("GET", "/v1/kv/?recurse", ""))
		withIndex := strings.NewReplacer("INDEX", fmt.Sprint(before)).Replace
		got := n.Send("PUT", "/v1/"+withIndex(step.target), withIndex(step.body))
		require.Equal(t, 200, got.Status, "%v: %s", step, got.Body)
		after := modified()
		require.Equal(t, step.keeps, after == before, step)
		require.Contains(t, got.Header.Get(wire.HeaderIndex)+got.Body, fmt.Sprint(after), step)
		watched := n.Send("GET", fmt.Sprintf("/v1/kv/?recurse&wait=1ms&index=%d", ofPrefix), "")
		require.Equal(t, step.keeps, indexIn(t, watched) == ofPrefix, step)
	}
}

func TestTransactionKeepsOnlyTheIndexesOfUnchangedKeys(t *testing.T) {
	n := serve(t, func(c *Config) { c.Backend = ringOfOne(t) })
	modified := func(key string) uint64 { return indexIn(t, n.Send("GET", "/v1/kv/"+key, "")) }
	n.Send("PUT", "/v1/kv/same", "v")
	n.Send("PUT", "/v1/kv/other", "w")
	same, other := modified("same"), modified("other")
	require.Equal(t, 200, n.Send("PUT", "/v1/txn", setOps("same", "other")).Status)
	require.Equal(t, same, modified("same"))
	require.Greater(t, modified("other"), other)
}

// An equal value excuses a write from none of its conditions.
func TestUnchangedValueIsStillChecked(t *testing.T) {
	n, root, _ := serveWithACLs(t, nil)
	reader := n.TokenFor(root, "reader", `key_prefix "" { policy = "read" }`)
	put := func(token, target, body string) (int, string) {
		got := n.Send("PUT", "/v1/"+target, body, wire.HeaderToken, token)
		return got.Status, got.Body
	}
	put(root, "kv/k", "v")
	for _, target := range []string{"kv/k?cas=0", "kv/k?cas=999"} {
		_, body := put(root, target, "v")
		require.Equal(t, "false", body, target)
	}
	status, _ := put(reader, "kv/k", "v")
	require.Equal(t, 403, status)
	status, body := put(reader, "txn", setOps("k"))
	require.NotEqual(t, 200, status)
	require.Contains(t, body, "Permission denied")
	status, _ = put(root, "txn", `[{"KV":{"Verb":"set","Key":"k","Value":"dg=="}},{"KV":{"Verb":"get","Key":"none"}}]`)
	require.Equal(t, 409, status)
}

func TestOwnClientGetsANewIndexForEachPut(t *testing.T) {
	c := serve(t, func(c *Config) { c.Backend = ringOfOne(t) }).client()
	first, err := c.Put(t.Context(), "k", []byte("v"), backend.PutOptions{})
	require.NoError(t, err)
	second, err := c.Put(t.Context(), "k", []byte("v"), backend.PutOptions{})
	require.NoError(t, err)
	require.Greater(t, second, first)
}
