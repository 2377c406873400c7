package health

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// announced returns the settings of the members of a layout. Gossip has not heard of a member marked "?".
func announced(zones string) zoneSettings {
	settings := zoneSettings{}
	for _, m := range layout(zones).New.Members {
		if m.Zone != "?" {
			settings[m.ID] = m.Zone
		}
	}
	return settings
}

func TestZoneWarnings(t *testing.T) {
	withReplicas := func(zones string, replicas int) *ring.Configuration {
		conf := layout(zones)
		conf.New.Replicas = replicas
		return conf
	}
	for _, c := range []struct {
		conf           *ring.Configuration
		settings, want string
	}{
		{layout("---"), "---", ""},
		{layout("---"), "---a", ""}, // only a client has a zone
		{layout("abc"), "abc", ""},
		{layout("abc"), "ab?", ""},
		{layout("aaabbbccc"), "aaabbbccc", ""},
		{withReplicas("aaabc", 3), "aaabc", ""},
		{layout("----"), "a-c-", "zones are not in force yet: no zone is set on m1, m3. "},
		{layout("---"), "ab?", "zones are not in force yet: the change that adopts them has not begun"},
		{changing("---", "abc"), "abc", "zones are not in force yet: the ring is moving keys"},
		{layout("abc"), "a-c", "members running without a zone setting: m1. "},
		{layout("aaa"), "aaa", "all members are in zone a, "},
		{layout("aab"), "aab", "the ring has only two zones, a and b, "},
		{withReplicas("abc", 2), "abc", "zones give no protection with replicas = 2. "},
		{layout("aaabc"), "aaabc", "zones a (3), b (1), c (1) allow 3 copies of each key, not 5. Add a member in zone b or c"},
		{layout("abbc"), "abbc", "zones a (1), b (2), c (1) allow 3 copies of each key, not 4. Add a member in zone a or c"},
		{withReplicas("aabbcc", 4), "aabbcc", "allow 3 copies of each key, not 4. Add a member in a new zone"},
	} {
		got := zoneWarnings(c.conf, announced(c.settings))
		if c.want == "" {
			require.Empty(t, got, c.settings)
			continue
		}
		require.Len(t, got, 1, c.want)
		require.Contains(t, got[0].Message, c.want)
	}
}

func TestDownZones(t *testing.T) {
	side := &layout("aaabbbccc").New
	require.Empty(t, downZones(side, liveness{down: memberSet(3, 4)}))
	got := downZones(side, liveness{down: memberSet(3, 4, 5)})
	require.Len(t, got, 1)
	require.Contains(t, got[0].Message, "zone b is down")
	require.Empty(t, downZones(side, liveness{down: memberSet(0, 3, 4, 5)}), "the ring is not running without the zone")
}

func TestMisplacedMembers(t *testing.T) {
	side := &layout("abcc").New
	require.Empty(t, misplacedMembers(side, announced("a-?c")))
	got := misplacedMembers(side, announced("abcd"))
	require.Len(t, got, 1)
	require.Contains(t, got[0].Message, `"m3" has zone = d, but its keys are placed for zone c`)
}
