package kv

import (
	"context"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/fencing"
	"github.com/chord-plugin/chord-plugin/chord/internal/list"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/listing"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/replica"
	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
	"github.com/chord-plugin/chord-plugin/chord/internal/store"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// A sweptRing is the client of a ring in which a session with many keys has ended. The member releases one of them
// before it answers each request for changes, like a sweep that outlasts all rounds of a listing.
type sweptRing struct {
	*node
	lister *list.Lister
}

func openSweptRing(t *testing.T, keys []string) sweptRing {
	unswept := make(chan store.Held, len(keys))
	client := ringtest.Open(t, ringtest.Options{Members: 1, Clients: 1}, func(n *ringtest.Node) sweptRing {
		lister := list.New(n.Core, n.Replica)
		n.Replica.SetHooks(replica.Hooks{OnReady: func(register.Ready) {}, OnBehind: func([]ring.Node) {}, Scan: lister.ScanRange})
		core.HandleCall(n.Core, core.CallScan, lister.OnScan)
		core.HandleCall(n.Core, core.CallChanges, func(ctx context.Context, req *listing.ChangesRequest) (*listing.ChangesReply, error) {
			select {
			case held := <-unswept:
				if err := n.Replica.Coordinator().Release(n.Replica.Registers(ctx), held.Key, held.Session); err != nil {
					return nil, err
				}
			default:
			}
			return lister.OnChanges(ctx, req)
		})
		service := New(n.Core, n.Replica, lister, fencing.New(n.Core, n.Replica, lister), nil, Options{MaxSessions: MaxSessions})
		service.RegisterHandlers()
		return sweptRing{&node{n, service}, lister}
	})[1]

	ctx := ringtest.Within(t, ringtest.Timeout)
	s, err := client.kv.CreateSession(ctx, backend.SessionOptions{LockDelay: backend.NoLockDelay})
	require.NoError(t, err)
	for batch := range slices.Chunk(keys, 100) {
		var ops []backend.TxnOp
		for _, key := range batch {
			ops = append(ops, backend.TxnOp{Verb: backend.VerbLock, Key: key, Session: s.ID})
		}
		_, err := client.kv.Txn(ctx, ops)
		require.NoError(t, err)
	}
	_, err = client.Replica.Registers(ctx).Change(register.SessionKey(s.ID), register.Change{Kind: register.End})
	require.NoError(t, err)
	for _, key := range keys {
		unswept <- store.Held{Session: s.ID, Key: key}
	}
	return client
}

func TestListDuringSweep(t *testing.T) {
	keys := ringtest.Keys("k/", 300)
	q := backend.ListQuery{Prefix: "k/", Values: true}
	requireReleased := func(t *testing.T, res *backend.ListResult) {
		require.Equal(t, keys, res.Names())
		for _, item := range res.Items {
			require.Empty(t, item.Entry.Session, item.Name)
		}
	}
	t.Run("alone", func(t *testing.T) {
		ringtest.Virtual(t, func(t *testing.T) {
			res, err := openSweptRing(t, keys).lister.List(ringtest.Within(t, ringtest.Timeout), q)
			require.NoError(t, err)
			requireReleased(t, res)
		})
	})
	t.Run("in a transaction", func(t *testing.T) {
		ringtest.Virtual(t, func(t *testing.T) {
			ctx := ringtest.Within(t, ringtest.Timeout)
			tx, err := openSweptRing(t, keys).kv.Begin(ctx, backend.TxOptions{})
			require.NoError(t, err)
			res, err := tx.List(ctx, q)
			require.NoError(t, err)
			requireReleased(t, res)
			require.NoError(t, tx.Commit(ctx))
		})
	})
}
