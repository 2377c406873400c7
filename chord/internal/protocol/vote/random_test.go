package vote

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
)

var schedules = flag.Uint64("schedules", 100, "the number of schedules in TestRandomSchedules")

// TestRandomSchedules reorders, delays and loses single messages among a few transactions on two keys, with
// stalled disks, crashes and early timeouts. In the end, a sweep must leave no status.
func TestRandomSchedules(t *testing.T) {
	count := *schedules
	if testing.Short() {
		count = max(count/4, 1)
	}
	for seed := range count {
		r := rand.New(rand.NewPCG(seed, 0))
		w := newWorld(t, 2+r.IntN(4))
		if seed%2 == 1 {
			w = newScopedWorld(t)
		}
		members, keys := w.members(), []string{w.key(w.A), w.key(w.B)}
		for _, n := range members {
			n.skew = time.Duration(r.IntN(3)) * time.Duration(r.IntN(1000)) * time.Millisecond
		}
		for i := range 500 {
			w.randomStep(r, members[r.IntN(len(members))], keys, fmt.Sprint(i))
		}
		require.NoError(t, w.verdict(), "seed %d", seed)
		for _, n := range members {
			for _, key := range n.statuses() {
				for _, other := range members {
					other.adopt(key, n)
				}
			}
			w.heal()
			n.sweep()
			w.heal()
		}
		for _, n := range members {
			for _, key := range n.statuses() {
				n.Read(key, func(res register.Result) { require.False(t, res.Value.Live, "seed %d: a status is left", seed) })
			}
		}
		w.heal()
	}
}

// randomStep takes one step at n. data is unique.
func (w *world) randomStep(r *rand.Rand, n *node, keys []string, data string) {
	first := r.IntN(2)
	k, j := keys[first], keys[1-first]
	pick := func(*packet) bool { return r.IntN(3) == 0 }
	switch x := r.IntN(200); {
	case x < 2:
		n.commit(read(k), write(k, data), write(j, data))
	case x < 4:
		n.commit(read(k), write(j, data))
	case x < 5:
		n.commit(write(k, data), write(j, data))
	case x < 6:
		n.swap(k, data)
	case x < 10:
		n.get(k)
	case x < 11:
		n.restart()
	case x < 13:
		n.adopt(k, w.nodes[r.IntN(len(w.nodes))])
	case x < 15:
		n.sweep()
	case x < 19:
		n.stalled = r.IntN(3) == 0
		n.work()
	case x < 21:
		n.down = r.IntN(3) == 0
	case x < 26:
		n.timeOut()
	case x < 32:
		if i := slices.IndexFunc(w.inFlight, pick); i >= 0 {
			w.inFlight = slices.Delete(w.inFlight, i, i+1)
		}
	case x < 50:
		w.now += time.Duration(r.IntN(50)) * time.Millisecond
		n.eachShard(func(s *register.Shard) { s.Tick(n.Now()) })
		n.work()
	default:
		w.deliverNext(pick)
	}
}
