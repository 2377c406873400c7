package server

import (
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/memory"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/wire"
)

// unorderedStore is a store whose indexes are not totally ordered: keys that end in "distant" take effect a quarter
// of a second after their stamps, and keys that end in "late" get theirs from a clock that is minutes behind. Its
// prefix watches wake spuriously all the time.
type unorderedStore struct {
	*memory.Store
	mu  sync.Mutex
	raw map[string]uint64 // the store's own index of each prefix at its last listing
	// feedErr, if set, is the result of Changes.
	feedErr error
}

func (*unorderedStore) Ordered() bool { return false }

func shifted(key string, index uint64) uint64 {
	stamp := 1<<40 + index<<16
	switch {
	case strings.HasSuffix(key, "late"):
		return stamp - 1<<30
	case strings.HasSuffix(key, "distant"):
		return stamp - 1<<20 - 1
	}
	return stamp
}

func (c *unorderedStore) Changes(ctx context.Context, q backend.ChangesQuery) (*backend.ChangesResult, error) {
	if c.feedErr != nil {
		return nil, c.feedErr
	}
	return c.Store.Changes(ctx, q)
}

func (c *unorderedStore) Get(ctx context.Context, key string, opts backend.GetOptions) (*backend.Entry, error) {
	e, err := c.Store.Get(ctx, key, opts)
	if e != nil {
		e.ModifyIndex = shifted(key, e.ModifyIndex)
	}
	return e, err
}

func (c *unorderedStore) List(ctx context.Context, q backend.ListQuery) (*backend.ListResult, error) {
	values := q.Values
	q.Values = true
	r, err := c.Store.List(ctx, q)
	if err != nil {
		return nil, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.raw[q.Prefix] = r.Index
	r.Index = 0
	for i := range r.Items {
		it := &r.Items[i]
		if it.Entry == nil {
			continue
		}
		it.Entry.ModifyIndex = shifted(it.Name, it.Entry.ModifyIndex)
		r.Index = max(r.Index, it.Entry.ModifyIndex)
		if !values {
			it.Index, it.Entry = it.Entry.ModifyIndex, nil
		}
	}
	return r, nil
}

func (c *unorderedStore) Watch(ctx context.Context, q backend.WatchQuery) (uint64, error) {
	c.mu.Lock()
	raw := c.raw[q.Prefix]
	c.mu.Unlock()
	soon, cancel := context.WithTimeout(ctx, 3*time.Millisecond)
	defer cancel()
	_, err := c.Store.Watch(soon, backend.WatchQuery{Prefix: q.Prefix, After: raw})
	if ctx.Err() != nil {
		return 0, err
	}
	return q.After, nil // The index does not show whether something changed.
}

// A blocking query on a prefix returns for each change with a higher index, at whichever agent it arrives. The index
// follows the newest change at a distance of four to five seconds.
func TestPrefixIndex(t *testing.T) {
	t.Run("with a feed", func(t *testing.T) { testPrefixIndex(t, nil) })
	t.Run("before the ring has a feed", func(t *testing.T) { testPrefixIndex(t, backend.Errorf(backend.Unsupported, "", "no feed yet")) })
}

func testPrefixIndex(t *testing.T, feedErr error) {
	for _, ask := range []string{"recurse", "keys", "keys&separator=/"} {
		t.Run(ask, func(t *testing.T) {
			c := &unorderedStore{Store: memory.New(backend.DefaultLimits()), raw: map[string]uint64{}, feedErr: feedErr}
			t.Cleanup(func() { require.NoError(t, c.Close()) })
			agent := func() *node { return serve(t, func(cfg *Config) { cfg.Backend = c }) }
			agents := []*node{agent(), agent(), agent()}
			change := []func(i int){
				func(i int) { agents[0].Send("PUT", "/v1/kv/p/a", fmt.Sprint(i)) },
				func(i int) { agents[0].Send("PUT", "/v1/kv/p/b/distant", fmt.Sprint(i)) },
				func(i int) { agents[0].Send("PUT", fmt.Sprint("/v1/kv/p/new/", i), "") },
				func(i int) { agents[0].Send("DELETE", fmt.Sprint("/v1/kv/p/new/", i-1), "") }, // the newest key
			}
			for _, do := range change {
				do(0)
			}
			get := func(n *node, index uint64, wait string) (string, uint64) {
				got := n.Send("GET", fmt.Sprintf("/v1/kv/p/?%s&index=%d&wait=%s", ask, index, wait), "")
				require.Equal(t, 200, got.Status)
				next, err := strconv.ParseUint(got.Header.Get("X-Consul-Index"), 10, 64)
				require.NoError(t, err)
				return got.Body, next
			}
			_, index := get(agents[0], 0, "")
			// A first index does not cover the keys inside folders, but the one after a change does.
			agents[0].Send("PUT", "/v1/kv/p/first", "")
			_, index = get(agents[0], index, "60s")
			rng := rand.New(rand.NewPCG(1, 2))
			for i := 1; i <= 40; i++ {
				n := agents[rng.IntN(len(agents))]
				do := change[i%len(change)]
				last := index
				if rng.IntN(2) == 0 { // The change falls between two requests.
					do(i)
					_, index = get(n, last, "60s")
				} else {
					got := n.sendBlocking(fmt.Sprintf("/v1/kv/p/?%s&wait=60s&index=%d", ask, last))
					select {
					case <-got:
						t.Fatalf("the query returned before change %d", i)
					case <-time.After(10 * time.Millisecond):
					}
					do(i)
					index = indexIn(t, <-got)
				}
				require.Greater(t, index, last, "change %d", i)
				all, err := c.List(t.Context(), backend.ListQuery{Prefix: "p/"})
				require.NoError(t, err)
				require.InDelta(t, 2125, (all.Index-index)>>12, 125, "milliseconds behind change %d", i)
			}
			// When the wait expires, every agent returns the same index.
			body, index := get(agents[0], 0, "")
			again, next := get(agents[0], index, "5ms")
			require.Equal(t, body, again)
			require.Equal(t, index, next)
			other := agent()
			again, next = get(other, index, "5ms")
			require.Equal(t, body, again)
			require.Equal(t, index, next)

			_, next = get(other, index+1<<32+1, "60s")
			require.InDelta(t, index, next, 2<<12, "an index from the future gets the true one back")
			_, next = get(other, 0, "")
			require.InDelta(t, index, next, 3<<12, "and raises nobody's")
		})
	}
}

// A skipper follows a prefix like Grafana's dskit, which ignores the entries that are not above its last index.
type skipper struct {
	index  uint64
	values map[string]string
}

func (s *skipper) poll(t *testing.T, n *node, wait string) (changed bool) {
	got := n.Send("GET", fmt.Sprintf("/v1/kv/p/?recurse&index=%d&wait=%s", s.index, wait), "")
	var entries []wire.Entry
	require.NoError(t, json.Unmarshal([]byte(got.Body), &entries))
	for _, e := range entries {
		if e.ModifyIndex > s.index {
			s.values[e.Key] = string(e.Value)
		}
	}
	last := s.index
	if s.index = indexIn(t, got); s.index < last {
		s.index = 0
	}
	return s.index != last
}

// A write from a clock that is far behind reaches such a client, even together with a newer one.
func TestLateWriteIsNotSkipped(t *testing.T) {
	for _, feedErr := range []error{nil, backend.ErrUnsupported} {
		c := &unorderedStore{Store: memory.New(backend.DefaultLimits()), raw: map[string]uint64{}, feedErr: feedErr}
		t.Cleanup(func() { require.NoError(t, c.Close()) })
		n, s := serve(t, func(cfg *Config) { cfg.Backend = c }), &skipper{values: map[string]string{}}
		for _, value := range []string{"1", "2", "3"} {
			n.Send("PUT", "/v1/kv/p/late", value)
			n.Send("PUT", "/v1/kv/p/a", value)
			for s.poll(t, n, "1ms") {
			}
			require.Equal(t, map[string]string{"p/a": value, "p/late": value}, s.values)
		}
	}
}

// A write that takes effect after one with a higher stamp reaches a client that changes agents, even together with a
// newer one. Only a wrong clock makes the client start over.
func TestLateWriteIsNotSkippedAtAnotherAgent(t *testing.T) {
	for key, startsOver := range map[string]bool{"p/distant": false, "p/late": true} {
		t.Run(key, func(t *testing.T) {
			c := &unorderedStore{Store: memory.New(backend.DefaultLimits()), raw: map[string]uint64{}}
			t.Cleanup(func() { require.NoError(t, c.Close()) })
			agent := func() *node { return serve(t, func(cfg *Config) { cfg.Backend = c }) }
			here, there := agent(), agent()
			s := &skipper{values: map[string]string{}}
			for _, value := range []string{"1", "2", "3"} {
				here.Send("PUT", "/v1/kv/p/a", value)
				s.poll(t, here, "60s")
				here.Send("PUT", "/v1/kv/"+key, value)
				here.Send("PUT", "/v1/kv/p/b", value)
				s.poll(t, there, "60s")
				require.Equal(t, startsOver, s.index == 0)
				if startsOver {
					s.poll(t, here, "60s")
				}
				require.Equal(t, map[string]string{"p/a": value, "p/b": value, key: value}, s.values)
			}
		})
	}
}

// countedReads counts the reads that a server makes. checks are the calls of the feed that do not wait.
type countedReads struct {
	*unorderedStore
	lists, gets, checks atomic.Int64
}

func (c *countedReads) List(ctx context.Context, q backend.ListQuery) (*backend.ListResult, error) {
	c.lists.Add(1)
	return c.unorderedStore.List(ctx, q)
}

func (c *countedReads) Get(ctx context.Context, key string, opts backend.GetOptions) (*backend.Entry, error) {
	c.gets.Add(1)
	return c.unorderedStore.Get(ctx, key, opts)
}

func (c *countedReads) Changes(ctx context.Context, q backend.ChangesQuery) (*backend.ChangesResult, error) {
	if q.Wait == 0 {
		c.checks.Add(1)
	}
	return c.unorderedStore.Changes(ctx, q)
}

// Each of these calls is at least one round trip in a ring.
func TestFirstBlockingQueryCostsACursorAndAListing(t *testing.T) {
	store := &unorderedStore{Store: memory.New(backend.DefaultLimits()), raw: map[string]uint64{}}
	c := &countedReads{unorderedStore: store}
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	_, err := c.Put(t.Context(), "p/a", nil, backend.PutOptions{})
	require.NoError(t, err)
	n := serve(t, func(cfg *Config) { cfg.Backend = c })
	require.Equal(t, 200, n.Send("GET", "/v1/kv/p/?recurse&index=1", "").Status)
	require.EqualValues(t, 1, c.checks.Load())
	require.EqualValues(t, 1, c.lists.Load())
	require.Zero(t, c.gets.Load())
}

func TestWritersAtAllMembersAreNotSkipped(t *testing.T) {
	var agents []*node
	for _, m := range ringOfThree(t) {
		agents = append(agents, serve(t, func(c *Config) { c.Backend = m }))
	}
	want := map[string]string{"p/first": "v"}
	agents[0].Send("PUT", "/v1/kv/p/first", "v")
	var writing atomic.Int64
	for i, n := range agents {
		var keys []string
		for k := range 80 {
			keys = append(keys, fmt.Sprintf("p/%d/%d", i, k))
			want[keys[k]] = "v"
		}
		writing.Add(1)
		go func() {
			defer writing.Add(-1)
			for _, key := range keys {
				n.Send("PUT", "/v1/kv/"+key, "v")
			}
		}()
	}
	s := &skipper{values: map[string]string{}}
	for busy := true; busy; {
		busy = writing.Load() > 0
		busy = s.poll(t, agents[0], "10ms") || busy
	}
	require.Equal(t, want, s.values)
}
