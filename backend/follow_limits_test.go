package backend_test

import (
	"context"
	"fmt"
	"iter"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/memory"
)

// crowded is a store that has no room for another call that waits.
type crowded struct {
	*memory.Store
	calls int
}

func (c *crowded) Changes(ctx context.Context, q backend.ChangesQuery) (*backend.ChangesResult, error) {
	c.calls++
	if q.Wait > 0 {
		return nil, backend.Errorf(backend.NotReady, "", "too many calls are waiting")
	}
	return c.Store.Changes(ctx, q)
}

func (c *crowded) Watch(context.Context, backend.WatchQuery) (uint64, error) {
	c.calls++
	return 0, backend.Errorf(backend.NotReady, "", "too many calls are waiting")
}

func TestFollowPollsIfItMayNotWait(t *testing.T) {
	for name, wrap := range map[string]func(*crowded) backend.Backend{
		"a feed": func(c *crowded) backend.Backend { return c },
		"only watches": func(c *crowded) backend.Backend {
			return struct {
				backend.Backend
				backend.Watcher
			}{c, c}
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				store := &crowded{Store: newStore(t)}
				next := follow(t, wrap(store))
				require.Empty(t, next())
				began := time.Now()
				time.AfterFunc(time.Minute, func() { set(t, store, "p/k", "new") })
				require.Equal(t, map[string]string{"p/k": "new"}, next())
				require.LessOrEqual(t, time.Since(began), time.Minute+time.Second)
				require.Less(t, store.calls, 10*60, "the polls have pauses between them")
			})
		})
	}
}

// restless is a store whose keys change too often for a page of more than three.
type restless struct{ *memory.Store }

func (r restless) List(ctx context.Context, q backend.ListQuery) (*backend.ListResult, error) {
	if q.Limit > 3 {
		return nil, backend.Errorf(backend.Conflict, q.Prefix, "the keys kept changing")
	}
	return r.Store.List(ctx, q)
}

func TestFollowListsFewerKeysIfTheyKeepChanging(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := newStore(t)
		for i := range 50 {
			set(t, store, fmt.Sprint("p/", i), "v")
		}
		require.Len(t, follow(t, restless{store})(), 50)
	})
}

// A link takes a millisecond, and its feed supplies no entries.
func TestFollowReadsABacklogInFewRoundTrips(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := newStore(t)
		next := follow(t, newLink(t, store, 0))
		require.Empty(t, next())
		const keys = 4000
		for i := range keys {
			set(t, store, fmt.Sprint("p/", i), "v")
		}
		began := time.Now()
		require.Len(t, next(), keys)
		require.Less(t, time.Since(began), keys/100*time.Millisecond)
	})
}

func TestFollowYieldsABacklogOfLargeValuesInSmallBatches(t *testing.T) {
	for name, logSize := range map[string]int{"from the feed": 10_000, "from a listing": 1} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				store := newStore(t)
				store.SetChangeLogSize(logSize)
				next, stop := iter.Pull2(backend.Follow(t.Context(), newLink(t, store, 0), ""))
				defer stop()
				next()
				const small, large, size = 500, 40, 1 << 20
				for i := range small {
					set(t, store, fmt.Sprint("config/", i), "small")
				}
				for i := range large {
					set(t, store, fmt.Sprint("files/", i), strings.Repeat("x", size))
				}
				for keys := 0; keys < small+large; {
					batch, err, _ := next()
					require.NoError(t, err)
					bytes := 0
					for _, e := range batch {
						bytes += len(e.Value)
					}
					require.LessOrEqual(t, bytes, backend.PageBytes+size)
					keys += len(batch)
				}
			})
		})
	}
}
