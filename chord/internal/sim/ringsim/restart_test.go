package ringsim

import (
	"testing"
	"time"
)

// staleDiskOptions returns the options for seed n of TestStaleDisks.
func staleDiskOptions(n uint64) Options {
	return Options{Seed: n, Duration: 6 * time.Second, StaleDisks: true, Reconfigure: n%2 == 0, Repair: n%3 != 0, Forget: n%5 < 2}
}

// TestStaleDisks restarts members from copies of their disks that were made while they ran, under every
// fault. A member that has lost state that its peers know about must not take part in any quorum. To rerun
// a failed seed:
//
//	go test ./chord/internal/sim/ringsim -run TestStaleDisks -seed N -seeds 1
func TestStaleDisks(t *testing.T) {
	total := runSeeds(t, *seed, *seeds, staleDiskOptions)
	t.Logf("%d seeds: %+v", *seeds, total)
	if *seeds >= 100 && total.StaleDetected*5 < int(*seeds) {
		t.Errorf("only %d of %d stale disks were detected", total.StaleDetected, total.StaleDisks)
	}
}
