package soak

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/internal/harness/cluster"
)

// newSoak returns a run without processes, in which the named members are up.
func newSoak(t *testing.T, zones []string, members string) *soak {
	c, err := cluster.New(cluster.Config{Binary: "x", Dir: t.TempDir(), Members: maxMembers, Zones: zones})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	s := &soak{ring: c, state: map[*cluster.Member]state{}}
	for _, name := range members {
		s.state[c.Members[name-'a']] = up
	}
	return s
}

// TestSpare checks the number of failures that the soak test allows in a ring without zones.
func TestSpare(t *testing.T) {
	for i, want := range []int{0, 0, 1, 1, 2, 2, 2, 2} {
		require.Equal(t, want, newSoak(t, nil, "abcdefgh"[:i+1]).spare(0), "%d members", i+1)
	}
	s := newSoak(t, nil, "abcde")
	c := s.ring
	require.Empty(t, s.spareZones(0))
	require.Equal(t, 2, s.spare(0))
	require.Equal(t, 1, s.spare(0, -1), "four members tolerate one failure")
	s.state[c.Members[0]] = down
	require.Equal(t, 1, s.spare(0))
	require.Equal(t, 0, s.spare(0, -1))
	s.state[c.Members[1]] = down
	require.Equal(t, 0, s.spare(0))
}

// TestSpareWithZones checks the failures that the soak test allows in a ring with zones. Members a, d and g
// are in the east, b, e and h in the west, and c and f in the north.
func TestSpareWithZones(t *testing.T) {
	for _, tc := range []struct {
		name, up, down string
		by, spare      int
		zones          []string
	}{
		{name: "2+2+2", up: "abcdef", spare: 2, zones: zones},
		{name: "2+2+2 while one leaves", up: "abcdef", by: -1, spare: 2, zones: zones},
		{name: "2+2+1 while one leaves", up: "abcde", by: -1, spare: 1, zones: []string{"north"}},
		{name: "3+1+1 has three copies", up: "abcdg", spare: 1, zones: zones},
		{name: "3+2 ignores zones", up: "abdeg", spare: 2, zones: []string{"west"}},
		{name: "2+1+1 may become 3+1+1", up: "abcd", by: 1, spare: 1, zones: zones},
		{name: "one is down", up: "bcdefg", down: "a", spare: 1, zones: []string{"east"}},
		{name: "a zone is down", up: "bcef", down: "adg"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			s := newSoak(t, zones, tc.up)
			for _, name := range tc.down {
				s.state[s.ring.Members[name-'a']] = down
			}
			require.Equal(t, tc.spare, s.spare(0, tc.by))
			require.ElementsMatch(t, tc.zones, s.spareZones(0, tc.by))
		})
	}
}
