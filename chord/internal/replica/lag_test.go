package replica

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/gossip"
)

func TestLagIgnoresOutliers(t *testing.T) {
	var s lagFilter
	var got []gossip.Lag
	for _, ms := range []time.Duration{900, 1, 900, 30, 40, 1, 30, 1, 2, 3} {
		s.add(ms * time.Millisecond)
		got = append(got, s.current)
	}
	require.Equal(t, []gossip.Lag{0, 0, 0, 0, 3, 3, 3, 3, 3, 0}, got)
}

func TestSlowMembers(t *testing.T) {
	for name, c := range map[string]struct {
		ms   []time.Duration
		slow string
	}{
		"no members":           {nil, ""},
		"one of three":         {[]time.Duration{1, 8, 1}, "b"},
		"only slightly slower": {[]time.Duration{0, 7, 0}, ""},
		"all are far away":     {[]time.Duration{40, 50, 90}, ""},
		"half are slow":        {[]time.Duration{1, 1, 90, 90}, ""},
		"two of five":          {[]time.Duration{3_600_000, 1, 1, 1, 30}, "ae"},
	} {
		var members []gossip.Node
		for i, ms := range c.ms {
			members = append(members, gossip.Node{Name: string(rune('a' + i)), Lag: gossip.LagOf(ms * time.Millisecond)})
		}
		slow := ""
		for _, g := range slowMembers(members) {
			slow += g.Name
		}
		require.Equal(t, c.slow, slow, name)
	}
}

func TestNearbyMembers(t *testing.T) {
	for name, c := range map[string]struct {
		link, lag gossip.Lag // of this node's link, and of the last member
		ownZone   bool
		nearby    bool
	}{
		"both in a far site":           {4, 4, true, true},
		"measurements differ slightly": {4, 5, true, true},
		"slow disk in a far site":      {4, 6, true, false},
		"stalled disk":                 {gossip.Stalled - 1, gossip.Stalled, true, false},
		"another far site":             {4, 4, false, false},
		"slow neighbor in a main site": {1, 2, true, false},
	} {
		members := []gossip.Node{{}, {}, {Lag: c.lag}}
		got := nearbyMembers(members, c.link, func(gossip.Node) bool { return c.ownZone })
		require.Equal(t, c.nearby, len(got) == 1, name)
	}
}

// On an idle node, several checks in a row see the same slow ping.
func TestOneSlowPingIsNoLag(t *testing.T) {
	var l lagTracker
	for range 2 * lagSamples {
		l.recordRTT(time.Second)
	}
	require.Zero(t, l.link.current)
	for i := range time.Duration(lagSamples - 1) {
		l.recordRTT(time.Second + 1 + i)
	}
	require.Equal(t, gossip.LagOf(time.Second), l.link.current)
}

// With a steady link and a coarse clock, different pings measure the same time.
func TestLagFollowsEqualPings(t *testing.T) {
	var l lagTracker
	for _, trip := range []time.Duration{time.Second, 60 * time.Millisecond} {
		for range 30 {
			l.recordRTT(trip)
		}
		require.Equal(t, gossip.LagOf(trip), l.link.current)
	}
}

func TestMinorLagChangesAreAnnouncedRarely(t *testing.T) {
	members := slices.Repeat([]gossip.Node{{Lag: 3}}, 40)
	checks := func(lag, announced gossip.Lag) int {
		var l lagTracker
		for check := 1; check <= 100; check++ {
			if l.shouldAnnounce(lag, announced, members) {
				require.Zero(t, l.unannounced)
				return check
			}
		}
		return 0
	}
	require.Zero(t, checks(3, 3))
	require.Equal(t, 40, checks(4, 3), "a small fluctuation")
	require.Equal(t, 40, checks(0, 3), "the load has ended")
	require.Equal(t, 40, checks(7, 5), "slow before and after")
	require.Equal(t, 1, checks(5, 4), "becomes slow")
	require.Equal(t, 1, checks(4, 5), "is no longer slow")
	require.Equal(t, 1, checks(gossip.Stalled, 9))
	require.Equal(t, 1, checks(9, gossip.Stalled))
}
