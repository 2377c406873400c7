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

// farSync is the duration of a sync in a farLayout.
const farSync = 2 * time.Millisecond

// farLayout is a ring whose zones are far apart.
type farLayout struct {
	name    string
	members int
	zones   []string
}

var farLayouts = []farLayout{
	{"3", 3, nil},
	{"2+2+1", 5, []string{"a", "b", "c"}},
	{"5", 5, nil},
	{"3+3+3", 9, []string{"a", "b", "c"}},
}

// start returns a ring whose members have run no round yet. trip is the round-trip time between zones, and
// ping is what the members have measured of it.
func (l farLayout) start(t *testing.T, trip, ping time.Duration, seed uint64) *Ring {
	t.Helper()
	r := newRing(t, Config{Members: l.members, Zones: l.zones, Sync: farSync, Seed: seed, Delay: func(from, to ring.Member) time.Duration {
		if from.Zone != "" && from.Zone == to.Zone {
			return min(trip/2, 250*time.Microsecond)
		}
		return trip / 2
	}})
	for _, m := range r.members {
		for _, d := range m.drivers {
			d.shard.SetRoundTrips(ping, ping)
		}
	}
	return r
}

// TestBurstAtRestingKey lets callers at every member put the same new key within one round trip. All members
// then propose at once. Without a fault, every caller must learn its outcome, and soon, even before
// the first ping has returned.
func TestBurstAtRestingKey(t *testing.T) {
	const near, far, maxTrips = time.Millisecond, 80 * time.Millisecond, 25
	for _, l := range farLayouts {
		for _, c := range []struct{ trip, ping time.Duration }{{near, near}, {far, far}, {far, 0}} {
			trip := c.trip
			for seed, callers := range []int{1, 1, 4, 16, 64} {
				r := l.start(t, trip, c.ping, uint64(seed))
				for k := range 3 {
					var ops []*Op
					for i := range l.members * callers {
						ops = append(ops, r.Change(r.Between(0, trip), i%l.members, fmt.Sprint("k", k), put))
					}
					r.Run()
					name := fmt.Sprintf("%s members %v apart, ping %v, %d callers at each", l.name, trip, c.ping, callers)
					for _, op := range ops {
						require.Equal(t, register.Done, op.Result.Outcome, name)
						require.Less(t, op.Latency, maxTrips*(trip+farSync), name)
					}
				}
			}
		}
	}
}

// TestHotKeyKeepsItsRate lets callers put one key in a loop. If they are at several members, their changes
// must meet at the primary, where each takes two round trips. A single caller needs only one.
func TestHotKeyKeepsItsRate(t *testing.T) {
	const trip, trips = 80 * time.Millisecond, 100
	for _, l := range farLayouts[:3] {
		for _, c := range []struct {
			members, callers int
			tripsPerPut      float64
		}{{1, 1, 1.15}, {1, 16, 2.3}, {3, 1, 2.5}, {3, 16, 2.5}} {
			name := fmt.Sprintf("%s members, %d callers at %d of them", l.name, c.callers, c.members)
			r, ops, done := l.start(t, trip, trip, 0), make([]*Op, c.members*c.callers), 0
			for ; r.Now < trips*trip; r.Step(math.MaxInt64) {
				for i, op := range ops {
					if op != nil {
						if op.Result.Outcome == 0 {
							continue
						}
						require.Equal(t, register.Done, op.Result.Outcome, name)
						done++
					}
					ops[i] = r.Change(r.Between(0, trip/50), i%c.members, "k", put)
				}
			}
			require.Less(t, float64(trips*len(ops))/float64(done), c.tripsPerPut, name)
		}
	}
}
