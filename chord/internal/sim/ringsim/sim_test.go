package ringsim

import (
	"flag"
	"fmt"
	"testing"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/internal/sim/scheduler"
)

var (
	seeds = flag.Uint64("seeds", 60, "number of seeds to run; 0 runs TestSeeds until one fails")
	seed  = flag.Uint64("seed", 1, "first seed to run")
)

// TestSeeds combines all workloads and faults in half of its seeds, some of them with zones, and runs a
// single workload in the other half. Every fifth seed has a second run with votes, and every tenth one with the
// change feed. To rerun a failed seed:
//
//	go test ./chord/internal/sim/ringsim -run TestSeeds -seed N -seeds 1
func TestSeeds(t *testing.T) {
	if *seeds == 0 {
		longRun(t, *seed)
		return
	}
	total := runEach(t, *seed, *seeds, runSeed)
	t.Logf("%d seeds: %+v", *seeds, total)
	if total.Undecided*100 >= 3*max(int(*seeds), 100) {
		t.Errorf("the checker gave up on %d of %d seeds", total.Undecided, *seeds)
	}
	for what, n := range map[string]int{"offers": total.Offers, "declined offers": total.Declines, "transfers": total.Transfers, "instants": total.CutAudits, "fences": total.Fences, "final configurations": total.Final, "forced configurations": total.Forced, "stale disks": total.StaleDetected, "outages of a zone": total.Outlasted, "votes": total.UnanimousVotes} {
		if *seeds >= 300 && n == 0 {
			t.Errorf("no %s in %d seeds", what, *seeds)
		}
	}
}

// runSeed runs seed n of TestSeeds.
func runSeed(n uint64) (Stats, error) {
	stats, err := Run(options(n))
	second := func(o Options, test string) {
		more, failure := Run(o)
		if stats.Add(more); failure != nil {
			err = fmt.Errorf("as seed %d of %s: %w", o.Seed, test, failure)
		}
	}
	switch {
	case err != nil:
	case n%5 == 0:
		second(voteOptions(n/5), "TestVotes")
	case n%10 == 1:
		second(feedOptions(n/10), "TestFeed")
	}
	return stats, err
}

// options returns the options for seed n of TestSeeds. Of every 300 seeds, each of five workloads gets 30
// to itself, and 30 have zones.
func options(n uint64) Options {
	switch n / 30 % 10 {
	case 1:
		return changeOptions(n)
	case 3:
		return fenceOptions(n)
	case 8:
		return zoneOptions(n)
	case 5:
		return transferOptions(n)
	case 7:
		return staleDiskOptions(n)
	case 9:
		return disasterOptions(n)
	}
	return Options{Seed: n, Duration: 5 * time.Second, Reconfigure: true, Repair: true, Forget: n%3 != 0, Fences: true, Transfers: true, Snapshots: n%4 == 1, StaleDisks: n%2 == 0, Disaster: n%5 == 0}
}

// TestChanges runs clients that read and write single keys. To rerun a failed seed:
//
//	go test ./chord/internal/sim/ringsim -run TestChanges -seed N -seeds 1
func TestChanges(t *testing.T) {
	total := runSeeds(t, *seed, *seeds, changeOptions)
	t.Logf("%d seeds: %+v", *seeds, total)
	if total.Operations < int(*seeds)*50 {
		t.Errorf("only %d operations in %d seeds: the clients make too little progress", total.Operations, *seeds)
	}
	if *seeds >= 100 && (total.Joint < int(*seeds) || total.Final < int(*seeds)/2 || total.Aborted*20 < int(*seeds)) {
		t.Errorf("only %d joint, %d final and %d aborted configurations: the ring does not change", total.Joint, total.Final, total.Aborted)
	}
	if *seeds >= 100 && (total.Repaired < int(*seeds) || total.Forgotten < int(*seeds)) {
		t.Errorf("only %d cells repaired and %d tombstones collected", total.Repaired, total.Forgotten)
	}
	if *seeds >= 100 && total.Learned < int(*seeds) {
		t.Errorf("only %d cells learned", total.Learned)
	}
	if total.Undecided*100 >= 3*max(int(*seeds), 100) {
		t.Errorf("the checker gave up on %d of %d seeds", total.Undecided, *seeds)
	}
}

// changeOptions returns the options for seed n of TestChanges. Every third seed has hot keys, and every
// second changes the ring. Most of the latter, and some of the others, run anti-entropy and collect
// tombstones.
func changeOptions(n uint64) Options {
	o := Options{Seed: n, Duration: 6 * time.Second, Reconfigure: n%2 == 0}
	o.Repair = o.Reconfigure && n%5 != 0 || n%7 == 0
	o.Forget = o.Reconfigure && n%11 != 0 || n%13 < 4
	if n%3 == 0 {
		o.Hot, o.Duration = true, 2*time.Second
	}
	return o
}

// runSeeds runs count seeds from first on, two at a time, and reports those that fail.
func runSeeds(t *testing.T, first, count uint64, options func(seed uint64) Options) Stats {
	t.Helper()
	return runEach(t, first, count, func(n uint64) (Stats, error) { return Run(options(n)) })
}

func runEach(t *testing.T, first, count uint64, run func(seed uint64) (Stats, error)) (total Stats) {
	t.Helper()
	scheduler.EachSeed(first, count, run, func(n uint64, stats Stats, err error) {
		total.Add(stats)
		if err != nil {
			t.Errorf("seed %d: %v", n, err)
		}
	})
	return total
}

// TestSameSeedSameRun checks that a seed reproduces a run exactly.
func TestSameSeedSameRun(t *testing.T) {
	samples := []uint64{3, 7, 11, 12, 13}
	if testing.Short() {
		samples = []uint64{11}
	}
	for _, n := range samples {
		o := Options{Seed: n, Duration: 2 * time.Second, Reconfigure: n > 10}
		a, _ := Run(o)
		b, _ := Run(o)
		if a != b {
			t.Errorf("seed %d: %+v, then %+v", n, a, b)
		}
	}
	a, _ := Run(zoneOptions(6))
	if b, _ := Run(zoneOptions(6)); a != b {
		t.Errorf("with zones: %+v, then %+v", a, b)
	}
	a, _ = Run(voteOptions(30))
	if b, _ := Run(voteOptions(30)); a != b {
		t.Errorf("with votes: %+v, then %+v", a, b)
	}
	a, _ = Run(feedOptions(10))
	if b, _ := Run(feedOptions(10)); a != b {
		t.Errorf("with the change feed: %+v, then %+v", a, b)
	}
}
