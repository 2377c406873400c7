package chord

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
)

// busyShards counts the operations in progress in a node's shards and the callers that wait for them.
func busyShards(n *Node) (busy, callers int) {
	for _, d := range n.replica.Drivers() {
		d.ApplyAndWait(func(shard *register.Shard, _ register.Now) { busy += shard.Busy() })
		callers += d.Waiting()
	}
	return busy, callers
}

// TestCanceledCallersLeaveNoState checks that canceled calls leave no operations or waiters in the shards,
// with and without a quorum.
func TestCanceledCallersLeaveNoState(t *testing.T) {
	ringtest.Virtual(t, testCanceledCallersLeaveNoState)
}

func testCanceledCallersLeaveNoState(t *testing.T) {
	nodes := openRing(t, 3)
	client := openNode(t, Config{Name: "client", Role: RoleClient, Seeds: []string{nodes[0].GossipAddr()}})
	waitReady(t, client)
	run := func() {
		var wg sync.WaitGroup
		for c := range 60 {
			n := []*Node{nodes[0], client}[c%2]
			wg.Go(func() {
				ctx, cancel := context.WithTimeout(context.Background(), time.Duration(c)*time.Millisecond)
				defer cancel()
				for key := fmt.Sprint("k", c%9); ; {
					_, err := n.Put(ctx, key, nil, backend.PutOptions{})
					if err == nil {
						_, err = n.Get(ctx, key, backend.GetOptions{})
					}
					if err != nil {
						if code := backend.CodeOf(err); code != backend.Canceled && code != backend.NoQuorum && code != backend.UnknownOutcome {
							t.Errorf("unexpected error for a canceled call: %v", err)
						}
						return
					}
				}
			})
		}
		wg.Wait()
		for _, n := range []*Node{nodes[0], client} {
			// The node itself reads the ring's register periodically.
			eventually(t, func() bool { busy, callers := busyShards(n); return busy == 0 && callers == 0 }, "the shards of %s are idle", n.cfg.Name)
		}
	}
	run()
	require.NoError(t, nodes[1].Close())
	require.NoError(t, nodes[2].Close())
	run()
	_, err := nodes[0].Get(within(t, 300*time.Millisecond), "k0", backend.GetOptions{})
	require.Equal(t, backend.NoQuorum, backend.CodeOf(err))
}

// TestConflictReportsIndex checks that a failed compare-and-swap reports the key's current index.
func TestConflictReportsIndex(t *testing.T) { ringtest.Virtual(t, testConflictReportsIndex) }

func testConflictReportsIndex(t *testing.T) {
	n := openRing(t, 1)[0]
	index, err := n.Put(t.Context(), "k", nil, backend.PutOptions{})
	require.NoError(t, err)
	_, err = n.Put(t.Context(), "k", nil, backend.PutOptions{If: backend.IfIndex(index - 1)})
	var e *backend.Error
	require.ErrorAs(t, err, &e)
	require.Equal(t, index, e.Index)
	cas := backend.TxnOp{Verb: backend.VerbCAS, Key: "k", Index: index - 1}
	for _, ops := range [][]backend.TxnOp{{cas}, {{Verb: backend.VerbSet, Key: "other"}, cas}} {
		_, err = n.Txn(t.Context(), ops)
		require.ErrorAs(t, err, &e)
		require.Equal(t, index, e.Ops[0].Index)
	}
}

// TestContextErrorWithoutQuorum checks that a call that waits for a quorum wraps and quotes the context's
// error when the context ends. Hosts match on that text and treat any other error as a storage fault.
func TestContextErrorWithoutQuorum(t *testing.T) { ringtest.Virtual(t, testContextErrorWithoutQuorum) }

func testContextErrorWithoutQuorum(t *testing.T) {
	nodes := openMembers(t, 3, 3, nil)
	for _, n := range nodes {
		waitReady(t, n)
	}
	i := newInstance(nodes[0])
	defer i.keeper.Close()
	put(t, nodes[0], "k", "v")
	id := newSession(t, nodes[0], backend.SessionOptions{})
	held, err := i.Lock(within(t, testTimeout), backend.LockOptions{Key: "lock", Session: id})
	require.NoError(t, err)
	begin := func() backend.Tx {
		tx, err := i.Begin(within(t, testTimeout), backend.TxOptions{})
		require.NoError(t, err)
		return tx
	}
	reading, listing, writing := begin(), begin(), begin()
	require.NoError(t, writing.Put(within(t, testTimeout), "k", []byte("w"), backend.PutOptions{}))
	require.NoError(t, nodes[1].Close())
	require.NoError(t, nodes[2].Close())

	calls := map[string]func(ctx context.Context) error{
		"Get":     func(ctx context.Context) error { _, err := i.Get(ctx, "k", backend.GetOptions{}); return err },
		"Put":     func(ctx context.Context) error { _, err := i.Put(ctx, "k", nil, backend.PutOptions{}); return err },
		"Delete":  func(ctx context.Context) error { return i.Delete(ctx, "k", backend.DeleteOptions{}) },
		"Pop":     func(ctx context.Context) error { _, err := i.Pop(ctx, "k"); return err },
		"PopItem": func(ctx context.Context) error { _, err := i.PopItem(ctx); return err },
		"List":    func(ctx context.Context) error { _, err := i.List(ctx, backend.ListQuery{}); return err },
		"Txn": func(ctx context.Context) error {
			_, err := i.Txn(ctx, []backend.TxnOp{{Verb: backend.VerbSet, Key: "a"}, {Verb: backend.VerbDelete, Key: "k"}})
			return err
		},
		"Watch":          func(ctx context.Context) error { _, err := i.Watch(ctx, backend.WatchQuery{Prefix: "k"}); return err },
		"CreateSession":  func(ctx context.Context) error { _, err := i.CreateSession(ctx, backend.SessionOptions{}); return err },
		"RenewSession":   func(ctx context.Context) error { _, err := i.RenewSession(ctx, id); return err },
		"Session":        func(ctx context.Context) error { _, err := i.Session(ctx, id); return err },
		"Sessions":       func(ctx context.Context) error { _, err := i.Sessions(ctx); return err },
		"Fence":          func(ctx context.Context) error { return i.Fence(ctx, backend.FenceOf(held)) },
		"Lock":           func(ctx context.Context) error { _, err := i.Lock(ctx, backend.LockOptions{Key: "k"}); return err },
		"Unlock":         held.Unlock,
		"Tx.Get":         func(ctx context.Context) error { _, err := reading.Get(ctx, "k"); return err },
		"Tx.List":        func(ctx context.Context) error { _, err := listing.List(ctx, backend.ListQuery{}); return err },
		"Tx.Commit":      writing.Commit,
		"DestroySession": func(ctx context.Context) error { return i.DestroySession(ctx, id) },
	}
	seen := map[string]bool{}
	last := []string{"Tx.Commit", "DestroySession"} // these destroy state that the other calls use
	names := slices.DeleteFunc(slices.Sorted(maps.Keys(calls)), func(name string) bool { return slices.Contains(last, name) })
	for _, name := range slices.Concat(names, names, last) {
		ctx, cancel := context.WithCancel(t.Context())
		why := context.Canceled
		if seen[name] {
			ctx, cancel = context.WithTimeout(t.Context(), 20*time.Millisecond)
			why = context.DeadlineExceeded
		} else {
			time.AfterFunc(20*time.Millisecond, cancel)
		}
		seen[name] = true
		err := calls[name](ctx)
		t.Logf("%s: %v", name, err)
		require.ErrorIs(t, err, why, name)
		require.ErrorContains(t, err, why.Error(), name)
		cancel()
	}
}
