package verdict

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
)

// status returns the status of a ring with three members in each of the zones a, b and c.
func status(alive [3]int, mayFail int, zonesMayFail string) *ringadmin.Status {
	var zones []ringadmin.ZoneStatus
	for i, name := range []string{"a", "b", "c"} {
		zones = append(zones, ringadmin.ZoneStatus{Name: name, Alive: alive[i], Members: 3, MayFail: strings.Contains(zonesMayFail, name)})
	}
	anyZone := zonesMayFail == "abc"
	return &ringadmin.Status{MayFail: &mayFail, Zones: &zones, ZoneMayFail: &anyZone}
}

func TestZonesDown(t *testing.T) {
	require.Empty(t, ZonesDown(&ringadmin.Status{}))
	require.Empty(t, ZonesDown(status([3]int{3, 1, 3}, 0, "b")))
	require.Equal(t, "zone b is down", ZonesDown(status([3]int{3, 0, 3}, 0, "b")))
	require.Equal(t, "zones a and c are down", ZonesDown(status([3]int{0, 3, 0}, -3, "")))
	require.Equal(t, "zones a, b and c are down", ZonesDown(status([3]int{}, -6, "")))
}

func TestMayFail(t *testing.T) {
	for want, s := range map[string]*ringadmin.Status{
		"2 more members, or any one zone, may fail":      status([3]int{3, 3, 3}, 2, "abc"),
		"1 more member, or the rest of zone a, may fail": status([3]int{2, 3, 3}, 1, "a"),
		"only the rest of zone a may fail":               status([3]int{1, 3, 3}, 0, "a"),
		"no further member may fail":                     status([3]int{3, 0, 3}, 0, "b"),
		"2 more members, or zone b or zone c, may fail":  status([3]int{3, 3, 3}, 2, "bc"),
		"2 more members may fail, but not a whole zone":  status([3]int{3, 3, 3}, 2, ""),
		"1 more member may fail, but not another zone":   status([3]int{3, 3, 0}, 1, "c"),
	} {
		require.Equal(t, want, MayFail(s))
	}
}
