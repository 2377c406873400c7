package chord

import (
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
)

// TestFullMemory fills the memory of all members at once. They refuse new data before their limit, go on serving reads
// and deletes, and store data again once the deletes have freed memory.
func TestFullMemory(t *testing.T) {
	t.Parallel()
	ringtest.Virtual(t, func(t *testing.T) {
		const limit = 80 << 20
		var opened [3]atomic.Pointer[Node]
		var exceeded atomic.Bool
		nodes := openMembers(t, 3, 3, func(i int, cfg *Config) {
			cfg.env.FreeMemory = func() (uint64, bool) {
				var used uint64
				if n := opened[i].Load(); n != nil {
					space := n.core.Store.Space()
					used = space.Total - space.Free
				}
				if used > limit {
					exceeded.Store(true)
				}
				return limit - min(used, limit), true
			}
		})
		for i, n := range nodes {
			opened[i].Store(n)
			waitReady(t, n)
		}
		var keys []string
		var err error
		for err == nil {
			require.Less(t, len(keys)*bulkValueBytes, limit, "the members have accepted more than fits")
			var key string
			key, err = putBulk(t, nodes[0], len(keys))
			keys = append(keys, key)
		}
		require.ErrorIs(t, err, backend.ErrNotReady)
		require.ErrorContains(t, err, "room for new data")
		require.Greater(t, len(keys)*bulkValueBytes, limit/4)
		require.Len(t, get(t, nodes[1], keys[0]), bulkValueBytes)
		eventually(t, func() bool { return strings.Contains(problems(t, nodes[0]), "raise the memory limit") }, "status names the remedy")

		for _, key := range keys {
			require.NoError(t, nodes[2].Delete(within(t, testTimeout), key, backend.DeleteOptions{}))
		}
		eventually(t, func() bool {
			_, err := putBulk(t, nodes[0], 0)
			return err == nil
		}, "the deletes have freed memory")
		require.False(t, exceeded.Load())
	})
}
