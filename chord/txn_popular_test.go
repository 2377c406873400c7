package chord

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
)

// TestPopularKeysShareVotes has 50 callers write two keys with a Zipf distribution, with members 1 ms apart each way. With
// a vote for each transaction, the most popular key allows about 2.8 in a round trip, or half as many with a member down.
func TestPopularKeysShareVotes(t *testing.T) {
	const callers, callsEach, roundTrip = 50, 40, 2 * time.Millisecond
	for _, c := range []struct {
		name          string
		members, down int
		// plainPuts is their percentage, and least the calls in a round trip.
		plainPuts int
		least     float64
	}{
		{name: "three members", members: 3, least: 6},
		{name: "five members", members: 5, least: 6},
		{name: "a member down", members: 3, down: 1, least: 4},
		{name: "beside puts", members: 3, plainPuts: 10, least: 4},
	} {
		ringtest.RunVirtual(t, c.name, func(t *testing.T) {
			members := openRingWithLatency(t, c.members, roundTrip/2, func(cfg *Config) { cfg.GossipProfile = "lan" })
			for _, n := range members[:c.down] {
				require.NoError(t, n.Close())
			}
			members = members[c.down:]
			require.NoError(t, core.Sleep(t.Context(), 10*time.Second))
			began := time.Now()
			var wg sync.WaitGroup
			for caller := range callers {
				wg.Go(func() {
					r := rand.New(rand.NewPCG(uint64(caller), 0))
					for range callsEach {
						assert.NoError(t, writePopular(t, members[caller%len(members)], r, c.plainPuts))
					}
				})
			}
			wg.Wait()
			require.Greater(t, callers*callsEach*float64(roundTrip)/float64(time.Since(began)), c.least)
		})
	}
}

func writePopular(t *testing.T, n *Node, r *rand.Rand, plainPuts int) (err error) {
	zipf := rand.NewZipf(r, 1.1, 1, 999)
	var keys []string
	for len(keys) < 2 {
		keys = slices.Compact(append(keys, fmt.Sprint(zipf.Uint64())))
	}
	if ctx := within(t, testTimeout); r.IntN(100) < plainPuts {
		_, err = n.Put(ctx, keys[0], nil, backend.PutOptions{})
	} else {
		_, err = n.Txn(ctx, setOps("v", keys...))
	}
	return err
}
