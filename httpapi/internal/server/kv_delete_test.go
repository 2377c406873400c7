package server

import (
	"context"
	"fmt"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/memory"
)

// fullDisk is a backend that has no disk space to rewrite anything. It counts its transactions.
type fullDisk struct {
	*memory.Store
	txns atomic.Int32
}

func (c *fullDisk) HasRoomToRewrite(context.Context, string) (bool, error) { return false, nil }

func (c *fullDisk) Txn(ctx context.Context, ops []backend.TxnOp) (*backend.TxnResult, error) {
	c.txns.Add(1)
	return c.Store.Txn(ctx, ops)
}

func TestRecursiveDeleteOnAFullDiskGoesKeyByKey(t *testing.T) {
	var store *fullDisk
	n := serve(t, func(cfg *Config) {
		store = &fullDisk{Store: cfg.Backend.(*memory.Store)}
		cfg.Backend = store
	})
	for _, key := range []string{"tree/a", "tree/b", "other"} {
		require.Equal(t, 200, n.Send("PUT", "/v1/kv/"+key, "v").Status)
	}
	require.NoError(t, n.client().DeleteTree(t.Context(), "tree/"))
	require.Zero(t, store.txns.Load())
	left, err := store.List(t.Context(), backend.ListQuery{})
	require.NoError(t, err)
	require.Equal(t, []string{"other"}, left.Names())
}

// distantDeletes is a store in which each delete takes a round trip.
type distantDeletes struct{ *memory.Store }

func (s distantDeletes) Delete(ctx context.Context, key string, opts backend.DeleteOptions) error {
	<-time.After(roundTrip)
	return s.Store.Delete(ctx, key, opts)
}

func TestLargeTreeIsDeletedInFewRoundTrips(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := memory.New(backend.DefaultLimits())
		h := handlerOf(t, distantDeletes{store})
		const keys = 5000
		for i := range keys {
			_, err := store.Put(t.Context(), fmt.Sprintf("t/%04d", i), nil, backend.PutOptions{})
			require.NoError(t, err)
		}
		began := time.Now()
		require.Equal(t, 200, statusOf(h, httptest.NewRequest("DELETE", "/v1/kv/t/?recurse", nil)))
		left, err := store.List(t.Context(), backend.ListQuery{})
		require.NoError(t, err)
		require.Empty(t, left.Items)
		require.LessOrEqual(t, time.Since(began), keys/100*roundTrip)
	})
}
