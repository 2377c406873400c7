package ringtest

import (
	"context"
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/antientropy"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/store"
)

// Held returns the accepted ballot and the liveness of a key in a member's store.
func Held(t testing.TB, c *core.Core, key string) antientropy.CellState {
	t.Helper()
	cell, _, err := c.Store.Load(key)
	require.NoError(t, err)
	return antientropy.CellState{Accepted: cell.Accepted, Live: cell.Value.Live}
}

// AwaitInSync waits until all members hold the same cell for each key.
func AwaitInSync(t testing.TB, members []*core.Core, keys []string) {
	t.Helper()
	for _, key := range keys {
		var all []antientropy.CellState
		Eventually(t, func() bool {
			all = all[:0]
			for _, c := range members {
				all = append(all, Held(t, c, key))
			}
			return !slices.ContainsFunc(all, func(h antientropy.CellState) bool { return h != all[0] })
		}, "all members hold the same cell for %q: %v", key, &all)
	}
}

// CountCells counts a member's cells under a prefix, tombstones included.
func CountCells(t testing.TB, c *core.Core, prefix string) int {
	t.Helper()
	count, after := 0, ""
	for more := true; more; {
		page, err := c.Store.Scan(context.Background(), store.ScanOptions{Prefix: prefix, After: after})
		require.NoError(t, err)
		if count += len(page.Cells); len(page.Cells) > 0 {
			after = page.Cells[len(page.Cells)-1].Key
		}
		more = page.More
	}
	return count
}

// WriteCells writes directly to a member's store, bypassing its shards.
func WriteCells(t testing.TB, c *core.Core, writes []register.Write) {
	t.Helper()
	require.NoError(t, c.AwaitDurable(Within(t, Timeout))) // wait until the shards know that their writes are durable
	done := make(chan error, 1)
	c.Store.Commit(0, writes, func(_ uint64, err error) { done <- err })
	require.NoError(t, <-done)
}

// DropCells removes cells directly from a member's store, bypassing its shards.
func DropCells(t testing.TB, c *core.Core, keys []string) {
	t.Helper()
	var writes []register.Write
	for i, key := range keys {
		writes = append(writes, register.Write{Seq: uint64(i + 1), Key: key, Drop: true})
	}
	WriteCells(t, c, writes)
}

// CloneCell gives all members n more keys, each with the cell that the first member holds for key. That is
// much faster than writing them. The new keys are key + "/0000000" and so on.
func CloneCell(t testing.TB, members []*core.Core, key string, n int) {
	t.Helper()
	cell, ok, err := members[0].Store.Load(key)
	require.NoError(t, err)
	require.True(t, ok)
	const batch = 1000
	for _, c := range members {
		for i := 0; i < n; i += batch {
			writes := map[int][]register.Write{}
			for j := i; j < min(i+batch, n); j++ {
				clone := fmt.Sprintf("%s/%07d", key, j)
				shard := c.Store.Shard(clone)
				writes[shard] = append(writes[shard], register.Write{Key: clone, Cell: cell})
			}
			done := make(chan error, len(writes))
			for shard, w := range writes {
				c.Store.Commit(shard, w, func(_ uint64, err error) { done <- err })
			}
			for range writes {
				require.NoError(t, <-done)
			}
		}
	}
}

// CompareAll runs an anti-entropy comparison over all keys.
func CompareAll(c *antientropy.Comparison) (err error) {
	for after, more := "", true; more && err == nil; {
		after, more, err = c.Next(after)
	}
	return err
}
