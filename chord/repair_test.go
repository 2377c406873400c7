package chord

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
	"github.com/chord-plugin/chord-plugin/gossip"
)

// TestRestartedMemberCatchesUp checks that anti-entropy alone, without any reads, delivers the puts and
// deletes that a member missed while it was down.
func TestRestartedMemberCatchesUp(t *testing.T) { ringtest.Virtual(t, testRestartedMemberCatchesUp) }

func testRestartedMemberCatchesUp(t *testing.T) {
	dir := t.TempDir()
	nodes := openMembers(t, 3, 3, func(i int, cfg *Config) {
		if i == 2 {
			cfg.Memory, cfg.DataDir = false, dir
		}
	})
	for _, n := range nodes {
		waitReady(t, n)
	}
	keys := numberedKeys("k/", 90)
	fill(t, nodes, keys[:60])
	ringtest.AwaitInSync(t, cores(nodes), keys[:60])
	awaitRepairRound(t, nodes)
	require.NoError(t, nodes[2].Close())

	fill(t, nodes[:2], keys[60:])
	for i, key := range keys[:40] {
		if i < 20 {
			require.NoError(t, nodes[0].Delete(within(t, testTimeout), key, backend.DeleteOptions{}))
		} else {
			put(t, nodes[1], key, "changed")
		}
	}
	back := openNode(t, Config{Name: "m2", DataDir: dir, Seeds: []string{nodes[0].GossipAddr()}})
	waitReady(t, back)
	nodes[2] = back
	ringtest.AwaitInSync(t, cores(nodes), keys)
	awaitRepairRound(t, nodes)
	for i, key := range keys {
		require.Equal(t, i >= 20, ringtest.Held(t, back.core, key).Live, key)
	}
	require.NotZero(t, status(t, back).Repair.Received)
	eventually(t, func() bool { return !status(t, back).Repair.Running }, "anti-entropy is idle")
	// Two members are compared again when either of them restarts.
	nodes[0].repair.OnGossip(gossip.Node{ID: back.core.ID, Boot: 1 << 60, State: gossip.Alive})
	require.Contains(t, status(t, nodes[0]).Repair.Behind, "m2")
	nodes[2].repair.OnGossip(gossip.Node{ID: nodes[0].core.ID, Boot: 1 << 60, State: gossip.Alive})
	awaitRepairRound(t, nodes)
}

// verify requests one page of Verify.
func verify(t testing.TB, n *Node, q ringadmin.VerifyQuery) *ringadmin.VerifyPage {
	t.Helper()
	page, err := n.Verify(within(t, testTimeout), q)
	require.NoError(t, err)
	return page
}

// TestVerifyFindsLostCopies checks that Verify finds and repairs lost copies, on a member and on a client.
func TestVerifyFindsLostCopies(t *testing.T) { ringtest.Virtual(t, testVerifyFindsLostCopies) }

func testVerifyFindsLostCopies(t *testing.T) {
	nodes := openRing(t, 3)
	client := openNode(t, Config{Name: "client", Role: RoleClient, Seeds: []string{nodes[0].GossipAddr()}})
	waitReady(t, client)
	keys := numberedKeys("k/", 40)
	fill(t, nodes, keys)
	ringtest.AwaitInSync(t, cores(nodes), keys)
	awaitRepairRound(t, nodes)
	require.Equal(t, &ringadmin.VerifyPage{Keys: 40}, verify(t, client, ringadmin.VerifyQuery{}))

	for i, n := range []*Node{client, nodes[0], nodes[2]} {
		lost := keys[10*i : 10*i+3]
		eventually(t, func() bool { // retry if background anti-entropy repairs them first
			ringtest.DropCells(t, nodes[1].core, lost)
			page := verify(t, n, ringadmin.VerifyQuery{})
			require.Equal(t, 40, page.Keys)
			if len(page.Problems) < 3 {
				return false
			}
			require.Equal(t, ringadmin.KeyProblem{Key: lost[0], Missing: []string{"m1"}, Copies: 2, Owners: 3}, page.Problems[0])
			page = verify(t, n, ringadmin.VerifyQuery{Repair: true})
			repaired := page.Repaired
			page.Repaired = 0
			require.Equal(t, &ringadmin.VerifyPage{Keys: 40}, page)
			return repaired == 3
		}, "Verify finds and repairs the lost copies")
		require.Empty(t, verify(t, n, ringadmin.VerifyQuery{}).Problems)
		for _, key := range lost {
			eventually(t, func() bool { return ringtest.Held(t, nodes[1].core, key).Live }, "the copy of %s is restored", key)
		}
	}
}

// TestVerifyPagination checks that the pages cover every key exactly once, including the ring's own
// register.
func TestVerifyPagination(t *testing.T) { ringtest.Virtual(t, testVerifyPagination) }

func testVerifyPagination(t *testing.T) {
	nodes := openRing(t, 2)
	nodes = append(nodes, join(t, nodes[0], "m2")...)
	awaitMembers(t, nodes, "m0", "m1", "m2")
	keys := numberedKeys("k/", 300)
	fill(t, nodes, keys)
	ringtest.AwaitInSync(t, cores(nodes), keys)
	suspendRepair(t, nodes)
	ringtest.DropCells(t, nodes[0].core, []string{keys[150], keys[299]})
	seen, pages := 0, 0
	var found []string
	for q := (ringadmin.VerifyQuery{Limit: 120}); ; pages++ {
		page := verify(t, nodes[1], q)
		require.LessOrEqual(t, page.Keys, 120)
		seen += page.Keys
		for _, p := range page.Problems {
			found = append(found, p.Key)
		}
		if q.After = page.Next; !page.More {
			break
		}
	}
	require.Equal(t, 301, seen)
	require.Equal(t, 2, pages)
	require.Equal(t, []string{keys[150], keys[299]}, found)
	_, err := nodes[0].Verify(t.Context(), ringadmin.VerifyQuery{Limit: -1})
	require.Equal(t, backend.Invalid, backend.CodeOf(err))
}

// TestVerifyReportsUnreachableMemberOnce checks that an unreachable member is reported once instead of for
// each key that it owns.
func TestVerifyReportsUnreachableMemberOnce(t *testing.T) {
	ringtest.Virtual(t, testVerifyReportsUnreachableMemberOnce)
}

func testVerifyReportsUnreachableMemberOnce(t *testing.T) {
	nodes := openRing(t, 3)
	put(t, nodes[0], "k", "v")
	put(t, nodes[0], "lost", "v")
	ringtest.AwaitInSync(t, cores(nodes), []string{"k", "lost"})
	suspendRepair(t, nodes)
	require.NoError(t, nodes[1].Close())
	ringtest.DropCells(t, nodes[0].core, []string{"lost"})
	problem := ringadmin.KeyProblem{Key: "lost", Missing: []string{"m0"}, Copies: 1, Owners: 3}
	require.Equal(t, &ringadmin.VerifyPage{Keys: 2, Problems: []ringadmin.KeyProblem{problem}, Silent: []string{"m1"}}, verify(t, nodes[2], ringadmin.VerifyQuery{}))
	require.Equal(t, &ringadmin.VerifyPage{Keys: 2, Repaired: 1, Silent: []string{"m1"}}, verify(t, nodes[2], ringadmin.VerifyQuery{Repair: true}))
}

// TestVerifyUnderWrites checks that Verify does not report constantly changing keys as problems.
func TestVerifyUnderWrites(t *testing.T) { ringtest.Virtual(t, testVerifyUnderWrites) }

func testVerifyUnderWrites(t *testing.T) {
	nodes := openRing(t, 3)
	keys := numberedKeys("k/", 20)
	fill(t, nodes, keys)
	stop, stopped := make(chan struct{}), make(chan error, 1)
	ctx := within(t, testTimeout)
	go func() {
		for {
			select {
			case <-stop:
				stopped <- nil
				return
			default:
			}
			err := core.ForEach(len(keys), func(i int) error {
				_, err := nodes[i%3].Put(ctx, keys[i], []byte("w"), backend.PutOptions{})
				return err
			})
			if err != nil {
				stopped <- err
				return
			}
		}
	}()
	for range 3 {
		require.Empty(t, verify(t, nodes[0], ringadmin.VerifyQuery{}).Problems)
	}
	close(stop)
	require.NoError(t, <-stopped)
}

// TestVerifyDeletedKeys checks that Verify accepts a tombstone that some owners have already collected, but
// reports an owner that missed the delete.
func TestVerifyDeletedKeys(t *testing.T) { ringtest.Virtual(t, testVerifyDeletedKeys) }

func testVerifyDeletedKeys(t *testing.T) {
	nodes := openRing(t, 3)
	put(t, nodes[0], "k", "v")
	ringtest.AwaitInSync(t, cores(nodes), []string{"k"})
	suspendRepair(t, nodes)
	old, _, err := nodes[1].core.Store.Load("k")
	require.NoError(t, err)
	require.NoError(t, nodes[0].Delete(within(t, testTimeout), "k", backend.DeleteOptions{}))
	ringtest.AwaitInSync(t, cores(nodes), []string{"k"})
	ringtest.DropCells(t, nodes[1].core, []string{"k"})
	require.Equal(t, &ringadmin.VerifyPage{Keys: 1}, verify(t, nodes[0], ringadmin.VerifyQuery{}))
	ringtest.WriteCells(t, nodes[1].core, []register.Write{{Seq: 1, Key: "k", Cell: old}})
	problem := ringadmin.KeyProblem{Key: "k", Behind: []string{"m1"}, Copies: 2, Owners: 3}
	require.Equal(t, &ringadmin.VerifyPage{Keys: 1, Problems: []ringadmin.KeyProblem{problem}}, verify(t, nodes[0], ringadmin.VerifyQuery{}))
	require.Equal(t, &ringadmin.VerifyPage{Keys: 1, Repaired: 1}, verify(t, nodes[0], ringadmin.VerifyQuery{Repair: true}))
	eventually(t, func() bool { return !ringtest.Held(t, nodes[1].core, "k").Live }, "the owner receives the delete")
}
