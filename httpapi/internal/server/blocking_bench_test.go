package server

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/apitest"
)

// countedRing counts the calls that the server makes to a ring.
type countedRing struct {
	*chord.Instance
	gets, listed, polls atomic.Int64
}

func (c *countedRing) Get(ctx context.Context, key string, opts backend.GetOptions) (*backend.Entry, error) {
	c.gets.Add(1)
	return c.Instance.Get(ctx, key, opts)
}

func (c *countedRing) List(ctx context.Context, q backend.ListQuery) (*backend.ListResult, error) {
	page, err := c.Instance.List(ctx, q)
	if err == nil {
		c.listed.Add(int64(len(page.Items)))
	}
	return page, err
}

func (c *countedRing) Changes(ctx context.Context, q backend.ChangesQuery) (*backend.ChangesResult, error) {
	c.polls.Add(1)
	return c.Instance.Changes(ctx, q)
}

// headerOnly is a ResponseWriter that discards the body.
type headerOnly http.Header

func (h headerOnly) Header() http.Header       { return http.Header(h) }
func (headerOnly) WriteHeader(int)             {}
func (headerOnly) Write(p []byte) (int, error) { return len(p), nil }

// BenchmarkBlockingQueries measures the time from a write until 10,000 queries on a prefix of 100,000 keys have
// their responses. The ring is real, but the queries use no network.
func BenchmarkBlockingQueries(b *testing.B) {
	const keys, queries = 100_000, 10_000
	members := ringOfThree(b)
	key := func(i int) string { return fmt.Sprintf("p/%02d/%06d", i%100, i) }
	var writers errgroup.Group
	writers.SetLimit(64)
	for i := range keys {
		writers.Go(func() error {
			_, err := members[i%3].Put(b.Context(), key(i), []byte("value"), backend.PutOptions{})
			return err
		})
	}
	require.NoError(b, writers.Wait())
	ring := &countedRing{Instance: members[0]}
	h := New(Config{Backend: ring, Admin: apitest.NewAdmin(), NodeName: "a"})
	defer h.Close()

	for name, query := range map[string]string{"recurse": "recurse", "keys": "keys", "folders": "keys&separator=/"} {
		b.Run(name, func(b *testing.B) {
			get := func(index string) string {
				ctx, cancel := context.WithCancel(b.Context())
				defer cancel()
				w := headerOnly{}
				h.ServeHTTP(w, httptest.NewRequestWithContext(ctx, "GET", "/v1/kv/p/?"+query+"&index="+index, nil))
				return w.Header().Get("X-Consul-Index")
			}
			index := get("1")
			gets, listed, polls := ring.gets.Load(), ring.listed.Load(), ring.polls.Load()
			for b.Loop() {
				b.StopTimer()
				var clients sync.WaitGroup
				next := make([]string, queries)
				for i := range queries {
					clients.Go(func() { next[i] = get(index) })
				}
				require.Eventually(b, func() bool { return h.Stats().Waiting == queries }, time.Minute, time.Millisecond)
				b.StartTimer()
				_, err := members[1].Put(b.Context(), key(0), []byte("new"), backend.PutOptions{})
				require.NoError(b, err)
				clients.Wait()
				require.NotContains(b, next, index)
				require.NotContains(b, next, "")
				index = next[0]
			}
			b.ReportMetric(float64(ring.gets.Load()-gets)/float64(b.N), "reads/op")
			b.ReportMetric(float64(ring.listed.Load()-listed)/float64(b.N), "listed-keys/op")
			b.ReportMetric(float64(ring.polls.Load()-polls)/float64(b.N), "feed-calls/op")
		})
	}
}
