package health

import (
	"fmt"
	"math/bits"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

func memberID(i int) ring.ID { return ring.NodeID(fmt.Append(nil, i)) }

// layout returns a configuration with five replicas and one member per letter of zones. Member i is named
// mi, and its letter is its zone, or "-" for none.
func layout(zones string) *ring.Configuration {
	conf := &ring.Configuration{Level: ring.Level, New: ring.Side{Replicas: ring.MaxReplicas}}
	for i, zone := range zones {
		m := ring.Member{ID: memberID(i), Name: fmt.Sprint("m", i)}
		if zone != '-' {
			m.Zone = string(zone)
		}
		conf.New.Members = append(conf.New.Members, m)
	}
	return conf
}

// changing returns the joint configuration between two layouts.
func changing(from, to string) *ring.Configuration {
	conf := layout(to)
	conf.Old = &layout(from).New
	return conf
}

func memberSet(members ...int) map[ring.ID]bool {
	set := map[ring.ID]bool{}
	for _, i := range members {
		set[memberID(i)] = true
	}
	return set
}

func TestReport(t *testing.T) {
	for _, c := range []struct {
		name          string
		conf          *ring.Configuration
		down, stalled []int
		quorum        bool
		mayFail       int
		zonesMayFail  string
	}{
		{"healthy", layout("aaabbbccc"), nil, nil, true, 2, "abc"},
		{"one member down", layout("aaabbbccc"), []int{0}, nil, true, 1, "a"},
		{"a zone down", layout("aaabbbccc"), []int{3, 4, 5}, nil, true, 0, "b"},
		{"a zone down or stalled", layout("aaabbbccc"), []int{3, 4}, []int{5}, true, 0, "b"},
		{"a zone down and another member stalled", layout("aaabbbccc"), []int{3, 4, 5}, []int{0}, false, -1, ""},
		{"two zones down", layout("aaabbbccc"), []int{3, 4, 5, 6, 7, 8}, nil, false, -3, ""},
		{"most members down in one zone", layout("aaaaabbcc"), []int{0, 1, 2, 3, 4}, nil, true, 0, "a"},
		{"three copies", layout("aaabc"), nil, nil, true, 1, "abc"},
		{"only two zones", layout("aaabb"), nil, nil, true, 2, "b"},
		{"the larger of two zones down", layout("aaabb"), []int{0, 1, 2}, nil, false, -1, ""},
		{"adopting zones", changing("---------", "aaabbbccc"), nil, nil, true, 2, ""},
		{"a member moves to a zone that had its share", changing("aabbcc", "aaabcc"), nil, nil, true, 2, "bc"},
	} {
		t.Run(c.name, func(t *testing.T) {
			var s ringadmin.Status
			liveness{down: memberSet(c.down...), failed: memberSet(c.stalled...)}.report(c.conf, &s)
			require.Equal(t, c.quorum, s.Quorum)
			require.Equal(t, c.mayFail, *s.MayFail)
			mayFail, alive := "", 0
			for _, z := range *s.Zones {
				if alive += z.Alive; z.MayFail {
					mayFail += z.Name
				}
			}
			require.Equal(t, c.zonesMayFail, mayFail)
			require.Equal(t, len(mayFail) == len(*s.Zones), *s.ZoneMayFail)
			require.Equal(t, len(c.conf.New.Members)-len(c.down), alive)
		})
	}
}

func TestReportWithoutZones(t *testing.T) {
	members := []int{0, 1, 2, 3, 4, 5}
	for down := range members {
		var s ringadmin.Status
		liveness{down: memberSet(members[:down]...)}.report(layout("-------"), &s)
		mayFail := 2 - down
		require.Equal(t, ringadmin.Status{Quorum: mayFail >= 0, AllUnavailable: down == 5, MayFail: &mayFail}, s)
	}
}

// TestNegativeMargin compares a negative margin with a search for the fewest members that must recover.
func TestNegativeMargin(t *testing.T) {
	for _, zones := range []string{"aaabbbc", "aaabc", "aaaabbb", "aabbccd", "------"} {
		side := &layout(zones).New
		without := func(mask uint) liveness {
			l := liveness{down: map[ring.ID]bool{}}
			for i, m := range side.Members {
				l.down[m.ID] = mask>>i&1 == 1
			}
			return l
		}
		var tolerated []uint
		for mask := range uint(1) << len(zones) {
			if side.Covers(without(mask).working) {
				tolerated = append(tolerated, mask)
			}
		}
		for mask := range uint(1) << len(zones) {
			if slices.Contains(tolerated, mask) {
				continue
			}
			fewest := len(zones)
			for _, stayDown := range tolerated {
				fewest = min(fewest, bits.OnesCount(mask&^stayDown))
			}
			require.Equal(t, -fewest, without(mask).margin(side), "zones %s, down %b", zones, mask)
		}
	}
}

func TestDamagedMemberGetsCallersOnlyIfTheRingNeedsIt(t *testing.T) {
	conf, damaged := layout("---"), ring.Member{ID: memberID(0)}
	live := liveness{dependent: memberSet(0), conditions: map[ring.ID]core.Condition{damaged.ID: core.Damaged}}
	require.False(t, live.shouldGetCallers(damaged, conf))
	live.down = memberSet(1)
	require.True(t, live.shouldGetCallers(damaged, conf))
}

// TestAllUnavailable compares the verdict with the owners of many keys, for every set of members that are down.
func TestAllUnavailable(t *testing.T) {
	for _, zones := range []string{"-", "--", "---", "-----", "------", "abc", "aabbc", "aaabbc"} {
		conf := layout(zones)
		for i := range conf.New.Members {
			conf.New.Members[i].Tokens = 32
		}
		placement := ring.NewPlacement(conf)
		for set := range 1 << len(zones) {
			l := liveness{down: map[ring.ID]bool{}}
			for i := range zones {
				l.down[memberID(i)] = set>>i&1 == 1
			}
			served := false
			for key := 0; key < 300 && !served; key++ {
				owners := placement.Owners(fmt.Sprint(key))
				served = len(owners)-len(namesWithout(owners, l.working)) >= ring.Majority(len(owners))
			}
			require.Equal(t, !served, l.allUnavailable(conf), "layout %s, down %b", zones, set)
		}
	}
}
