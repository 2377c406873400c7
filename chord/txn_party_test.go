package chord

import (
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
)

// TestSharedVotesKeepIndexes has transactions, puts and gets meet on two keys at all members. Indexes must follow real
// time, each must belong to one write, and the two keys must order the transactions alike.
func TestSharedVotesKeepIndexes(t *testing.T) {
	ringtest.Virtual(t, func(t *testing.T) {
		members := openRingWithLatency(t, 3, time.Millisecond, func(cfg *Config) { cfg.GossipProfile = "lan" })
		require.NoError(t, core.Sleep(t.Context(), 5*time.Second))
		var mu sync.Mutex
		var newest uint64 // of the calls on "a" that have returned
		var pairs [][2]uint64
		written, read := map[uint64]string{}, map[uint64]string{}
		var wg sync.WaitGroup
		for c := range 30 {
			wg.Go(func() {
				for i := range 40 {
					n, value := members[c%3], fmt.Sprint(c, "/", i)
					mu.Lock()
					before := newest
					mu.Unlock()
					var a, b uint64
					var err error
					kind := rand.N(40)
					switch ctx := within(t, testTimeout); kind {
					case 0:
						a, err = n.Put(ctx, "a", []byte(value), backend.PutOptions{})
					case 1, 2, 3:
						var e *backend.Entry
						if e, err = n.Get(ctx, "a", backend.GetOptions{}); e != nil {
							a, value = e.ModifyIndex, string(e.Value)
						}
					default:
						var res *backend.TxnResult
						if res, err = n.Txn(ctx, setOps(value, "a", "b")); err == nil {
							a, b = res.Results[0].Entry.ModifyIndex, res.Results[1].Entry.ModifyIndex
						}
					}
					if !assert.NoError(t, err) {
						return
					}
					mu.Lock()
					if newest = max(newest, a); kind >= 1 && kind <= 3 {
						assert.GreaterOrEqual(t, a, before)
						read[a] = value
					} else {
						assert.Greater(t, a, before)
						assert.NotContains(t, written, a)
						written[a] = value
					}
					if b != 0 {
						pairs = append(pairs, [2]uint64{a, b})
					}
					mu.Unlock()
				}
			})
		}
		wg.Wait()
		delete(read, 0)
		for index, value := range read {
			require.Equal(t, written[index], value)
		}
		for i, x := range pairs {
			for _, y := range pairs[:i] {
				if x[0] < y[0] != (x[1] < y[1]) {
					t.Fatalf("the keys order two transactions differently: %v and %v", x, y)
				}
			}
		}
	})
}
