package ringsim

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/txn"
	"github.com/chord-plugin/chord-plugin/chord/internal/sim/zonetest"
)

var threeZones, pairedZones = []int{1, 1, 1}, []int{2, 2, 1}

// checkListingSchedules lists under schedules in which members report a state that was never chosen, such as
// the write of one key without the other key's write that was chosen first.
func checkListingSchedules() error {
	for _, c := range []struct {
		name      string
		layout    []int
		pageCells int
		cached    bool
		schedule  schedule
	}{
		{"the near member has missed a write", threeZones, 2, false, schedule{0: "x:b0 x:c0"}},
		{"the near member changes after its answer", threeZones, 2, false, schedule{1: "x:a0", 2: "y:a0 y:c0 x:b0"}},
		{"the neighbor changes after its answer", pairedZones, 2, false, schedule{1: "x:a0 x:a1", 3: "y:a1 y:b1 y:c0 x:b0"}},
		{"the near member catches up with a far one", threeZones, 2, false, schedule{2: "x:b0", 4: "y:b0 y:c0 x:a0"}},
		{"the far members vote before they read their pages", threeZones, 2, false, schedule{1: "x:a0", 2: "y?b0 y?c0 x:b0"}},
		{"the far members change between two pages", threeZones, 1, false, schedule{1: "y:a0", 4: "x:b0 x:c0 y:b0 y:c0"}},
		{"the members change while they update a cache", threeZones, 2, true, schedule{1: "y:a0", 3: "x:a0 x:b0 y:c0"}},
	} {
		for _, list := range []scheduledListing{newCachedListing(), listInTransaction} {
			r := newScheduledRing(c.layout, "a0")
			r.pageCells = c.pageCells
			if c.cached {
				if err := r.checkAtomic(list, nil); err != nil {
					return err
				}
			}
			if err := r.checkAtomic(list, c.schedule); err != nil {
				return fmt.Errorf("%s: %w", c.name, err)
			}
		}
	}
	return nil
}

// TestListingSchedules lists two keys that each have a write in flight, and delivers those writes to single
// members between the members' answers. The result must have been chosen at some instant of the listing.
func TestListingSchedules(t *testing.T) { require.NoError(t, checkListingSchedules()) }

// checkListingDuringCommit lists while a transaction places its last intent at the far members and commits,
// after they have answered.
func checkListingDuringCommit() error {
	for _, list := range []scheduledListing{newCachedListing(), listInTransaction} {
		r := newScheduledRing(threeZones, "a0")
		r.intentsOf, r.beforeCommit = txn.ID{Start: register.Ballot{Time: 1, Node: 1}}, "y:b0 y:c0"
		r.deliver("x:a0 x:b0 x:c0")
		if written, err := list(r); err != nil || written != "xy" {
			return fmt.Errorf("a listing shows the writes of %q from a committed transaction of x and y (error: %v)", written, err)
		}
	}
	return nil
}

func TestListingDuringCommit(t *testing.T) { require.NoError(t, checkListingDuringCommit()) }

// TestListingRandomSchedules lets each write reach each member before a random answer, or never. In half of
// the runs, one of the writes is by votes.
func TestListingRandomSchedules(t *testing.T) {
	const runs = 4000
	random := rand.New(rand.NewPCG(1, 1))
	oneTrip := 0
	for range runs {
		r := newScheduledRing([][]int{threeZones, pairedZones}[random.IntN(2)], "a0")
		r.hasty = random.IntN(2) == 0
		list := []scheduledListing{newCachedListing(), listInTransaction}[random.IntN(2)]
		if random.IntN(4) == 0 {
			require.NoError(t, r.checkAtomic(list, nil)) // fills the cache
		}
		s := schedule{}
		for _, write := range []string{"x:", []string{"y:", "y?"}[random.IntN(2)]} {
			for _, m := range r.members {
				if before := random.IntN(2*len(r.members) + 4); before > 2 {
					s[max(0, before-5)] += " " + write + m.Name
				}
			}
		}
		r.trips = 0
		require.NoError(t, r.checkAtomic(list, s))
		if r.trips == 1 {
			oneTrip++
		}
	}
	require.Greater(t, oneTrip, runs/50, "listings that took one round trip")
}

// TestListingTrips counts the round trips between zones of a listing that no write disturbs.
func TestListingTrips(t *testing.T) {
	for _, c := range []struct {
		layout     []int
		self, down string
		trips      int
	}{
		{threeZones, "a0", "", 1},
		{threeZones, "b0", "", 1},
		{threeZones, "c0", "", 1},
		{threeZones, "a0", "b0", 1},
		{threeZones, "a0", "c0", 1},
		{pairedZones, "a0", "", 1},
		{pairedZones, "b1", "", 1},
		{pairedZones, "a0", "b0 b1", 1},
		{pairedZones, "a1", "b0 c0", 1},
		{pairedZones, "a0", "a1", 2},
		{pairedZones, "c0", "", 2},
		{[]int{1, 1, 1, 1, 1}, "a0", "", 2},
	} {
		t.Run(fmt.Sprintf("%s at %s without %q", zonetest.Name(c.layout), c.self, c.down), func(t *testing.T) {
			for _, list := range []scheduledListing{newCachedListing(), listInTransaction} {
				r := newScheduledRing(c.layout, c.self)
				for name := range strings.FieldsSeq(c.down) {
					r.member(name).down = true
				}
				require.NoError(t, r.checkAtomic(list, nil))
				require.Equal(t, c.trips, r.trips)
			}
		})
	}
}

// TestRepeatedListingTrips checks that a listing uses its cache only where that does not cost a slow round
// trip.
func TestRepeatedListingTrips(t *testing.T) {
	for _, c := range []struct {
		name                  string
		layout                []int
		self                  string
		tripTime              time.Duration
		unchanged, afterWrite int
	}{
		{"distant witness", threeZones, "a0", 80 * time.Millisecond, 1, 1},
		{"cached", threeZones, "a0", 0, 1, 2},
		{"no witness", pairedZones, "c0", 80 * time.Millisecond, 1, 2},
	} {
		t.Run(c.name, func(t *testing.T) {
			r, list := newScheduledRing(c.layout, c.self), newCachedListing()
			r.tripTime = c.tripTime
			trips := func() int {
				r.trips = 0
				require.NoError(t, r.checkAtomic(list, nil))
				return r.trips
			}
			trips()
			require.Equal(t, c.unchanged, trips())
			for _, m := range r.members {
				r.deliver("x:" + m.Name)
			}
			require.Equal(t, c.afterWrite, trips())
		})
	}
}
