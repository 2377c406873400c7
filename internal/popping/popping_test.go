package popping

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/memory"
)

// overwritten is a store in which each key changes right after it was read.
type overwritten struct{ *memory.Store }

func (s overwritten) Get(ctx context.Context, key string, opts backend.GetOptions) (*backend.Entry, error) {
	e, err := s.Store.Get(ctx, key, opts)
	if err == nil {
		_, err = s.Put(ctx, key, append(e.Value, 'x'), backend.PutOptions{})
	}
	return e, err
}

func TestKeyThatKeepsChangingIsPoppedInOneRequest(t *testing.T) {
	store := memory.New(backend.DefaultLimits())
	defer store.Close()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	_, err := store.Put(ctx, "k", nil, backend.PutOptions{})
	require.NoError(t, err)
	e, err := Key(ctx, overwritten{store}, "k", func(ctx context.Context) (*backend.Entry, error) {
		cancel()
		return store.Pop(ctx, "k")
	})
	require.NoError(t, err)
	require.Equal(t, "xxx", string(e.Value))
}
