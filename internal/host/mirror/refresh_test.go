package mirror

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/memory"
)

// unreliableGets is a storage whose feed always works but has no entries, and whose next gets fail.
type unreliableGets struct {
	*memory.Store
	failures atomic.Int64
}

func (u *unreliableGets) Changes(ctx context.Context, q backend.ChangesQuery) (*backend.ChangesResult, error) {
	q.Entries = false
	return u.Store.Changes(ctx, q)
}

func (u *unreliableGets) Get(ctx context.Context, key string) (*backend.Entry, error) {
	if u.failures.Add(-1) >= 0 {
		return nil, backend.Errorf(backend.NoQuorum, key, "too few members")
	}
	return u.Store.Get(ctx, key, backend.GetOptions{})
}

// The feed names a change only once, so the mirror must remember the key until it has read it.
func TestChangeSurvivesFailedRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var running sync.WaitGroup
		defer running.Wait()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		storage := &unreliableGets{Store: memory.New(backend.DefaultLimits())}
		m := New(Config{
			Storage: storage, Timeout: storageTimeout, Memory: 1 << 20, Log: hclog.NewNullLogger(),
			Go: func(run func(context.Context)) { running.Go(func() { run(ctx) }) },
		})
		_, err := storage.Put(ctx, "k", []byte("old"), backend.PutOptions{})
		require.NoError(t, err)
		require.NotNil(t, m.Snapshot(ctx, time.Second))

		storage.failures.Store(1)
		_, err = storage.Put(ctx, "k", []byte("new"), backend.PutOptions{})
		require.NoError(t, err)
		require.True(t, m.CatchUp(ctx))
		require.LessOrEqual(t, storage.failures.Load(), int64(0), "a get has failed")
		view, _ := m.Last()
		e, err := view.Get("k")
		require.NoError(t, err)
		require.Equal(t, "new", string(e.Value))
	})
}
