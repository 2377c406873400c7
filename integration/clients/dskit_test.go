package clients

import (
	"context"
	"fmt"
	"maps"
	"sync"
	"testing"
	"time"

	"github.com/go-kit/log"
	"github.com/grafana/dskit/kv/codec"
	"github.com/grafana/dskit/kv/consul"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/internal/harness/cluster"
)

// TestDskit checks that a watcher at each member ends with every key's last value, while all members write. The
// client skips the entries whose ModifyIndex is not above its last X-Consul-Index.
func TestDskit(t *testing.T) {
	const keys = 40
	ring, err := cluster.New(cluster.Config{Binary: agentBinary, Dir: t.TempDir(), Members: 3, Patience: time.Minute})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, ring.Close()) })
	require.NoError(t, ring.Start(t.Context()))

	var mu sync.Mutex
	var running sync.WaitGroup
	defer running.Wait()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	want, watched := map[string]any{}, []map[string]any{{}, {}, {}}
	for i, m := range ring.Members {
		client, err := consul.NewClient(consul.Config{Host: m.HTTPAddr, HTTPClientTimeout: time.Minute, MaxCasRetries: 10}, codec.String{}, log.NewNopLogger(), nil)
		require.NoError(t, err)
		running.Go(func() {
			client.WatchPrefix(ctx, "ha/", func(key string, value any) bool {
				mu.Lock()
				defer mu.Unlock()
				watched[i][key] = value
				return true
			})
		})
		key := func(k int) string { return fmt.Sprintf("ha/%d/%d", i, k) }
		for k := range keys {
			want[key(k)] = "last"
		}
		running.Go(func() {
			for _, value := range []string{"first", "last"} {
				for k := range keys {
					assert.NoError(t, client.CAS(t.Context(), key(k), func(any) (any, bool, error) { return value, true, nil }))
				}
			}
		})
	}
	require.EventuallyWithT(t, func(c *assert.CollectT) {
		mu.Lock()
		defer mu.Unlock()
		for _, got := range watched {
			require.Equal(c, want, maps.Clone(got))
		}
	}, 2*time.Minute, 50*time.Millisecond)
}
