package ringsim

import (
	"testing"
	"time"
)

// voteOptions returns the options for seed n of TestVotes. The other options recur with different periods, so
// that all of them meet.
func voteOptions(n uint64) Options {
	o := Options{Seed: n, Duration: 3 * time.Second, Votes: true, Reconfigure: n%2 == 0, Repair: n%9 != 4, Forget: n%11 != 5, Zones: n%7 == 3}
	o.Scoped = n%19%2 == 1
	if n%13 == 6 {
		o.Restores, o.Snapshots, o.Duration = true, n%3 == 0, 6*time.Second
		return o
	}
	o.Fences, o.Drops, o.Transfers, o.Snapshots, o.StaleDisks = n%3 == 0, n%15 == 9, n%5 < 2, n%5 > 2, n%17 < 3
	o.Disaster = n%8 == 4 || n%24 == 2
	if n%6 == 5 {
		o.Hot, o.Duration = true, 1500*time.Millisecond
	}
	return o
}

// TestVotes commits writes and transactions by votes, beside all other workloads and under every fault. To
// rerun a failed seed:
//
//	go test ./chord/internal/sim/ringsim -run TestVotes -seed N -seeds 1
func TestVotes(t *testing.T) {
	count := max(*seeds/2, 1)
	total := runSeeds(t, *seed, count, voteOptions)
	t.Logf("%d seeds: %+v", count, total)
	if total.Undecided*100 >= 3*max(int(count), 100) {
		t.Errorf("the checker gave up on %d of %d seeds", total.Undecided, count)
	}
	for _, c := range []struct {
		what      string
		got, want int // per 50 seeds
	}{
		{"unanimous votes", total.UnanimousVotes, 100},
		{"votes committed by a status", total.StatusVotes, 50},
		{"votes among the owners of their keys", total.ScopedVotes, 100},
		{"transactions that shared a vote", total.SharedVotes, 25},
		{"aborted votes", total.AbortedVotes, 50},
		{"settled votes", total.SettledVotes, 100},
		{"votes restored after a crash", total.RestoredVotes, 25},
		{"barriers that met an open vote", total.Barriers, 100},
		{"operations on lists", total.ListOperations, 250},
		{"transfers", total.Transfers, 5},
		{"snapshots", total.Snapshots, 25},
		{"fences", total.Fences, 5},
		{"ring changes", total.Final, 10},
	} {
		if want := c.want * int(count/50); c.got < want {
			t.Errorf("%d %s in %d seeds; want at least %d", c.got, c.what, count, want)
		}
	}
	if count >= 500 && total.SavedVotes == 0 {
		t.Errorf("no unanimous vote outlived a disaster in %d seeds", count)
	}
}
