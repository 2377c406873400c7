package pgsocket

import (
	"cmp"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/host/hostkeys"
)

func TestFenceAppliesToAllWritesOfOneKeyspace(t *testing.T) {
	ctx, ring := t.Context(), newRing(t)
	own, other := newKeyspace(ring, testPrefix), newKeyspace(ring, "other/")
	raise := func(k keyspace, prefix string) backend.Fence {
		lock, err := ring.Lock(ctx, backend.LockOptions{Key: prefix + hostkeys.ActiveLock, Own: backend.SessionOptions{TTL: hostTTL}})
		require.NoError(t, err)
		fence := backend.Fence{Key: hostkeys.ActiveLock, Token: lock.Token()}
		require.NoError(t, k.Fence(ctx, fence))
		require.NoError(t, lock.Unlock(ctx))
		return fence
	}
	old := raise(other, "other/")
	raise(own, testPrefix)

	commit := func(k keyspace, write func(backend.Tx) error) error {
		tx, err := k.Begin(ctx, backend.TxOptions{})
		require.NoError(t, err)
		return cmp.Or(write(tx), tx.Commit(ctx))
	}
	for name, write := range map[string]func(keyspace) error{
		"put": func(k keyspace) error {
			_, err := k.Put(ctx, "key", nil, backend.PutOptions{Fence: old})
			return err
		},
		"delete": func(k keyspace) error { return k.Delete(ctx, "key", backend.DeleteOptions{Fence: old}) },
		"one-shot transaction": func(k keyspace) error {
			_, err := k.Txn(ctx, []backend.TxnOp{{Verb: backend.VerbSet, Key: "key", Fence: old}})
			return err
		},
		"put in a transaction": func(k keyspace) error {
			return commit(k, func(tx backend.Tx) error { return tx.Put(ctx, "key", nil, backend.PutOptions{Fence: old}) })
		},
		"delete in a transaction": func(k keyspace) error {
			return commit(k, func(tx backend.Tx) error { return tx.Delete(ctx, "key", backend.DeleteOptions{Fence: old}) })
		},
	} {
		require.Equal(t, backend.Fenced, backend.CodeOf(write(own)), name)
		require.NoError(t, write(other), name)
	}
}
