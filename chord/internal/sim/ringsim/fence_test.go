package ringsim

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

// fenceOptions returns the options for seed n of TestFences, which combine fences with the other features.
func fenceOptions(n uint64) Options {
	o := Options{Seed: n, Duration: 6 * time.Second, Fences: true, Reconfigure: n%2 == 0, Repair: n%3 != 0, Forget: n%5 < 2}
	if n%7 == 0 {
		o.Hot, o.Duration = true, 2*time.Second
	}
	return o
}

// TestFences runs lock holders that make fenced writes, under every fault. To rerun a failed seed:
//
//	go test ./chord/internal/sim/ringsim -run TestFences -seed N -seeds 1
func TestFences(t *testing.T) {
	total := runSeeds(t, *seed, *seeds, fenceOptions)
	t.Logf("%d seeds: %+v", *seeds, total)
	if *seeds >= 100 && (total.Fences < int(*seeds) || total.Settled < int(*seeds)/8 || total.Fenced < int(*seeds) || total.Refused < int(*seeds)/2) {
		t.Errorf("only %d fences, %d keys settled, %d writes fenced and %d Accepts refused", total.Fences, total.Settled, total.Fenced, total.Refused)
	}
	if total.Undecided*100 >= 3*max(int(*seeds), 100) {
		t.Errorf("the checker gave up on %d of %d seeds", total.Undecided, *seeds)
	}
}

// TestFencesAddNoMessages checks that a write takes the same number of messages with and without a fence,
// and when it overwrites a tagged value.
func TestFencesAddNoMessages(t *testing.T) {
	count := func(fences ...string) (counts []int) {
		s := &Script{Trace: true}
		s.Do("ring", []string{"members=3", "replicas=3"})
		for i, fence := range fences {
			args := []string{"a", fmt.Sprint(i + 1), "put", "k", fmt.Sprint(i + 10)}
			if fence != "" {
				args = append(args, "fence="+fence)
			}
			s.Do("tick", []string{"5ms"})
			s.Do("submit", args)
			out := s.Do("settle", nil)
			if !strings.Contains(out, "a answers") || !strings.Contains(out, ": done") {
				t.Fatalf("%v: %s", args, out)
			}
			counts = append(counts, strings.Count(out, "->"))
		}
		return counts
	}
	// The first write sends an offer to two peers, which reply. Later writes send Accepts.
	want := []int{4, 4, 4, 4}
	for _, fences := range [][]string{{"", "", "", ""}, {"1", "1", "1", "1"}, {"1", "", "2", "1"}, {"", "5", "", "6"}} {
		if got := count(fences...); !slices.Equal(got, want) {
			t.Errorf("writes with the fences %q take %v messages; want %v", fences, got, want)
		}
	}
}

// TestFenceDrops is TestFences with operators that drop the fences. To rerun a failed seed:
//
//	go test ./chord/internal/sim/ringsim -run TestFenceDrops -seed N -seeds 1
func TestFenceDrops(t *testing.T) {
	runs := max(*seeds/2, 1)
	total := runSeeds(t, *seed, runs, func(n uint64) Options {
		o := fenceOptions(n)
		o.Drops = true
		return o
	})
	t.Logf("%d seeds: %+v", runs, total)
	if runs >= 50 && (total.FenceDrops < int(runs)/2 || total.Fences < int(runs) || total.Fenced < int(runs)/2) {
		t.Errorf("only %d fences dropped, %d raised, and %d writes fenced", total.FenceDrops, total.Fences, total.Fenced)
	}
}
