package chord

import (
	"bytes"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
)

// blockValues holds the values of the keys "0" to "9". Each is in a block of its own, and too large for the
// cell cache.
type blockValues [10][]byte

func openWithTables(t *testing.T, members int) (nodes []*Node, values *blockValues) {
	return openWithTablesAt(t, members, 0)
}

// openWithTablesAt holds the ring at a level, unless that is 0.
func openWithTablesAt(t *testing.T, members, level int) (nodes []*Node, values *blockValues) {
	nodes = openMembers(t, members, members, func(_ int, cfg *Config) {
		cfg.Memory, cfg.DataDir, cfg.level = false, t.TempDir(), level
	})
	values = &blockValues{}
	require.NoError(t, core.Sleep(t.Context(), 5*time.Second))
	for i := range values {
		values[i] = make([]byte, 5000)
		rand.Read(values[i])
		_, err := nodes[0].Put(within(t, testTimeout), fmt.Sprint(i), values[i], backend.PutOptions{})
		require.NoError(t, err)
	}
	require.NoError(t, core.Sleep(t.Context(), time.Second))
	require.Empty(t, verifyDisks(t, nodes[0]))
	return nodes, values
}

func verifyDisks(t *testing.T, n *Node) []ringadmin.DiskReport {
	page, err := n.Verify(within(t, testTimeout), ringadmin.VerifyQuery{})
	require.NoError(t, err)
	require.Empty(t, page.Problems)
	return page.Disks
}

// flip changes one bit of a key's value in the tables of n.
func (v *blockValues) flip(t *testing.T, n *Node, key int) {
	v.damage(t, n, key, func(table []byte, at int) { table[at] ^= 1 })
}

// wipeTable overwrites the tables of n that hold a key's value.
func (v *blockValues) wipeTable(t *testing.T, n *Node, key int) {
	v.damage(t, n, key, func(table []byte, _ int) { clear(table) })
}

func (v *blockValues) damage(t *testing.T, n *Node, key int, change func(table []byte, at int)) {
	paths, err := filepath.Glob(filepath.Join(n.cfg.DataDir, "db", "*.sst"))
	require.NoError(t, err)
	for _, path := range paths {
		table, err := os.ReadFile(path)
		require.NoError(t, err)
		if at := bytes.Index(table, v[key][100:116]); at >= 0 {
			change(table, at)
			require.NoError(t, os.WriteFile(path, table, 0o600))
		}
	}
}

// flipHeads damages the tables that name the keys of a node that is closed.
func flipHeads(t *testing.T, n *Node) {
	const headRow = 'M'
	dir := filepath.Join(n.cfg.DataDir, "db")
	db, err := pebble.Open(dir, &pebble.Options{ReadOnly: true})
	require.NoError(t, err)
	levels, err := db.SSTables()
	require.NoError(t, errors.Join(err, db.Close()))
	heads := slices.DeleteFunc(slices.Concat(levels...), func(s pebble.SSTableInfo) bool { return s.Smallest.UserKey[0] != headRow })
	require.NotEmpty(t, heads)
	for _, s := range heads {
		path := filepath.Join(dir, s.BackingSSTNum.String()+".sst")
		table, err := os.ReadFile(path)
		require.NoError(t, err)
		table[0] ^= 1
		require.NoError(t, os.WriteFile(path, table, 0o600))
	}
}

// restartFlipped stops all nodes, damages keys[i] at node i, and starts them again.
func (v *blockValues) restartFlipped(t *testing.T, nodes []*Node, keys ...int) {
	for i, n := range nodes {
		require.NoError(t, n.Close())
		v.flip(t, n, keys[i])
	}
	for i, n := range nodes {
		nodes[i] = startAgain(t, n, nodes...)
	}
}

func (v *blockValues) requireKey(t *testing.T, n *Node, key int, stale bool) {
	e, err := n.Get(within(t, testTimeout), fmt.Sprint(key), backend.GetOptions{Stale: stale})
	require.NoError(t, err)
	require.Equal(t, v[key], e.Value)
}

func TestVerifyRepairsDamageBehindTheCaches(t *testing.T) {
	t.Parallel()
	ringtest.Virtual(t, func(t *testing.T) {
		nodes, values := openWithTables(t, 3)
		values.flip(t, nodes[2], 4)
		disks := verifyDisks(t, nodes[0])
		require.Len(t, disks, 1)
		require.Equal(t, nodes[2].cfg.Name, disks[0].Member)
		require.Len(t, disks[0].Repaired, 1)
		require.Empty(t, verifyDisks(t, nodes[0]))
	})
}

func TestDamageAtEveryMemberLosesNothing(t *testing.T) {
	t.Parallel()
	for _, members := range []int{2, 3} {
		ringtest.RunVirtual(t, fmt.Sprint(members), func(t *testing.T) {
			nodes, values := openWithTables(t, members)
			values.restartFlipped(t, nodes, 3, 4, 5)
			for _, n := range nodes {
				for key := range values {
					values.requireKey(t, n, key, true)
					values.requireKey(t, n, key, false)
				}
			}
			eventually(t, func() bool { return len(verifyDisks(t, nodes[0])) == 0 }, "the damage is repaired")
		})
	}
}

func TestOneIntactCopyRepairsTheOthers(t *testing.T) {
	t.Parallel()
	ringtest.Virtual(t, func(t *testing.T) {
		nodes, values := openWithTables(t, 3)
		values.restartFlipped(t, nodes, 3, 3, 7)
		awaitRepair(t, nodes...)
		values.requireAll(t, nodes[0])
	})
}

func TestDamageWithoutAQuorumIsAnError(t *testing.T) {
	t.Parallel()
	for _, members := range []int{1, 3} {
		ringtest.RunVirtual(t, fmt.Sprint(members), func(t *testing.T) {
			nodes, values := openWithTables(t, members)
			values.restartFlipped(t, nodes, 3, 3, 3)
			values.requireKey(t, nodes[0], 7, false)
			disks := verifyDisks(t, nodes[0])
			require.Len(t, disks[0].Damaged, 1)
			require.Contains(t, disks[0].Error, "cannot be repaired yet")
			require.Contains(t, problems(t, nodes[0]), "cannot be repaired yet")
			for _, n := range nodes {
				_, err := n.Get(within(t, 5*time.Second), "3", backend.GetOptions{})
				require.Regexp(t, "damaged data at .*"+nodes[0].cfg.Name, err)
				_, err = n.List(within(t, 5*time.Second), backend.ListQuery{Values: true})
				require.Regexp(t, "damaged data at .*"+nodes[0].cfg.Name, err)
				require.NoError(t, backend.Update(within(t, testTimeout), n, map[string][]byte{"7": nil, "8": nil}))
			}
		})
	}
}

// Two members have lost the same range, and the heads that name its keys. Neither may drop it, because the third
// may have missed a key in it. They wait for each other, so status must name another way out.
func TestMembersThatNeedEachOtherPointToSalvage(t *testing.T) {
	t.Parallel()
	ringtest.Virtual(t, func(t *testing.T) {
		nodes, values := openWithTables(t, 3)
		for _, n := range nodes[:2] {
			require.NoError(t, n.Close())
			flipHeads(t, n)
		}
		values.restartFlipped(t, nodes[:2], 3, 3)
		values.requireKey(t, nodes[0], 7, false)
		verifyDisks(t, nodes[0])
		require.NoError(t, core.Sleep(t.Context(), 30*time.Second))
		for i, n := range nodes[:2] {
			require.Regexp(t, "needs the copies of "+nodes[1-i].cfg.Name+".*stay damaged too.*salvage", problems(t, n))
			values.requireKey(t, n, 7, false)
		}
	})
}

// A member cannot read a fenced write that another has missed, and cannot be repaired. A new holder still takes over.
func TestFenceIsRaisedBesideADamagedMember(t *testing.T) {
	t.Parallel()
	ringtest.Virtual(t, func(t *testing.T) {
		nodes, values := openThreeOnDisk(t, func(int, *Config) {}), &blockValues{}
		lock, fence := lockAndFence(t, hostAt(t, nodes[0]), "lock")
		require.NoError(t, nodes[2].Close())
		for i := range values {
			values[i] = make([]byte, 5000)
			rand.Read(values[i])
			var opts backend.PutOptions
			if i == 7 {
				opts.Fence = fence
			}
			_, err := nodes[0].Put(within(t, testTimeout), fmt.Sprint(i), values[i], opts)
			require.NoError(t, err)
		}
		require.NoError(t, lock.Unlock(t.Context()))
		require.NoError(t, nodes[1].Close())
		values.flip(t, nodes[1], 7)
		values.restartFlipped(t, nodes, 3, 3, 3)
		lock, err := hostAt(t, nodes[0]).Lock(within(t, testTimeout), backend.LockOptions{Key: "lock"})
		require.NoError(t, err)
		require.NoError(t, nodes[0].Fence(within(t, testTimeout), backend.FenceOf(lock)))
		values.requireKey(t, nodes[2], 7, false)
	})
}
