package chord

import (
	"crypto/rand"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
	"github.com/chord-plugin/chord-plugin/internal/testutil/simnet"
)

var mayKeepIndex = backend.PutOptions{MayKeepIndex: true}

// A write is left at a member that is down while the others confirm the old value.
func TestUnchangedWriteOverridesAWriteAtOneOwner(t *testing.T) {
	for name, confirm := range map[string]func(t *testing.T, n *Instance){
		"get": func(t *testing.T, n *Instance) { require.Equal(t, "old", get(t, n.Node(), "undone")) },
		"put": func(t *testing.T, n *Instance) {
			_, err := n.Put(within(t, time.Minute), "undone", []byte("old"), mayKeepIndex)
			require.NoError(t, err)
		},
	} {
		want := "old"
		if name == "get" {
			want = "new" // A read overrides nothing, which shows that the write was left there.
		}
		t.Run(name, func(t *testing.T) {
			ringtest.Virtual(t, func(t *testing.T) {
				nodes, configs := startFixedRing(t)
				for range 3 { // The member then holds the promises for its next write.
					put(t, nodes[0].Node(), "undone", "old")
				}
				ringtest.SetRoute(t, func(simnet.Packet) (time.Duration, bool) { return ringtest.LinkDelay, false })
				_, err := nodes[0].Put(within(t, 20*time.Millisecond), "undone", []byte("new"), backend.PutOptions{})
				require.ErrorIs(t, err, backend.ErrUnknownOutcome)
				stopInstances(t, nodes...)
				ringtest.SetRoute(t, func(simnet.Packet) (time.Duration, bool) { return ringtest.LinkDelay, true })

				nodes[1], nodes[2] = startInstance(t, configs[1]), startInstance(t, configs[2])
				waitReady(t, nodes[1].Node())
				confirm(t, nodes[1])
				nodes[0] = startInstance(t, configs[0])
				requireRingIntact(t, nodes)
				stopInstances(t, nodes[2])
				require.Equal(t, want, get(t, nodes[0].Node(), "undone"))
			})
		})
	}
}

// keepingWrites write a value with MayKeepIndex, and return the index of the key.
var keepingWrites = map[string]func(t *testing.T, n *Node, key, value string) (uint64, error){
	"put": func(t *testing.T, n *Node, key, value string) (uint64, error) {
		return n.Put(within(t, time.Minute), key, []byte(value), mayKeepIndex)
	},
	"transaction": func(t *testing.T, n *Node, key, value string) (uint64, error) {
		ops := setOps(value, key, key+"/second")
		ops[0].MayKeepIndex, ops[1].MayKeepIndex = true, true
		res, err := n.Txn(within(t, time.Minute), ops)
		if err != nil {
			return 0, err
		}
		return res.Results[0].Entry.ModifyIndex, nil
	},
}

func TestUnchangedWriteCostsNoMoreThanAnother(t *testing.T) {
	t.Parallel()
	const delay, callsEach = 10 * time.Millisecond, 25
	for name, write := range keepingWrites {
		ringtest.RunVirtual(t, name, func(t *testing.T) {
			nodes := openRingWithLatency(t, 3, delay, func(*Config) {})
			// measure returns the median and the 90th percentile in round trips, and the number of distinct indexes.
			measure := func(callers int, value func() string) (median, high float64, indexes int) {
				key := rand.Text()
				trips, seen := make([]float64, callers*callsEach), make([]uint64, callers*callsEach)
				var running sync.WaitGroup
				for caller := range callers {
					running.Go(func() {
						for i := caller; i < len(trips); i += callers {
							began := time.Now()
							index, err := write(t, nodes[caller%3], key, value())
							assert.NoError(t, err)
							trips[i], seen[i] = float64(time.Since(began))/float64(2*delay), index
						}
					})
				}
				running.Wait()
				slices.Sort(trips)
				slices.Sort(seen)
				return trips[len(trips)/2], trips[len(trips)*9/10], len(slices.Compact(seen))
			}
			for _, callers := range []int{1, 12} {
				median, high, _ := measure(callers, rand.Text)
				sameMedian, sameHigh, indexes := measure(callers, func() string { return "ready" })
				report := fmt.Sprintf("%d callers: %.1f and %.1f round trips, unchanged %.1f and %.1f", callers, median, high, sameMedian, sameHigh)
				t.Log(report)
				require.Equal(t, 1, indexes, report)
				require.Less(t, sameMedian, 1.9*median, report)
				require.Less(t, sameHigh, 2*high+1, report)
			}
		})
	}
}

func TestForwardedWriteKeepsItsIndex(t *testing.T) {
	t.Parallel()
	ringtest.Virtual(t, func(t *testing.T) {
		nodes := openMembers(t, 2, 2, func(_ int, cfg *Config) { cfg.Replicas = 1 })
		var indexes []uint64
		for _, n := range slices.Concat(nodes, nodes) { // One of them is no owner.
			index, err := n.Put(within(t, time.Minute), "k", []byte("v"), mayKeepIndex)
			require.NoError(t, err)
			indexes = append(indexes, index)
		}
		require.Len(t, slices.Compact(indexes), 1)
	})
}
