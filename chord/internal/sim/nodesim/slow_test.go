//go:build nodesim

package nodesim

import (
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/internal/core"
)

const (
	// maxSyncs is how many syncs any call may take on a busy ring whose disks are all slow.
	maxSyncs = 100
	// Beside a slow member, the median of each kind of call may be slowdownBound times the healthy one, plus
	// a few steps. No call may take as long as the slowest of its syncs.
	slowdownBound, slowestSync = 3, 5 * time.Second
	// The same holds for the 95th percentile, which also has the timers that do not depend on the distance.
	fixedTimers = 50 * ms
)

var samples = flag.Int("samples", 200, "the calls per measurement in the scenario slow")

// slowScenario makes all disks slower than every timer, or compares the latency before and after one member has
// become slow.
func slowScenario(c *callers) {
	c.form(pick("---", "---", "aabbc", "aaabc"), oneIn(3))
	if oneIn(2) {
		lag := pick(300*ms, 1200*ms, 1200*ms, 5*time.Second, 12*time.Second)
		c.logf("FAULT all disks take %v", lag)
		for _, m := range c.machines {
			defer with(&m.disk.syncLag, lag)()
		}
		if lag > core.StallTime { // the first two such syncs look like stalls
			for range 3 {
				together(c.machines, func(m *machine) { m.serves() })
				time.Sleep(2 * lag)
			}
		}
		c.measure(c.running(), *samples/5, 4*lag, maxSyncs*lag)
		return
	}
	sick := pick(c.members()...)
	pause := 100*ms + 20*(c.far+c.sync)
	healthy := c.measure(c.others(sick), *samples, pause, callBound)
	lag := pick(500*ms, slowestSync)
	defer sick.inject(fault{fmt.Sprint("syncs of ", lag), func(m *machine) func() { return with(&m.disk.syncLag, lag) }})()
	stop := repeating(time.Second, func() { c.others(sick)[0].serves() })
	time.Sleep(10*time.Second + 5*lag) // the member notices, and tells the others
	stop()
	for kind, took := range c.measure(c.others(sick), *samples, pause, maxSyncs*lag) {
		now, before := percentile(took, 50), percentile(healthy[kind], 50)
		if now > slowdownBound*before+8*(c.far+c.sync) || slices.Max(took) >= slowestSync {
			c.failf("cost", "beside the slow %s, a %s takes %v instead of %v, and up to %v", sick, kind, now, before, slices.Max(took))
		}
		now, before = percentile(took, 95), percentile(healthy[kind], 95)
		bound := slowdownBound*before + fixedTimers + 10*(c.far+c.sync)
		if now > bound { // Among so few calls, two that share one slow listing are enough.
			more := c.measure(c.others(sick), *samples*10, pause, maxSyncs*lag)
			took = append(took, more[kind]...)
			slices.Sort(took)
			now = percentile(took, 95)
			if slices.Max(took) >= slowestSync {
				c.failf("cost", "beside the slow %s, a %s takes up to %v", sick, kind, slices.Max(took))
			}
		}
		if now > bound {
			c.failf("cost", "beside the slow %s, the 95th percentile of %s is %v instead of %v", sick, kind, now, before)
		}
	}
}

// measure has all nodes use 50 shared keys, and returns the sorted latencies of each kind of call at some of them.
// Every call must succeed.
func (w *world) measure(at []*machine, calls int, pause, timeout time.Duration) map[string][]time.Duration {
	latencies := map[string][]time.Duration{}
	var load crew
	for _, m := range w.running() {
		load.loop(2, pause, func() {
			kind, key, began := pick("get", "put", "txn", "names"), fmt.Sprint("slow/", rand.N(50)), w.now()
			if err := m.use(kind, key, "", timeout); err != nil {
				w.failf("progress", "%s at %s failed after %v: %v", kind, m, w.now()-began, err)
			}
			if slices.Contains(at, m) {
				latencies[kind] = append(latencies[kind], w.now()-began)
				calls--
				load.over = calls <= 0
			}
		})
	}
	load.Wait()
	for _, kind := range slices.Sorted(maps.Keys(latencies)) {
		took := latencies[kind]
		slices.Sort(took)
		w.logf("LATENCY of %s: p50 %v, p99 %v", kind, percentile(took, 50), percentile(took, 99))
	}
	return latencies
}

func percentile(sorted []time.Duration, p int) time.Duration {
	return sorted[len(sorted)*p/100].Round(ms / 10)
}
