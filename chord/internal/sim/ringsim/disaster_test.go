package ringsim

import (
	"testing"
	"time"
)

// disasterOptions returns the options for seed n of TestDisasters.
func disasterOptions(n uint64) Options {
	return Options{Seed: n, Duration: 3 * time.Second, Disaster: true, Reconfigure: true, Repair: n%3 != 0, Forget: n%5 < 2}
}

// TestDisasters breaks more disks than the ring tolerates, at any stage of a ring change. An operator must
// be able to force the ring to continue without losing any value that a survivor holds. To rerun a failed
// seed:
//
//	go test ./chord/internal/sim/ringsim -run TestDisasters -seed N -seeds 1
func TestDisasters(t *testing.T) {
	total := runSeeds(t, *seed, *seeds, disasterOptions)
	t.Logf("%d seeds: %+v", *seeds, total)
	if *seeds >= 100 && (total.Forced < int(*seeds)/3 || total.Saved < int(*seeds)/2) {
		t.Errorf("only %d forced changes, which saved %d keys", total.Forced, total.Saved)
	}
}
