package kv

import (
	"fmt"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
)

// TestWritesThatCheckALock runs writers at every member that all check one lock, as Vault does. Their votes
// overlap all the time. The session must still be renewed and ended, and no write may follow its end.
func TestWritesThatCheckALock(t *testing.T) {
	const writers = 12
	nodes := openRing(t, 3)
	ctx, kv := ringtest.Within(t, 4*ringtest.Timeout), nodes[0].kv
	session, err := kv.CreateSession(ctx, backend.SessionOptions{})
	require.NoError(t, err)
	_, err = kv.Txn(ctx, []backend.TxnOp{{Verb: backend.VerbLock, Key: "lock", Session: session.ID}})
	require.NoError(t, err)

	keys := ringtest.Keys("k/", writers)
	var wg sync.WaitGroup
	var acknowledged [writers]atomic.Int64
	var errs [writers]error
	for w := range writers {
		wg.Go(func() {
			for errs[w] == nil {
				_, errs[w] = nodes[w%len(nodes)].kv.Txn(ctx, []backend.TxnOp{
					{Verb: backend.VerbCheckSession, Key: "lock", Session: session.ID},
					{Verb: backend.VerbSet, Key: keys[w], Value: fmt.Append(nil, acknowledged[w].Load()+1)},
				})
				if errs[w] == nil {
					acknowledged[w].Add(1)
				}
			}
		})
	}
	for _, key := range keys {
		ringtest.Eventually(t, func() bool {
			_, err := kv.RenewSession(ctx, session.ID)
			require.NoError(t, err)
			v, err := nodes[0].Replica.Registers(ctx).Read(key)
			return err == nil && v.Live && !v.Hidden // placing or applying an intent is a hidden write
		}, "%s is written by a vote", key)
	}
	require.NoError(t, kv.DestroySession(ctx, session.ID))
	values := make([]string, writers)
	for w, key := range keys {
		e, err := kv.Get(ctx, key, backend.GetOptions{})
		require.NoError(t, err)
		values[w] = string(e.Value)
	}
	wg.Wait()
	for w := range writers {
		require.Equal(t, backend.Conflict, backend.CodeOf(errs[w]), "%v", errs[w])
		require.Equal(t, values[w], strconv.FormatInt(acknowledged[w].Load(), 10), "the writes of %s", keys[w])
	}
}
