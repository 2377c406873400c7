package backend_test

import (
	"context"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/memory"
)

func TestPopUnderTakesNoLock(t *testing.T) {
	store, ctx := newStore(t), t.Context()
	for i := range 3 * backend.FirstPage {
		_, err := store.Lock(ctx, backend.LockOptions{Key: fmt.Sprint("jobs/", i)})
		require.NoError(t, err)
	}
	set(t, store, "jobs/free", "v")

	e, err := backend.PopUnder(ctx, store, "jobs/")
	require.NoError(t, err)
	require.Equal(t, "jobs/free", e.Key)
	e, err = backend.PopUnder(ctx, store, "")
	require.NoError(t, err)
	require.Nil(t, e)
}

// getCounter is a store that counts the calls of Get.
type getCounter struct {
	*memory.Store
	gets int
}

func (s *getCounter) Get(ctx context.Context, key string, opts backend.GetOptions) (*backend.Entry, error) {
	s.gets++
	return s.Store.Get(ctx, key, opts)
}

func TestPopUnderDoesNotReadEveryLock(t *testing.T) {
	store := &getCounter{Store: newStore(t)}
	for i := range 1000 {
		_, err := store.Lock(t.Context(), backend.LockOptions{Key: fmt.Sprint("jobs/", i)})
		require.NoError(t, err)
	}
	set(t, store, "jobs/free", "v")
	e, err := backend.PopUnder(t.Context(), store, "jobs/")
	require.NoError(t, err)
	require.Equal(t, "jobs/free", e.Key)
	require.Less(t, store.gets, 50)
}

// lockedAfterGet is a store in which each key is locked right after it was read.
type lockedAfterGet struct{ *memory.Store }

func (s lockedAfterGet) Get(ctx context.Context, key string, opts backend.GetOptions) (*backend.Entry, error) {
	e, err := s.Store.Get(ctx, key, opts)
	if err == nil && e.Session == "" {
		_, err = s.Lock(ctx, backend.LockOptions{Key: key})
	}
	return e, err
}

func TestPopUnderTakesNoKeyThatIsLockedMeanwhile(t *testing.T) {
	store := newStore(t)
	set(t, store, "jobs/1", "v")
	e, err := backend.PopUnder(t.Context(), lockedAfterGet{store}, "jobs/")
	require.NoError(t, err)
	require.Nil(t, e)
	_, held, err := backend.LockValue(t.Context(), store, "jobs/1")
	require.NoError(t, err)
	require.True(t, held)
}
