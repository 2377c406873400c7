package barrier_test

import (
	"bytes"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/internal/fencing"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
	"github.com/chord-plugin/chord-plugin/internal/base/ringkeys"
	"github.com/chord-plugin/chord-plugin/internal/testutil/simnet"
)

func openWithClient(t *testing.T) (members []*member, client *member) {
	nodes := openNodes(t, ringtest.Options{Members: 3, Clients: 1}, func(*member) {})
	return nodes[:3], nodes[3]
}

// Only the members know of the newer fence. The client knows of the earlier one, and relies on it because it is a server's. It
// would otherwise check the lock itself.
func forwardedCommitKeepsFence(t *testing.T) {
	members, client := openWithClient(t)
	learn := func(m *member, token uint64) {
		entry := register.FenceEntry{Key: ringkeys.HostLock, Try: register.Attempt{Token: token, Number: 1}}
		require.NoError(t, m.fencing.MergeTable(fencing.Table{register.AppendFenceEntry(nil, &entry)}))
	}
	outdated := backend.Fence{Key: ringkeys.HostLock, Token: 6}
	for _, m := range members {
		learn(m, outdated.Token+1)
	}
	learn(client, outdated.Token)
	tx, err := client.kv.Begin(client.ctx, backend.TxOptions{})
	require.NoError(t, err)
	for _, key := range []string{"a", "b"} {
		require.NoError(t, tx.Put(client.ctx, key, []byte("v"), backend.PutOptions{Fence: outdated}))
	}
	require.ErrorIs(t, tx.Commit(client.ctx), backend.ErrFenced)
	require.Empty(t, members[0].Get(t, "a"))
}

// The transaction commits, but its reply is lost. A second run would find that the keys exist, and report that it
// has changed nothing.
func forwardedTxnRunsOnce(t *testing.T) {
	members, client := openWithClient(t)
	const value = "the value of a forwarded transaction"
	var runner atomic.Value // the name of the member that was sent the transaction
	ringtest.SetRoute(t, func(p simnet.Packet) (time.Duration, bool) {
		if p.From == client.Core.Name && bytes.Contains(p.Data, []byte(value)) {
			runner.CompareAndSwap(nil, p.To)
		}
		return ringtest.LinkDelay, p.From != runner.Load() || p.To != client.Core.Name
	})
	_, err := client.kv.Txn(client.ctx, []backend.TxnOp{
		{Verb: backend.VerbCAS, Key: "a", Value: []byte(value)},
		{Verb: backend.VerbCAS, Key: "b", Value: []byte(value)},
	})
	require.Equal(t, value, members[0].Get(t, "a"))
	require.ErrorIs(t, err, backend.ErrUnknownOutcome)
}
