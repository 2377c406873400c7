package txnsim

import (
	"flag"
	"testing"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/internal/sim/scheduler"
)

var (
	seeds = flag.Uint64("seeds", 10, "number of seeds to run")
	seed  = flag.Uint64("seed", 1, "first seed to run")
)

func options(n uint64) Options { return Options{Seed: n, Duration: 3 * time.Second} }

// TestSeeds runs clients under every fault. To rerun a failed seed:
//
//	go test ./chord/internal/sim/txnsim -run TestSeeds -seed N -seeds 1
func TestSeeds(t *testing.T) {
	total := runSeeds(t, *seed, *seeds, Run, options)
	t.Logf("%d seeds: %+v", *seeds, total)
	if total.Operations < int(*seeds)*20 {
		t.Errorf("only %d operations in %d seeds: the clients make too little progress", total.Operations, *seeds)
	}
	if *seeds >= 100 && (total.Crashes == 0 || total.IndeterminateCalls == 0 || total.Nudges == 0 || total.Pushes == 0 || total.Orphans == 0 || total.Revalidations == 0 || total.Votes == 0 || total.LostVotes == 0) {
		t.Errorf("some events never happened: %+v", total)
	}
	if total.Undecided*100 >= 3*max(int(*seeds), 100) {
		t.Errorf("the checker gave up on %d of %d seeds", total.Undecided, *seeds)
	}
}

// TestSessions runs clients with sessions, locks and expiring keys. To rerun a failed seed:
//
//	go test ./chord/internal/sim/txnsim -run TestSessions -seed N -seeds 1
func TestSessions(t *testing.T) {
	total := runSeeds(t, *seed, *seeds, RunSessions, options)
	t.Logf("%d seeds: %+v", *seeds, total)
	if *seeds >= 100 && (total.Locks < int(*seeds) || total.Expired < int(*seeds) || total.Released < int(*seeds) || total.ExpiredKeys < int(*seeds)) {
		t.Errorf("some events were too rare: %+v", total)
	}
	if total.Undecided*100 >= 3*max(int(*seeds), 100) {
		t.Errorf("the checker gave up on %d of %d seeds", total.Undecided, *seeds)
	}
}

// runSeeds runs count seeds from first on, two at a time, and reports those that fail.
func runSeeds(t *testing.T, first, count uint64, run func(Options) (Stats, error), options func(seed uint64) Options) (total Stats) {
	t.Helper()
	scheduler.EachSeed(first, count, func(n uint64) (Stats, error) { return run(options(n)) }, func(n uint64, stats Stats, err error) {
		total.Add(stats)
		if err != nil {
			t.Errorf("seed %d: %v", n, err)
		}
	})
	return total
}

// TestSameSeedSameRun checks that a seed reproduces a run exactly.
func TestSameSeedSameRun(t *testing.T) {
	count := uint64(5)
	if testing.Short() {
		count = 1
	}
	for n := range count {
		for name, run := range map[string]func(Options) (Stats, error){"Run": Run, "RunSessions": RunSessions, "RunLists": RunLists} {
			a, _ := run(options(n))
			b, _ := run(options(n))
			if a != b {
				t.Errorf("%s, seed %d: %+v, then %+v", name, n, a, b)
			}
		}
	}
}
