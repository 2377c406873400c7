package backend_test

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/memory"
)

func TestRecipesAmongRivals(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, store := t.Context(), memory.New(backend.DefaultLimits())
		defer store.Close()
		const callers, limit = 50, 20
		var admitted, inside atomic.Int64
		var rivals sync.WaitGroup
		for range callers {
			rivals.Go(func() {
				_, err := add(ctx, store, "count", 1)
				assert.NoError(t, err)
				if admit(ctx, store, "user", limit) == nil {
					admitted.Add(1)
				}
				request, hangUp := context.WithCancel(ctx)
				assert.NoError(t, withLock(request, store, "shared", func(fence backend.Fence) error {
					defer hangUp()
					defer inside.Add(-1)
					assert.EqualValues(t, 1, inside.Add(1))
					_, err := store.Put(request, "guarded", nil, backend.PutOptions{Fence: fence})
					return err
				}))
				hangUp()
			})
		}
		rivals.Wait()
		sum, err := add(ctx, store, "count", 0)
		require.NoError(t, err)
		require.Equal(t, callers, sum)
		require.EqualValues(t, limit, admitted.Load())
		locks, err := store.List(ctx, backend.ListQuery{Prefix: "locks/"})
		require.NoError(t, err)
		require.Empty(t, locks.Items)
	})
}

func TestRecipeRepeatsTheJobOfALostWorker(t *testing.T) {
	ctx, store := t.Context(), memory.New(backend.DefaultLimits())
	defer store.Close()
	_, err := store.Put(ctx, "jobs/1", []byte("job"), backend.PutOptions{})
	require.NoError(t, err)
	err = runJob(ctx, store, func([]byte) []byte {
		require.ErrorIs(t, runJob(ctx, store, nil), backend.ErrConflict, "the job is taken")
		lock, err := store.Get(ctx, "locks/jobs/1", backend.GetOptions{})
		require.NoError(t, err)
		require.NoError(t, store.DestroySession(ctx, lock.Session))
		require.NoError(t, runJob(ctx, store, func(job []byte) []byte { return fmt.Appendf(nil, "second worker's %s", job) }))
		return []byte("late")
	})
	require.ErrorIs(t, err, backend.ErrFenced)
	result, err := backend.GetOr(ctx, store, "results/jobs/1", nil)
	require.NoError(t, err)
	require.Equal(t, "second worker's job", string(result))
}
