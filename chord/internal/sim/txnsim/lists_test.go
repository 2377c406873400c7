package txnsim

import (
	"testing"
	"time"
)

func listOptions(n uint64) Options { return Options{Seed: n, Duration: 25 * time.Second} }

// TestLists runs thousands of transactions per seed over many keys. To rerun a failed seed:
//
//	go test ./chord/internal/sim/txnsim -run TestLists -seed N -seeds 50
func TestLists(t *testing.T) {
	seeds := max(*seeds/50, 1)
	total := runSeeds(t, *seed, seeds, RunLists, listOptions)
	t.Logf("%d seeds: %+v", seeds, total)
	if n := int(seeds); total.Operations < 1000*n || n >= 5 && (total.Fenced < 100*n || total.Refused < n || total.Released < n || total.RingChanges < 5*n) {
		t.Errorf("some events were too rare: %+v", total)
	}
}
