package ringsim

import (
	"testing"
	"time"
)

// feedOptions returns the options for seed n of TestFeed. The other options recur with different periods, so
// that all of them meet.
func feedOptions(n uint64) Options {
	o := Options{Seed: n, Duration: 4 * time.Second, Feed: true, Reconfigure: n%2 == 0, Votes: n%3 == 1, Scoped: n%9 == 7, Repair: n%5 != 4, Forget: n%11 < 8, Zones: n%7 == 3}
	if o.Zones {
		o.Repair = true
	}
	if n%13 == 6 {
		o.Restores, o.Duration = true, 6*time.Second
		return o
	}
	o.Fences, o.StaleDisks, o.Disaster = n%5 < 2, n%17 < 3, n%16 == 4
	return o
}

// TestFeed has caches follow the change feed, beside the other workloads and under every fault. To rerun a
// failed seed:
//
//	go test ./chord/internal/sim/ringsim -run 'TestFeed$' -seed N -seeds 1
func TestFeed(t *testing.T) {
	count := max(*seeds/2, 1)
	total := runSeeds(t, *seed, count, feedOptions)
	t.Logf("%d seeds: %+v", count, total)
	for _, c := range []struct {
		what      string
		got, want int // per 50 seeds
	}{
		{"complete calls", total.CompleteCalls, 1000},
		{"calls with more to come", total.PartialCalls, 200},
		{"reported keys", total.FeedKeys, 1000},
		{"cached keys that outlived a call", total.CacheHits, 500},
		{"identity rounds of the feed", total.FeedRewrites, 10},
		{"cursors that were too old", total.TooOld, 3},
		{"ring changes", total.Final, 10},
	} {
		if want := c.want * int(count/50); c.got < want {
			t.Errorf("%d %s in %d seeds; want at least %d", c.got, c.what, count, want)
		}
	}
}
