package costsim

import (
	"fmt"
	"math"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/register"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// TestFarWriterMeetsHotKey lets a caller at the only distant member put a key in a loop, until a caller at
// another member does the same at a much higher rate. The distant member can then win no round, but its caller
// must still learn the outcome of every change, and soon.
func TestFarWriterMeetsHotKey(t *testing.T) {
	const trip, maxTrips = 80 * time.Millisecond, 8
	for _, members := range []int{3, 5} {
		for seed := range uint64(4) {
			name := fmt.Sprintf("%d members, seed %d", members, seed)
			var far ring.Member
			r := newRing(t, Config{Members: members, Sync: farSync, Seed: seed, Delay: func(from, to ring.Member) time.Duration {
				if from.ID == far.ID || to.ID == far.ID {
					return trip / 2
				}
				return 250 * time.Microsecond
			}})
			far = r.Placement.Configuration().New.Members[0]
			for i, m := range r.members {
				majority := 500 * time.Microsecond
				if i == 0 {
					majority = trip
				}
				m.applyToAll(func(s *register.Shard, _ register.Now) {
					s.SetRoundTrips(majority, trip)
					s.SetSlow([]ring.Node{far.ID.Node()})
				})
			}
			ops, hotFrom := make([]*Op, 2), 6*trip+r.Between(0, trip)
			for ; r.Now < hotFrom+2*maxTrips*trip; r.Step(math.MaxInt64) {
				for i, op := range ops {
					if op == nil {
						ops[i] = r.Change(time.Duration(i)*hotFrom, i, "k", put)
					} else if op.Result.Outcome != 0 {
						require.Equal(t, register.Done, op.Result.Outcome, name)
						require.Less(t, op.Latency, maxTrips*trip, name)
						ops[i] = r.Change(0, i, "k", put)
					}
				}
			}
			r.Run()
			require.Equal(t, register.Done, ops[0].Result.Outcome, name)
			require.Less(t, ops[0].Latency, maxTrips*trip, name)
		}
	}
}
