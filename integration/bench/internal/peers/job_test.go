package peers

import (
	"context"
	"errors"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/memory"
	"github.com/chord-plugin/chord-plugin/integration/bench/internal/kv"
	"github.com/chord-plugin/chord-plugin/internal/testutil/measure"
)

// flakyStore fails every second write.
type flakyStore struct {
	kv.Store
	n atomic.Int64
}

func (f *flakyStore) Put(ctx context.Context, key string, value []byte) error {
	if f.n.Add(1)%2 == 0 {
		return errors.New("injected failure")
	}
	return f.Store.Put(ctx, key, value)
}

func inMemory(t *testing.T) kv.Store {
	store := kv.NewRing(memory.New(backend.DefaultLimits()))
	t.Cleanup(func() { require.NoError(t, store.Close()) })
	return store
}

func TestJob(t *testing.T) {
	store := inMemory(t)
	done, err := runJob(t.Context(), store, job{Workload: "check", Clients: 1, Scale: 1})
	require.NoError(t, err)
	require.EqualValues(t, 1, done.Count())

	done, err = runJob(t.Context(), store, job{Workload: "counter", Clients: 4, Slice: 10 * time.Millisecond, Scale: 1})
	require.NoError(t, err)
	require.Positive(t, done.Count())
	require.LessOrEqual(t, done.LongestGap, done.Elapsed)
	e, err := store.Get(t.Context(), counter)
	require.NoError(t, err)
	require.Equal(t, strconv.Itoa(done.Count()), string(e.Value), "the counter must equal the number of completed operations")
}

// A job with a fixed count runs each operation once, despite failures and a split across processes.
func TestJobWithCount(t *testing.T) {
	store := &flakyStore{Store: inMemory(t)}
	var parts []*measure.Result
	for _, s := range []job{{First: 0, Clients: 30}, {First: 30, Clients: 34}} {
		s.Workload, s.Scale = "keys", 0.01
		done, err := runJob(t.Context(), store, s)
		require.NoError(t, err)
		parts = append(parts, done)
	}
	all := measure.Merge(parts...)
	require.EqualValues(t, 200, all.Count())
	require.InDelta(t, 200, all.Retries, 1)
	require.Equal(t, "injected failure", all.RetryError)
	n, err := store.Names(t.Context(), "keys/000/")
	require.NoError(t, err)
	require.Equal(t, 200, n)
}

func TestJobErrors(t *testing.T) {
	_, err := runJob(t.Context(), inMemory(t), job{Workload: "get-64", Clients: 2, Slice: time.Minute, Scale: 1})
	require.ErrorIs(t, err, errWrongResult, "the keys were never written")
	_, err = runJob(t.Context(), inMemory(t), job{Workload: "nosuch", Clients: 1})
	require.ErrorContains(t, err, `unknown workload "nosuch"`)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	_, err = runJob(ctx, inMemory(t), job{Workload: "put-1m", Clients: 2, Slice: time.Minute, Scale: 1})
	require.ErrorIs(t, err, context.Canceled)
}
