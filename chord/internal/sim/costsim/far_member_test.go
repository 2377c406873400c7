package costsim

import (
	"fmt"
	"math"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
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

// TestFarPrimaryMeetsHotKey reads and puts a key at its primary, while a caller in a distant zone that has a quorum
// keeps changing the key, by puts or by transactions. Each ballot of the primary is outdated when it arrives there.
func TestFarPrimaryMeetsHotKey(t *testing.T) { testFarProposerMeetsHotKey(t, func(*Ring, int) {}) }

// TestDisputedPrimaryMeetsHotKey is like TestFarPrimaryMeetsHotKey, but the others count the distant member as slow, and
// it does not. They therefore hand nothing over to it, and it hands nothing over to them.
func TestDisputedPrimaryMeetsHotKey(t *testing.T) {
	testFarProposerMeetsHotKey(t, func(r *Ring, far int) {
		slow := []ring.Node{r.members[far].info.ID.Node()}
		for i, m := range r.members {
			if i != far {
				m.applyToAll(func(s *register.Shard, _ register.Now) { s.SetSlow(slow) })
			}
		}
	})
}

func testFarProposerMeetsHotKey(t *testing.T, prepare func(r *Ring, far int)) {
	const trip, maxTrips, lasting = 60 * time.Millisecond, 10, 2 * time.Second
	writers := map[string]func(c Caller, key string) error{
		"puts": func(c Caller, key string) error {
			_, err := c.Change(key, put)
			return err
		},
		"transactions": func(c Caller, key string) error { return setAll(c, []string{key, "other"}) },
	}
	for name, write := range writers {
		for seed := range uint64(4) {
			r, near, far := newRingWithFarZone(t, trip, seed)
			key := "k"
			for primaryOf(r, key) != far {
				key += "k"
			}
			prepare(r, far)
			r.Go(near, func(c Caller) {
				for r.Now < lasting {
					require.NoError(t, write(c, key))
					require.NoError(t, c.Sleep(r.Between(0, trip/3)))
				}
			})
			var ops []*Op
			for at := trip; at < lasting; at += (maxTrips + 1) * trip {
				ops = append(ops, r.Read(at, far, key), r.Change(at+maxTrips*trip/2, far, key, put))
			}
			r.Run()
			for i, op := range ops {
				require.Equal(t, register.Done, op.Result.Outcome, "%s, seed %d, call %d", name, seed, i)
				require.Less(t, op.Latency, maxTrips*trip, "%s, seed %d, call %d", name, seed, i)
			}
		}
	}
}

// newRingWithFarZone returns a ring of three, one of the two members that share a zone, and the third.
func newRingWithFarZone(t *testing.T, trip time.Duration, seed uint64) (r *Ring, near, far int) {
	const nearTrip = 500 * time.Microsecond
	r = newRing(t, Config{Members: 3, Zones: []string{"a", "a", "b"}, Sync: farSync, Seed: seed, Delay: func(from, to ring.Member) time.Duration {
		if from.Zone != to.Zone {
			return trip / 2
		}
		return nearTrip / 2
	}})
	for i, m := range r.members {
		majority := nearTrip
		if m.info.Zone == "a" {
			near = i
		} else {
			far, majority = i, trip
		}
		m.applyToAll(func(s *register.Shard, _ register.Now) { s.SetRoundTrips(majority, trip) })
	}
	return r, near, far
}
