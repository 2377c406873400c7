package chord

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
	"github.com/chord-plugin/chord-plugin/internal/admission"
)

// Keys expire as fast as the ring can delete them, and a session does not wait for them.
func TestExpiringKeysDelayNoSession(t *testing.T) {
	ringtest.Virtual(t, func(t *testing.T) {
		n, ctx := openRing(t, 3)[0], t.Context()
		for keys := range slices.Chunk(numberedKeys("short/", 3000), backend.MaxTxnOps) {
			var ops []backend.TxnOp
			for _, key := range keys {
				ops = append(ops, backend.TxnOp{Verb: backend.VerbSet, Key: key, ExpiresAfter: backend.MinTTL})
			}
			_, err := n.Txn(ctx, ops)
			require.NoError(t, err)
		}
		id := newSession(t, n, backend.SessionOptions{TTL: backend.MinTTL})
		<-time.After(backend.MinTTL + 2*time.Second)
		s, err := n.Session(ctx, id)
		require.NoError(t, err)
		require.Nil(t, s)
		left, err := n.List(ctx, backend.ListQuery{})
		require.NoError(t, err)
		require.Zero(t, len(left.Items))
	})
}

// While a node is full, a transaction is refused before it starts, and renewals and locks still succeed.
func TestFullNodeShedsTransactions(t *testing.T) {
	ringtest.Virtual(t, func(t *testing.T) {
		n, ctx := openRing(t, 3)[0], t.Context()
		id := newSession(t, n, backend.SessionOptions{TTL: time.Hour})
		tx, err := n.Begin(ctx, backend.TxOptions{})
		require.NoError(t, err)
		require.NoError(t, tx.Put(ctx, "c", nil, backend.PutOptions{}))
		for range admission.MaxConcurrent {
			pass, err := n.replica.Admit(ctx, "")
			require.NoError(t, err)
			defer pass.Leave()
		}
		const timeout = 50 * time.Millisecond
		_, err = n.RenewSession(within(t, timeout), id)
		require.NoError(t, err)
		require.ErrorIs(t, backend.Update(within(t, timeout), n, map[string][]byte{"a": nil, "b": nil}), backend.ErrNotReady)
		require.ErrorIs(t, tx.Commit(within(t, timeout)), backend.ErrNotReady)
		_, err = n.List(within(t, timeout), backend.ListQuery{})
		require.ErrorIs(t, err, backend.ErrNotReady)
		_, err = n.Txn(within(t, timeout), []backend.TxnOp{{Verb: backend.VerbLock, Key: "lock", Session: id}})
		require.NoError(t, err)
		require.Equal(t, []string{"lock"}, listNames(t, n, backend.ListQuery{}))
	})
}
