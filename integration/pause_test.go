package integration

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/integration/internal/crew"
	"github.com/chord-plugin/chord-plugin/integration/internal/load"
	"github.com/chord-plugin/chord-plugin/internal/harness/cluster"
)

// BenchmarkPause measures how long writers pause when members of a ring of 3+3+3 are killed. Each iteration
// kills nobody, one member and one zone in turn, so that all three see the same noise from the machine.
//
//	go test ./integration -run '^$' -bench Pause -benchtime 5x
func BenchmarkPause(b *testing.B) {
	c, err := cluster.New(cluster.Config{Binary: binary, Dir: b.TempDir(), Members: 9, Zones: zoneNames, Patience: zonePatience})
	require.NoError(b, err)
	b.Cleanup(func() { require.NoError(b, c.Close()) })
	zone, writers := cluster.SplitZone(c.Members, zoneNames[0])
	pauses := map[string][]time.Duration{}
	for b.Loop() {
		for name, victims := range map[string][]*cluster.Member{"nobody": nil, "member": zone[:1], "zone": zone} {
			require.NoError(b, c.Start(b.Context()))
			pauses[name] = append(pauses[name], longestPause(b, victims, writers))
		}
	}
	for name, all := range pauses {
		b.Logf("%s: %v", name, all)
		slices.Sort(all)
		b.ReportMetric(float64(all[len(all)/2].Milliseconds()), name+"-median-ms")
	}
}

// longestPause runs the single-key workload at the writers and kills the victims. It returns the longest
// interval without a successful write at any one writer.
func longestPause(b *testing.B, victims, writers []*cluster.Member) (longest time.Duration) {
	var targets []crew.Target
	for _, m := range writers {
		c, err := m.Client()
		require.NoError(b, err)
		targets = append(targets, crew.Target{Name: m.Name, Backend: c})
	}
	// With one client per member, a single blocked operation shows as a pause.
	l := load.Start(load.Config{Seed: seed, Clients: 1, Ledger: 50}, targets...)
	defer l.Crew.Stop()
	l.Run(time.Second)
	killed := l.Now()
	for _, m := range victims {
		require.NoError(b, m.Kill())
	}
	l.Run(5 * time.Second)
	report := l.Stop()
	for _, m := range writers {
		longest = max(longest, report.Gap(m.Name, killed, report.Ended).Length())
	}
	return longest.Round(time.Millisecond)
}
