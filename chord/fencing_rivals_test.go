package chord

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/fence"
	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
	"github.com/chord-plugin/chord-plugin/internal/testutil/simnet"
)

// A slow member makes each attempt to raise a fence take seconds. Nodes whose reads wait for that fence take the attempt
// for abandoned. They and the holder must not keep preempting each other.
func TestBlockedReadersLetASlowFenceFinish(t *testing.T) {
	const slowLink = 1400 * time.Millisecond
	for _, trip := range []time.Duration{time.Millisecond, 30 * time.Millisecond} {
		t.Run(trip.String(), func(t *testing.T) {
			ringtest.Virtual(t, func(t *testing.T) {
				nodes := openRing(t, 3)
				suspendRepair(t, nodes)
				keys := make([]string, 20)
				for i := range keys {
					keys[i] = fmt.Sprintf("k/%07d", i)
				}
				_, old := writeFencedKeys(t, nodes, len(keys))
				ringtest.SetRoute(t, func(simnet.Packet) (time.Duration, bool) { return trip / 2, true })
				<-time.After(15 * time.Second) // The members measure their distances.
				ringtest.DropCells(t, nodes[1].core, keys)
				ringtest.SetRoute(t, func(p simnet.Packet) (time.Duration, bool) {
					if p.To == "m2" && !p.Datagram {
						return slowLink, true
					}
					return trip / 2, true
				})

				ctx, cancel := context.WithTimeout(t.Context(), 40*time.Second)
				var readers sync.WaitGroup
				defer readers.Wait()
				defer cancel()
				for i, n := range nodes[:2] {
					readers.Go(func() {
						for next := i; ctx.Err() == nil; next += 2 {
							// An earlier read would repair the key, which then would not depend on the fence.
							if nodes[1].fencing.InForce(old.Key) > old.Token {
								_, _ = newInstance(n).Get(ctx, keys[next%len(keys)], backend.GetOptions{})
							}
							<-time.After(20 * time.Millisecond)
						}
					})
				}
				began := time.Now()
				require.NoError(t, fence.Raise(nodes[0].fencing.Ring(ctx), old.Key, old.Token+1))
				t.Log("raised after", time.Since(began))
			})
		})
	}
}
