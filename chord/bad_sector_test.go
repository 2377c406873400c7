package chord

import (
	"bytes"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
	"github.com/chord-plugin/chord-plugin/chord/internal/store"
)

// restartFailing restarts all nodes on disks that fail the reads that fails selects.
func restartFailing(t *testing.T, nodes []*Node, fails func(op errorfs.Op) bool) {
	for _, n := range nodes {
		require.NoError(t, n.Close())
	}
	for i, n := range nodes {
		n.cfg.env.FS = errorfs.Wrap(vfs.Default, errorfs.InjectorFunc(func(op errorfs.Op) error {
			if op.Kind.ReadOrWrite() == errorfs.OpIsRead && op.Kind != errorfs.OpGetDiskUsage && fails(op) {
				return syscall.EIO
			}
			return nil
		}))
		nodes[i] = startAgain(t, n, nodes...)
	}
	for _, n := range nodes {
		eventually(t, n.health.HasQuorum, "the ring serves")
	}
}

// tablesWith returns the tables of n that contain some bytes, and where.
func tablesWith(t *testing.T, n *Node, content []byte) map[string]int64 {
	paths, err := filepath.Glob(filepath.Join(n.cfg.DataDir, "db", "*.sst"))
	require.NoError(t, err)
	found := map[string]int64{}
	for _, path := range paths {
		table, err := os.ReadFile(path)
		require.NoError(t, err)
		if at := bytes.Index(table, content); at >= 0 {
			found[path] = int64(at)
		}
	}
	require.NotEmpty(t, found)
	return found
}

func TestReadErrorsAtAllMembersPass(t *testing.T) {
	t.Parallel()
	for _, lasts := range []time.Duration{time.Second, time.Minute} {
		ringtest.RunVirtual(t, lasts.String(), func(t *testing.T) {
			nodes, values := openWithTables(t, 3)
			var offline atomic.Bool
			restartFailing(t, nodes, func(op errorfs.Op) bool { return offline.Load() && op.Kind != errorfs.OpList })
			offline.Store(true)
			for _, n := range nodes {
				n.core.Store.Scrub()
			}
			_, err := nodes[0].Get(within(t, time.Second), "5", backend.GetOptions{})
			require.Error(t, err)
			require.NoError(t, core.Sleep(t.Context(), lasts))
			offline.Store(false)

			values.requireAll(t, nodes[0])
			require.NoError(t, core.Sleep(t.Context(), 2*time.Second))
			for _, n := range nodes {
				require.NoError(t, n.Err())
				require.False(t, n.core.Damaged())
			}
			require.Empty(t, verifyDisks(t, nodes[0]))
		})
	}
}

func TestBadSectorsAtTwoMembersAreRepaired(t *testing.T) {
	t.Parallel()
	ringtest.Virtual(t, func(t *testing.T) {
		nodes, values := openWithTables(t, 3)
		var failing atomic.Pointer[map[string]int64]
		failing.Store(&map[string]int64{})
		restartFailing(t, nodes, func(op errorfs.Op) bool {
			at, bad := (*failing.Load())[op.Path]
			return bad && op.Kind == errorfs.OpFileReadAt && op.Offset <= at && at < op.Offset+int64(len(values[0]))
		})
		require.Empty(t, verifyDisks(t, nodes[0]))
		sectors := tablesWith(t, nodes[1], values[2][100:116])
		maps.Copy(sectors, tablesWith(t, nodes[2], values[7][100:116]))
		failing.Store(&sectors)
		require.Len(t, verifyDisks(t, nodes[0]), 2)
		values.requireAll(t, nodes[0])
		awaitRepair(t, nodes...)
		for _, n := range nodes {
			require.NoError(t, n.Err())
			for key := range values {
				_, found, err := n.core.Store.Load(fmt.Sprint(key))
				require.NoError(t, err)
				require.True(t, found)
			}
		}
	})
}

func TestMemberKeepsAStoreBeyondRepairWhileTheRingNeedsIt(t *testing.T) {
	t.Parallel()
	ringtest.Virtual(t, func(t *testing.T) {
		nodes, values := openWithTables(t, 3)
		require.NoError(t, nodes[2].Close())
		for path, at := range tablesWith(t, nodes[1], nodes[1].core.Store.Identity().Node[8:24]) {
			table, err := os.ReadFile(path)
			require.NoError(t, err)
			table[at] ^= 1
			require.NoError(t, os.WriteFile(path, table, 0o600))
		}
		nodes[1].core.Store.Scrub()
		require.NoError(t, core.Sleep(t.Context(), time.Minute))
		require.Contains(t, nodes[1].repair.DamageProblem(), "has lost rows that no other member has")
		values.rewrite(t, nodes[0], 5, 5000)
		values.requireAll(t, nodes[0])

		nodes[2] = startAgain(t, nodes[2], nodes...)
		eventually(t, func() bool { return nodes[1].Err() != nil }, "the member gives up its store")
		require.ErrorIs(t, nodes[1].Err(), store.ErrDamaged)
		values.requireAll(t, nodes[0])
	})
}
