package ringsim

import (
	"testing"
	"time"
)

// snapshotOptions returns the options for seed n of TestSnapshots. Every second seed has hot keys.
func snapshotOptions(n uint64) Options {
	o := Options{Seed: n, Duration: 4 * time.Second, Snapshots: true, Fences: n%3 == 0, Reconfigure: n%5 == 0, Repair: n%4 == 1, Forget: n%8 == 1}
	if n%2 == 0 {
		o.Hot, o.Duration = true, 2*time.Second
	}
	return o
}

// TestSnapshots takes snapshots under every fault and checks each against the history. A snapshot must
// contain every acknowledged write, and no write that was rejected or that started after its cut. To rerun
// a failed seed:
//
//	go test ./chord/internal/sim/ringsim -run TestSnapshots -seed N -seeds 1
func TestSnapshots(t *testing.T) {
	total := runSeeds(t, *seed, *seeds, snapshotOptions)
	t.Logf("%d seeds: %+v", *seeds, total)
	if *seeds >= 100 && (total.Snapshots < 2*int(*seeds) || total.InFlight < int(*seeds)/5 || total.GaveUp*10 > total.Snapshots) {
		t.Errorf("%d snapshots succeeded, %d of them met a write in flight, and %d gave up", total.Snapshots, total.InFlight, total.GaveUp)
	}
}

// TestSnapshotsBetweenRestores checks that no snapshot captures a partial restore, or the ring that a
// restore has just emptied.
func TestSnapshotsBetweenRestores(t *testing.T) {
	count := max(*seeds/10, 1)
	total := runSeeds(t, *seed, count, func(n uint64) Options {
		o := restoreOptions(n)
		o.Snapshots = true
		return o
	})
	t.Logf("%d seeds: %+v", count, total)
	if n := int(count); n >= 30 && (total.Snapshots < n || total.Restores < n/3) {
		t.Errorf("only %d snapshots and %d restores in %d seeds", total.Snapshots, total.Restores, n)
	}
}
