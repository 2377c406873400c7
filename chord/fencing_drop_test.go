package chord

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/fence"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
	"github.com/chord-plugin/chord-plugin/internal/problem"
)

// raiseAndUnlock takes a lock, raises its fence and releases the lock.
func raiseAndUnlock(t *testing.T, n *Node, key string) (backend.Fence, error) {
	t.Helper()
	ctx := within(t, testTimeout)
	s, err := n.CreateSession(ctx, backend.SessionOptions{LockDelay: backend.NoLockDelay})
	require.NoError(t, err)
	defer func() { require.NoError(t, n.DestroySession(ctx, s.ID)) }()
	res, err := n.Txn(ctx, []backend.TxnOp{{Verb: backend.VerbLock, Key: key, Session: s.ID}})
	require.NoError(t, err)
	f := backend.Fence{Key: key, Token: res.Results[0].Entry.LockToken}
	return f, n.Fence(ctx, f)
}

func mustDropFence(t *testing.T, n *Node, key string) {
	t.Helper()
	eventually(t, func() bool { // a busy machine may briefly make a member look down
		dropped, err := n.DropFence(within(t, testTimeout), key)
		if backend.CodeOf(err) == backend.NotReady {
			return false
		}
		require.NoError(t, err)
		require.True(t, dropped)
		return true
	}, "the fence of %s is dropped", key)
}

// TestDropFreesSlotPermanently checks that neither a restart nor a merge of an older fence table brings a
// dropped fence back.
func TestDropFreesSlotPermanently(t *testing.T) { ringtest.Virtual(t, testDropFreesSlotPermanently) }

func testDropFreesSlotPermanently(t *testing.T) {
	dirs := []string{t.TempDir(), t.TempDir(), t.TempDir()}
	nodes := openMembers(t, 3, 3, func(i int, cfg *Config) { cfg.Memory, cfg.DataDir = false, dirs[i] })
	var others []register.FenceEntry
	for i := range backend.MaxFences - 2 {
		at := register.Attempt{Token: 5, Number: 1}
		others = append(others, register.FenceEntry{Key: fmt.Sprint("other/", i), Try: at, Sealed: at})
	}
	for _, n := range nodes {
		waitReady(t, n)
		require.NoError(t, n.fencing.Learn(others))
	}
	for _, key := range []string{"first", "second"} {
		_, err := raiseAndUnlock(t, nodes[0], key)
		require.NoError(t, err)
	}
	_, err := raiseAndUnlock(t, nodes[0], "new")
	require.Equal(t, backend.TooLarge, backend.CodeOf(err))
	require.ErrorContains(t, err, "chord-plugin fence drop")

	before := nodes[0].fencing.EncodeTable()
	mustDropFence(t, nodes[1], "first")
	mustDropFence(t, nodes[2], "second")
	require.NoError(t, nodes[0].Close())
	nodes[0] = openNode(t, Config{Name: "m0", DataDir: dirs[0], Seeds: []string{nodes[1].GossipAddr()}})
	waitReady(t, nodes[0])
	for _, n := range nodes {
		require.NoError(t, n.fencing.MergeTable(before))
		all, err := n.Fences(within(t, testTimeout))
		require.NoError(t, err)
		require.Len(t, all, len(others), n.cfg.Name)
	}
	_, err = raiseAndUnlock(t, nodes[0], "new")
	require.NoError(t, err)
}

func TestDropReportsWhyItIsBlocked(t *testing.T) { ringtest.Virtual(t, testDropReportsWhyItIsBlocked) }

func testDropReportsWhyItIsBlocked(t *testing.T) {
	nodes := openRing(t, 3)
	f, err := raiseAndUnlock(t, nodes[0], "lock")
	require.NoError(t, err)
	require.NoError(t, nodes[2].Close())
	eventually(t, func() bool { return !nodes[0].core.Peers.Usable(nodes[2].core.ID.Node()) }, "m2 is detected as down")
	_, err = nodes[0].DropFence(within(t, testTimeout), "lock")
	require.Equal(t, backend.NotReady, backend.CodeOf(err))
	require.ErrorContains(t, err, "m2")
	f.Token--
	_, err = nodes[0].Put(within(t, testTimeout), "k", nil, backend.PutOptions{Fence: f})
	require.Equal(t, backend.Fenced, backend.CodeOf(err))
}

// TestUnfinishedDropEndsWithoutAllMembers checks that a member that fails after a drop has begun does not
// block the drop.
func TestUnfinishedDropEndsWithoutAllMembers(t *testing.T) {
	ringtest.Virtual(t, testUnfinishedDropEndsWithoutAllMembers)
}

func testUnfinishedDropEndsWithoutAllMembers(t *testing.T) {
	nodes := openRing(t, 3)
	f, err := raiseAndUnlock(t, nodes[0], "lock")
	require.NoError(t, err)
	begun := register.FenceEntry{Key: "lock", Drop: register.FenceDrop{}.Begin("lock", f.Token)}
	_, err = nodes[0].replica.Write(within(t, testTimeout), register.DropKey, register.Change{Kind: register.Put, Data: register.AppendFenceEntry(nil, &begun)})
	require.NoError(t, err)
	require.NoError(t, nodes[2].Close())

	mustDropFence(t, nodes[1], "lock")
	all, err := nodes[0].Fences(within(t, testTimeout))
	require.NoError(t, err)
	require.Empty(t, all)
}

// TestDropIsDurableBeforeAdmittedWrites covers a shard that learns of a drop before the rest of its member
// does. If the member then crashed with a former holder's write on disk and the fence still in its table,
// it would check that write against a seal that is older than the write.
func TestDropIsDurableBeforeAdmittedWrites(t *testing.T) {
	ringtest.Virtual(t, testDropIsDurableBeforeAdmittedWrites)
}

func testDropIsDurableBeforeAdmittedWrites(t *testing.T) {
	n := openRing(t, 1)[0]
	f, err := raiseAndUnlock(t, n, "lock")
	require.NoError(t, err)
	ended := register.FenceDrop{}.Begin("lock", f.Token).End(0).Entry()
	d := n.replica.Driver("k")
	d.ApplyAndWait(func(shard *register.Shard, now register.Now) { shard.Fence(now, []register.FenceEntry{ended}) })

	f.Token--
	_, err = n.replica.Write(within(t, testTimeout), "k", register.Change{Kind: register.Put, Fences: []register.Fence{register.Fence(f)}})
	require.NoError(t, err)
	require.Equal(t, []register.FenceEntry{ended}, n.core.Store.Fences())
}

// TestRestoreDuringDrop checks that a restore does not bring back a dropped fence, does not wait for an
// operator to finish a pending drop, and raises a fence that the pending drop cannot remove.
func TestRestoreDuringDrop(t *testing.T) { ringtest.Virtual(t, testRestoreDuringDrop) }

func testRestoreDuringDrop(t *testing.T) {
	nodes := openRing(t, 3)
	ctx := within(t, 6*testTimeout)
	_, err := raiseAndUnlock(t, nodes[0], "dropped")
	require.NoError(t, err)
	mustDropFence(t, nodes[0], "dropped")
	old, err := raiseAndUnlock(t, nodes[0], "lock")
	require.NoError(t, err)
	_, err = nodes[0].Put(ctx, "k", nil, backend.PutOptions{Fence: old})
	require.NoError(t, err)
	last, err := raiseAndUnlock(t, nodes[0], "lock")
	require.NoError(t, err)
	begun := register.FenceEntry{Key: "lock", Drop: nodes[0].fencing.LatestDrop().Begin("lock", last.Token)}
	_, err = nodes[0].replica.Write(ctx, register.DropKey, register.Change{Kind: register.Put, Data: register.AppendFenceEntry(nil, &begun)})
	require.NoError(t, err)
	require.NoError(t, nodes[0].fencing.Refresh(ctx, "lock"))

	_, err = nodes[1].Restore(ctx, replaceAll, backup("saved", nil))
	require.NoError(t, err)
	require.NoError(t, fence.FinishDrop(nodes[2].fencing.Ring(ctx), "lock"))
	for _, n := range nodes {
		all, err := n.Fences(ctx)
		require.NoError(t, err)
		require.Len(t, all, 1)
		require.Equal(t, "lock", all[0].Key)
		require.Greater(t, all[0].Token, last.Token)
	}
	_, err = nodes[1].Put(ctx, "k", nil, backend.PutOptions{Fence: last})
	require.Equal(t, backend.Fenced, backend.CodeOf(err))
}

func TestStatusWarnsBeforeTheLimitOfFences(t *testing.T) {
	ringtest.Virtual(t, testStatusWarnsBeforeTheLimitOfFences)
}

func testStatusWarnsBeforeTheLimitOfFences(t *testing.T) {
	n := openRing(t, 1)[0]
	var others []register.FenceEntry
	for i := range 767 {
		at := register.Attempt{Token: 5, Number: 1}
		others = append(others, register.FenceEntry{Key: fmt.Sprint("other/", i), Try: at, Sealed: at})
	}
	require.NoError(t, n.fencing.Learn(others))
	warnings := func() string { return fmt.Sprint(problem.In(status(t, n), ringadmin.SeverityWarning)) }
	require.NotContains(t, warnings(), "fence")

	_, err := raiseAndUnlock(t, n, "job")
	require.NoError(t, err)
	require.Contains(t, warnings(), "768 locks have a fence, and at 1024 no other lock can get one")
	mustDropFence(t, n, "job")
	require.NotContains(t, warnings(), "fence")
}

// A client hears of a drop only from the owners' replies, so its table still has the fence when it sends the write.
func TestClientThatMissedADropWritesNothing(t *testing.T) {
	t.Parallel()
	ringtest.Virtual(t, func(t *testing.T) {
		nodes := openRing(t, 3)
		for name, write := range map[string]func(*Node, backend.Fence) error{
			"put": func(n *Node, f backend.Fence) error {
				_, err := n.Put(within(t, testTimeout), "result", []byte("old"), backend.PutOptions{Fence: f})
				return err
			},
			"txn": func(n *Node, f backend.Fence) error {
				ops := setOps("old", "result", "other")
				ops[0].Fence = f
				_, err := n.Txn(within(t, testTimeout), ops)
				return err
			},
		} {
			client := openNode(t, Config{Name: name, Role: RoleClient, Seeds: []string{nodes[0].GossipAddr()}})
			waitReady(t, client)
			old, err := raiseAndUnlock(t, client, "lock")
			require.NoError(t, err)
			put(t, client, "result", "earlier")
			mustDropFence(t, nodes[0], "lock")
			put(t, nodes[1], "result", "new")
			require.True(t, client.fencing.Enforces(old))
			require.Equal(t, backend.Fenced, backend.CodeOf(write(client, old)), name)
			require.Equal(t, "new", get(t, nodes[2], "result"), name)
		}
	})
}
