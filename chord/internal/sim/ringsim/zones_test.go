package ringsim

import (
	"testing"
	"time"
)

// zoneOptions returns the options for seed n of TestZones. Every fourth seed keeps its first configuration,
// every seventh restores snapshots instead of running the other workloads, and a few end in a disaster.
func zoneOptions(n uint64) Options {
	o := Options{Seed: n, Duration: 5 * time.Second, Zones: true, Reconfigure: n%4 != 1, Repair: true, Forget: n%3 != 0}
	if n%7 == 0 {
		o.Restores = true
		return o
	}
	o.Fences, o.Transfers, o.Snapshots, o.StaleDisks = true, n%5 != 0, n%5 < 2, n%3 != 2
	o.Disaster = o.Reconfigure && n%11 == 8
	return o
}

// TestZones runs rings with zones under every fault, including the outage of a whole zone. To rerun a failed
// seed:
//
//	go test ./chord/internal/sim/ringsim -run TestZones -seed N -seeds 1
func TestZones(t *testing.T) {
	count := max(*seeds/4, 1)
	total := runSeeds(t, *seed, count, zoneOptions)
	t.Logf("%d seeds: %+v", count, total)
	if total.Undecided*100 >= 3*max(int(count), 100) {
		t.Errorf("the checker gave up on %d of %d seeds", total.Undecided, count)
	}
	for _, c := range []struct {
		what     string
		got, per int // at least one is expected per that many seeds
	}{
		{"zones killed", total.ZoneKills, 2},
		{"zones cut off", total.ZoneCuts, 2},
		{"outages that began during a ring change", total.JointOutages, 5},
		{"outages during which everything worked", total.Outlasted, 3},
		{"such outages of more than f members", total.OutlastedLarge, 10},
		{"restarts during an outage", total.OutageRestarts, 5},
		{"joins during an outage", total.OutageJoins, 5},
		{"nodes checked while cut off", total.CutOffNodes, 5},
		{"zones reaped", total.ZonesReaped, 15},
		{"zones that returned after reaping", total.ZonesReturned, 15},
		{"adoptions", total.Adoptions, 15},
		{"moves to another zone", total.Moves, 50},
		{"confirmed changes", total.Confirmed, 100},
		{"restores", total.Restores, 30},
		{"tombstones collected", total.Forgotten, 1},
	} {
		if want := int(count) / c.per; count >= 25 && c.got < want {
			t.Errorf("%d %s in %d seeds; want at least %d", c.got, c.what, count, want)
		}
	}
}
