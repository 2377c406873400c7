package chord

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/antientropy"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/repair"
	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
	"github.com/chord-plugin/chord-plugin/chord/internal/store"
)

// TestTombstonesAreCollected checks that tombstones are removed from every disk, but only while all owners
// are up, and that the deleted keys do not reappear.
func TestTombstonesAreCollected(t *testing.T) { ringtest.Virtual(t, testTombstonesAreCollected) }

func testTombstonesAreCollected(t *testing.T) {
	var nodes []*Node
	var configs []Config
	for i := range 5 {
		cfg := Config{Name: fmt.Sprint("m", i), DataDir: t.TempDir(), Expect: 5, tombstoneAge: 100 * time.Millisecond, ReapAfter: -1}
		if i > 0 {
			cfg.Seeds = []string{nodes[0].GossipAddr()}
		}
		configs = append(configs, cfg)
		nodes = append(nodes, openNode(t, cfg))
	}
	for _, n := range nodes {
		waitReady(t, n)
	}
	keys := numberedKeys("gone/", 400)
	fill(t, nodes, keys)
	fill(t, nodes, numberedKeys("kept/", 100))
	drop := func(keys []string) {
		ctx := within(t, testTimeout)
		require.NoError(t, core.ForEach(len(keys), func(i int) error { return nodes[i%4].Delete(ctx, keys[i], backend.DeleteOptions{}) }))
	}
	drop(keys[:200])
	for _, n := range nodes {
		// A busy member may have missed puts of the other keys, so its number of cells proves nothing.
		hasCell := func(key string) bool { return !ringtest.Held(t, n.core, key).Accepted.IsZero() }
		eventually(t, func() bool { return !slices.ContainsFunc(keys[:200], hasCell) }, "%s collects its tombstones", n.cfg.Name)
	}
	require.NoError(t, nodes[4].Close())
	drop(keys[200:])
	eventually(t, func() bool { return !nodes[0].core.Peers.Usable(nodes[4].core.ID.Node()) }, "the closed member is detected as down")
	require.Equal(t, 200, ringtest.CountCells(t, nodes[0].core, "gone/"), "tombstones were collected while an owner was down")
	configs[4].Seeds = []string{nodes[0].GossipAddr()}
	nodes[4] = openNode(t, configs[4])
	for _, n := range nodes {
		eventually(t, func() bool { return ringtest.CountCells(t, n.core, "gone/") == 0 }, "%s collects its tombstones", n.cfg.Name)
	}
	for i, n := range nodes {
		page, err := n.List(within(t, testTimeout), backend.ListQuery{})
		require.NoError(t, err)
		require.Len(t, page.Items, 100)
		require.Empty(t, get(t, n, keys[i]))
	}
	put(t, nodes[1], keys[0], "again")
	require.Equal(t, "again", get(t, nodes[3], keys[0]))
}

// No member of a service that is deployed every two minutes sees a tombstone for long, least of all with every owner up.
func TestTombstonesAgeWhileAnOwnerIsDown(t *testing.T) {
	ringtest.Virtual(t, func(t *testing.T) {
		var nodes []*Node
		for i := range 3 {
			cfg := Config{Name: fmt.Sprint("m", i), DataDir: t.TempDir(), Expect: 3, ReapAfter: -1}
			if i > 0 {
				cfg.Seeds = []string{nodes[0].GossipAddr()}
			}
			nodes = append(nodes, openNode(t, cfg))
		}
		for _, n := range nodes {
			waitReady(t, n)
		}
		keys := numberedKeys("gone/", 30)
		fill(t, nodes, keys)
		for _, key := range keys {
			require.NoError(t, nodes[0].Delete(within(t, testTimeout), key, backend.DeleteOptions{}))
		}
		for range 8 { // The member is never up for a tombstone's age, nor down for less than the time between two passes.
			require.NoError(t, nodes[2].Close())
			require.NoError(t, core.Sleep(t.Context(), time.Minute))
			nodes[2] = openNode(t, nodes[2].cfg)
			require.NoError(t, core.Sleep(t.Context(), time.Minute))
		}
		require.Zero(t, ringtest.CountCells(t, nodes[0].core, "gone/"))
	})
}

// TestOrphanedIntentsAreResolved checks that an intent that arrives after its transaction was finished and
// collected is eventually removed, even if the key is never read.
func TestOrphanedIntentsAreResolved(t *testing.T) {
	ringtest.Virtual(t, testOrphanedIntentsAreResolved)
}

func testOrphanedIntentsAreResolved(t *testing.T) {
	nodes := openMembers(t, 3, 3, func(_ int, c *Config) { c.tombstoneAge = 100 * time.Millisecond })
	put(t, nodes[0], "there", "v")
	r := nodes[0].replica.Registers(within(t, testTimeout))
	at, err := r.NewID()
	require.NoError(t, err)
	for _, key := range []string{"there", "absent"} {
		_, err := r.Change(key, register.Change{Kind: register.Place, Txn: register.TxnID{Start: at}, Data: make([]byte, 1000)})
		require.NoError(t, err)
	}
	for _, n := range nodes {
		eventually(t, func() bool {
			there, _, err := n.core.Store.Load("there")
			require.NoError(t, err)
			return there.Value.Intent == nil && ringtest.CountCells(t, n.core, "absent") == 0
		}, "%s resolves the orphaned intents", n.cfg.Name)
	}
	require.Equal(t, "v", get(t, nodes[1], "there"))
}

// TestIntentOnADeletedKeyIsRepaired checks that a deleted key with an intent does not count as a tombstone,
// so that repair copies it to an owner that lacks it.
func TestIntentOnADeletedKeyIsRepaired(t *testing.T) {
	ringtest.Virtual(t, testIntentOnADeletedKeyIsRepaired)
}

func testIntentOnADeletedKeyIsRepaired(t *testing.T) {
	n := openRing(t, 1)[0]
	put(t, n, "gone", "v")
	require.NoError(t, n.Delete(within(t, testTimeout), "gone", backend.DeleteOptions{}))
	abandonTxn(t, n, register.Committed, "new", "gone")
	page, err := n.core.Store.Scan(t.Context(), store.ScanOptions{Prefix: "gone"})
	require.NoError(t, err)
	require.False(t, page.Cells[0].Cell.Value.Live)
	require.False(t, page.Cells[0].Cell.Value.IsTombstone())
	var copies repair.PageReply
	require.NoError(t, n.core.Mesh.Call(within(t, testTimeout), n.ID().Node(), core.CallPage, &repair.PageRequest{Epoch: 1, For: n.ID().Bytes()}, &copies))
	require.True(t, slices.ContainsFunc(copies.Copies, func(c antientropy.Note) bool { return c.Key == "gone" && c.Live }))
}

// TestTransactionStatusesAreCollected checks that finished transactions leave no status records on disk.
func TestTransactionStatusesAreCollected(t *testing.T) {
	ringtest.Virtual(t, testTransactionStatusesAreCollected)
}

func testTransactionStatusesAreCollected(t *testing.T) {
	nodes := openMembers(t, 3, 3, func(_ int, cfg *Config) { cfg.tombstoneAge = 100 * time.Millisecond })
	for _, n := range nodes {
		waitReady(t, n)
	}
	for i := range 20 {
		_, err := nodes[i%3].Txn(within(t, testTimeout), setOps("v", "k/1", "k/2"))
		require.NoError(t, err)
	}
	for _, n := range nodes {
		eventually(t, func() bool { return ringtest.CountCells(t, n.core, register.TxnPrefix) == 0 }, "%s collects its status records", n.cfg.Name)
	}
}
