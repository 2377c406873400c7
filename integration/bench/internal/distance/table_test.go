package distance

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestRoundTripsAndColumns(t *testing.T) {
	const all, pair, alone = "ring, HTTP", "ring, HTTP, in a pair", "ring, HTTP, alone"
	triangle, three, five, up, down := distances[1], layouts[0], layouts[1], states[0], states[1]
	for _, test := range []struct {
		scenario scenario
		millis   []int64
		columns  []string
	}{
		{scenario{triangle, three, up}, []int64{40, 40, 70}, []string{all, all, all}},
		{scenario{triangle, three, down}, []int64{70, 70}, []string{all, all}},
		{scenario{triangle, five, up}, []int64{40, 40, 70, 40, 40}, []string{pair, pair, alone, pair, pair}},
		{scenario{triangle, five, down}, []int64{40, 70, 40, 40}, []string{pair, alone, pair, alone}},
	} {
		var millis []int64
		var columns []string
		for _, i := range test.scenario.live() {
			millis = append(millis, test.scenario.roundTrip(i).Milliseconds())
			columns = append(columns, columnOf(systems[0], test.scenario, i, -1))
		}
		require.Equal(t, test.millis, millis, test.scenario)
		require.Equal(t, test.columns, columns, test.scenario)
	}
	s := scenario{triangle, five, up}
	require.Equal(t, "etcd, leader", columnOf(systems[2], s, 2, 2))
	require.Equal(t, "etcd, follower", columnOf(systems[2], s, 0, 2))
}

// The slowest member is the one with the most round trips, not the most milliseconds.
func TestTableShowsSlowestMember(t *testing.T) {
	s := scenario{distances[1], layouts[0], states[0]}.String()
	b := &bench{distances: distances, layouts: layouts, states: states, systems: systems[:2], operations: operations[:1], results: []result{
		{s, "ring, HTTP", "get", 44 * time.Millisecond, 40 * time.Millisecond},
		{s, "ring, HTTP", "get", 60 * time.Millisecond, 40 * time.Millisecond},
		{s, "ring, HTTP", "get", 77 * time.Millisecond, 70 * time.Millisecond},
	}}
	var out strings.Builder
	b.writeTables(&out)
	require.Equal(t, `
| 20, 35 and 50 ms, 3 members, all up | ring, HTTP | ring, plugin |
|---|---|---|
| get | 1.5 (60.0 ms) | |
`, out.String())
}
