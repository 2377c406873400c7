package server

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/memory"
	"github.com/chord-plugin/chord-plugin/chord"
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
	n.Send("PUT", "/v1/kv/k", "v")
	for _, step := range []struct {
		target, body string
		keeps        bool
	}{
		{"kv/k", "v", true},
		{"kv/k?cas=INDEX", "v", true},
		{"txn", setOps("k"), true},
		{"txn", setOps("k", "other"), false},
		{"txn", setOps("other", "k"), true},
		{"txn", `[{"KV":{"Verb":"cas","Key":"k","Value":"dg==","Index":INDEX}},{"KV":{"Verb":"get","Key":"k"}}]`, true},
		{"txn", `[{"KV":{"Verb":"set","Key":"k","Value":"dg=="}},{"KV":{"Verb":"delete","Key":"other"}}]`, false},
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
	c := serve(t, nil).client()
	first, err := c.Put(t.Context(), "k", []byte("v"), backend.PutOptions{})
	require.NoError(t, err)
	second, err := c.Put(t.Context(), "k", []byte("v"), backend.PutOptions{})
	require.NoError(t, err)
	require.Greater(t, second, first)
}

// laggingStore answers every stale read with the value "v", and counts its reads.
type laggingStore struct {
	*memory.Store
	stale, linearizable atomic.Int64
}

func (s *laggingStore) Get(ctx context.Context, key string, opts backend.GetOptions) (*backend.Entry, error) {
	if opts.Stale {
		s.stale.Add(1)
		return &backend.Entry{Key: key, Value: []byte("v"), ModifyIndex: 1}, nil
	}
	s.linearizable.Add(1)
	return s.Store.Get(ctx, key, opts)
}

// Reaffirm has nothing to override, because the store finishes each write at once.
func (*laggingStore) Reaffirm(context.Context, string) error { return nil }

func serveLagging(t *testing.T) (*node, *laggingStore) {
	store := &laggingStore{}
	return serve(t, func(c *Config) {
		store.Store = c.Backend.(*memory.Store)
		c.Backend = store
	}), store
}

func TestOutdatedCopyDropsNoWrite(t *testing.T) {
	n, _ := serveLagging(t)
	for target, body := range map[string]string{"/v1/kv/k": "v", "/v1/txn": setOps("k")} {
		n.Send("PUT", "/v1/kv/k", "w")
		require.Equal(t, 200, n.Send("PUT", target, body).Status)
		require.Equal(t, "v", n.Send("GET", "/v1/kv/k?raw", "").Body, target)
	}
}

func TestChangingWriteCostsOneStaleRead(t *testing.T) {
	n, store := serveLagging(t)
	require.Equal(t, 200, n.Send("PUT", "/v1/kv/k", "w").Status)
	require.EqualValues(t, 1, store.stale.Load())
	require.Equal(t, 200, n.Send("PUT", "/v1/txn", strings.ReplaceAll(setOps("a", "b", "c"), "dg==", "dw==")).Status)
	require.EqualValues(t, 2, store.stale.Load())
	require.Zero(t, store.linearizable.Load())
}

// reaffirmCounter counts the calls of Reaffirm.
type reaffirmCounter struct {
	*chord.Instance
	calls atomic.Int64
	// err, if set, is the result of Reaffirm.
	err error
}

func (r *reaffirmCounter) Reaffirm(ctx context.Context, key string) error {
	r.calls.Add(1)
	if r.err != nil {
		return r.err
	}
	return r.Instance.Reaffirm(ctx, key)
}

func TestUnchangedValueIsAcceptedAgain(t *testing.T) {
	ring := &reaffirmCounter{Instance: ringOfOne(t)}
	n := serve(t, func(c *Config) { c.Backend = ring })
	n.Send("PUT", "/v1/txn", setOps("a", "b"))
	require.Zero(t, ring.calls.Load())
	n.Send("PUT", "/v1/kv/a", "v")
	require.EqualValues(t, 1, ring.calls.Load())
	n.Send("PUT", "/v1/txn", setOps("a", "b"))
	require.EqualValues(t, 3, ring.calls.Load())
}

// Only a write can then override an earlier one that has timed out.
func TestUnchangedValueIsWrittenUnlessReaffirmed(t *testing.T) {
	for name, change := range map[string]func(*Config){
		"no Reaffirm": nil,
		"held key":    func(c *Config) { c.Backend = &reaffirmCounter{Instance: ringOfOne(t), err: backend.ErrConflict} },
	} {
		n := serve(t, change)
		n.Send("PUT", "/v1/kv/k", "v")
		for target, body := range map[string]string{"/v1/kv/k": "v", "/v1/txn": setOps("k")} {
			before := indexIn(t, n.Send("GET", "/v1/kv/k", ""))
			require.Equal(t, 200, n.Send("PUT", target, body).Status)
			require.Greater(t, indexIn(t, n.Send("GET", "/v1/kv/k", "")), before, "%s: %s", name, target)
		}
	}
}
