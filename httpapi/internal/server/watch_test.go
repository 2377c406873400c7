package server

import (
	"context"
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/memory"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/apitest"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/wire"
)

// sendBlocking sends a blocking query, and returns once it is waiting.
func (n *node) sendBlocking(target string) <-chan apitest.Response {
	n.t.Helper()
	got := make(chan apitest.Response, 1)
	waiting := n.handler.Stats().Waiting
	go func() { got <- n.Send("GET", target, "") }()
	require.Eventually(n.t, func() bool { return n.handler.Stats().Waiting > waiting }, 10*time.Second, time.Millisecond, target)
	return got
}

// A query with an index returns the new state once something has changed.
func TestBlockingQueries(t *testing.T) {
	n := serve(t, nil)
	change := map[string]func(){
		"create": func() { n.Send("PUT", "/v1/kv/b/k", "old") },
		"put":    func() { n.Send("PUT", "/v1/kv/b/k", "new") },
		"delete": func() { n.Send("DELETE", "/v1/kv/b/k", "") },
	}
	for _, step := range []struct {
		change, target string
		status         int
		body           string
	}{
		{"put", "/v1/kv/b/k?raw", 200, "new"},
		{"put", "/v1/kv/b/?keys", 200, `["b/k"]`},
		{"put", "/v1/kv/?keys&separator=/", 200, `["b/"]`},
		{"delete", "/v1/kv/b/k?raw", 404, ""},
		{"delete", "/v1/kv/b/?recurse", 404, ""},
		{"delete", "/v1/kv/?keys", 200, `[]`},
	} {
		for _, present := range []bool{true, false} { // whether the key exists before the change
			if !present && step.change == "delete" {
				continue
			}
			name := fmt.Sprint(step, present)
			change[map[bool]string{true: "create", false: "delete"}[present]]()
			index := n.Send("GET", step.target, "").Header.Get("X-Consul-Index")
			// The first index of a missing key is the server's newest index.
			index = n.Send("GET", step.target+"&wait=1ms&index="+index, "").Header.Get("X-Consul-Index")
			got := n.sendBlocking(step.target + "&wait=60s&index=" + index)
			select {
			case <-got:
				t.Fatal("the query did not block: ", name)
			case <-time.After(5 * time.Millisecond):
			}
			change[step.change]()
			answer := <-got
			require.Equal(t, step.status, answer.Status, name)
			require.Equal(t, step.body, answer.Body, name)
			require.NotEqual(t, index, answer.Header.Get("X-Consul-Index"), name)
			again := n.Send("GET", step.target+"&wait=1ms&index="+answer.Header.Get("X-Consul-Index"), "")
			require.Equal(t, again.Header.Get("X-Consul-Index"), answer.Header.Get("X-Consul-Index"), name)
		}
	}
}

// A key that never existed has the index 1. A query with that index blocks, and returns the
// same index when its wait expires.
func TestBlockingQueryOfAMissingKey(t *testing.T) {
	n := serve(t, nil)
	n.Send("PUT", "/v1/kv/other", "v")
	for _, target := range []string{"/v1/kv/none?x", "/v1/kv/none/?recurse", "/v1/kv/none/?keys"} {
		index := n.Send("GET", target, "").Header.Get("X-Consul-Index")
		require.Equal(t, "1", index)
		began := time.Now()
		again := n.Send("GET", target+"&wait=30ms&index="+index, "")
		require.GreaterOrEqual(t, time.Since(began), 30*time.Millisecond, target)
		require.Equal(t, 404, again.Status)
		require.Equal(t, index, again.Header.Get("X-Consul-Index"))
		got := n.sendBlocking(target + "&wait=60s&index=" + index)
		n.Send("PUT", "/v1/kv/none", "v")
		n.Send("PUT", "/v1/kv/none/below", "v")
		require.Equal(t, 200, (<-got).Status)
		n = serve(t, nil)
		n.Send("PUT", "/v1/kv/other", "v")
	}
}

// A blocking query ends at once if its index is not the current one or no slot is free, and otherwise when
// its wait expires.
func TestBlockingQueryEnds(t *testing.T) {
	n := serve(t, nil)
	n.Send("PUT", "/v1/kv/k", "v")
	for _, index := range []string{"1", "3", "9007199254740991"} {
		got := n.Send("GET", "/v1/kv/k?raw&wait=60s&index="+index, "")
		require.Equal(t, "v", got.Body)
		require.Equal(t, "2", got.Header.Get("X-Consul-Index"))
	}
	began := time.Now()
	got := n.Send("GET", "/v1/kv/k?raw&wait=30ms&index=2", "")
	require.GreaterOrEqual(t, time.Since(began), 30*time.Millisecond)
	require.Equal(t, "v", got.Body)
	require.Equal(t, "2", got.Header.Get("X-Consul-Index"))
	got = n.Send("GET", "/v1/kv/k?raw&index=2", "", wire.HeaderTimeout, "1s")
	require.Equal(t, http.StatusOK, got.Status, "the wait ends before the request's timeout")
	require.Equal(t, "2", got.Header.Get("X-Consul-Index"))

	full := serve(t, nil)
	full.handler.waiting = make(chan struct{}, 1)
	full.Send("PUT", "/v1/kv/k", "v")
	waits := full.sendBlocking("/v1/kv/k?raw&wait=60s&index=2")
	got = full.Send("GET", "/v1/kv/k?raw&wait=60s&index=2", "")
	require.Equal(t, http.StatusServiceUnavailable, got.Status)
	require.Equal(t, 200, full.Send("GET", "/v1/kv/k", "").Status, "other requests have their own slots")
	full.Send("PUT", "/v1/kv/k", "w")
	require.Equal(t, "w", (<-waits).Body)
}

func TestWaitOf(t *testing.T) {
	for asked, want := range map[string]time.Duration{"": defaultWait, "0s": defaultWait, "3s": 3 * time.Second, "11m": maxWait} {
		require.Equal(t, want, waitOf(map[string][]string{"wait": {asked}}), asked)
	}
}

// unwatchable is a backend that cannot watch.
type unwatchable struct{ backend.Backend }

// If the backend cannot watch, no query blocks.
func TestWithoutWatches(t *testing.T) {
	n := serve(t, func(cfg *Config) { cfg.Backend = unwatchable{memory.New(backend.DefaultLimits())} })
	n.Send("PUT", "/v1/kv/k", "v")
	require.Equal(t, 200, n.Send("GET", "/v1/kv/k?index=2", "").Status)
	c := n.client()
	require.Zero(t, backend.CapabilitiesOf(c))
	_, err := c.Watch(t.Context(), backend.WatchQuery{Key: "k"})
	require.Equal(t, backend.Invalid, backend.CodeOf(err))

	n.Close()
	gone, err := NewTestClient(n.Listener.Addr().String(), "")
	require.NoError(t, err)
	defer gone.Close()
	require.Zero(t, backend.CapabilitiesOf(gone), "the agent is unreachable")
}

// lagging is a backend whose stale reads come from an owner that has missed the changes.
type lagging struct {
	apitest.WatchOnly
	old *backend.Entry
}

func (l *lagging) Get(ctx context.Context, key string, opts backend.GetOptions) (*backend.Entry, error) {
	if opts.Stale {
		return l.old, nil
	}
	return l.WatchOnly.Get(ctx, key, opts)
}

// A blocking query returns data that matches its index, even with ?stale. A stale read that finds nothing
// does not return the key's index.
func TestBlockingStaleQuery(t *testing.T) {
	store := memory.New(backend.DefaultLimits())
	t.Cleanup(func() { require.NoError(t, store.Close()) })
	b := &lagging{WatchOnly: apitest.WatchOnly{Backend: store, Watcher: store}}
	n := serve(t, func(cfg *Config) { cfg.Backend = b })
	n.Send("PUT", "/v1/kv/k", "v")
	missed := n.Send("GET", "/v1/kv/k?raw&stale", "")
	require.Equal(t, 404, missed.Status)
	got := n.Send("GET", "/v1/kv/k?raw&stale&wait=60s&index="+missed.Header.Get("X-Consul-Index"), "", wire.HeaderTimeout, "10s")
	require.Equal(t, "v", got.Body, "the query missed the change")
	require.Equal(t, "2", got.Header.Get("X-Consul-Index"))

	b.old = &backend.Entry{Key: "k", Value: []byte("v"), CreateIndex: 2, ModifyIndex: 2}
	n.Send("PUT", "/v1/kv/k", "w")
	old := n.Send("GET", "/v1/kv/k?raw&stale", "")
	require.Equal(t, "v", old.Body)
	require.Equal(t, "2", old.Header.Get("X-Consul-Index"))
	got = n.Send("GET", "/v1/kv/k?raw&stale&wait=60s&index=2", "")
	require.Equal(t, "w", got.Body)
	require.Equal(t, "3", got.Header.Get("X-Consul-Index"))
}
