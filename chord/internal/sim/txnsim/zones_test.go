package txnsim

import (
	"testing"
	"time"
)

// TestZones runs each workload on members in zones, of which one is down most of the time. To rerun a failed
// seed:
//
//	go test ./chord/internal/sim/txnsim -run TestZones/NAME -seed N -seeds 1
func TestZones(t *testing.T) {
	for _, w := range []struct {
		name     string
		run      func(Options) (Stats, error)
		seeds    uint64
		duration time.Duration
	}{
		{"transactions", Run, *seeds / 4, 3 * time.Second},
		{"sessions", RunSessions, *seeds / 4, 3 * time.Second},
		{"lists", RunLists, *seeds / 50, 4 * time.Second},
	} {
		t.Run(w.name, func(t *testing.T) {
			count := max(w.seeds, 1)
			total := runSeeds(t, *seed, count, w.run, func(n uint64) Options { return Options{Seed: n, Duration: w.duration, Zones: true} })
			t.Logf("%d seeds: %+v", count, total)
			if n := int(count); *seeds >= 100 && (total.ZoneOutages < 2*n || total.OutageScans < 5*n || total.Lists < n || total.Commits < n) {
				t.Errorf("some events were too rare: %+v", total)
			}
			if total.Undecided*100 >= 3*max(int(count), 100) {
				t.Errorf("the checker gave up on %d of %d seeds", total.Undecided, count)
			}
		})
	}
}
