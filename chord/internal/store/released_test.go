package store

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/internal/testutil/golden"
)

// TestReleasedDirectoryOpens opens the data directory that each released version left behind when it was
// killed, with cells of every kind.
func TestReleasedDirectoryOpens(t *testing.T) {
	for _, rel := range golden.All {
		t.Run(rel.Version, func(t *testing.T) { openReleased(t, rel) })
	}
}

func openReleased(t *testing.T, rel golden.Release) {
	dir := t.TempDir()
	require.NoError(t, rel.Unpack(dir))
	kinds := map[string]int{}
	for _, member := range []string{"a", "b", "c"} {
		s := mustOpen(t, Options{Dir: filepath.Join(dir, member)})
		conf, ok := s.Configuration()
		require.True(t, ok)
		require.Equal(t, rel.Level, conf.Level)
		require.Equal(t, ring.BaseLevel, s.Identity().Format)
		require.Equal(t, []string{"a", "b", "c"}, conf.Names())
		page, err := s.Scan(t.Context(), ScanOptions{Internal: true, Values: true, Limit: 100_000})
		require.NoError(t, err)
		for _, c := range page.Cells {
			v := &c.Cell.Value
			for kind, is := range map[string]bool{
				"cell": true, "value": v.Live && len(v.Data) > 0, "tombstone": !v.Live, "intent": v.Intent != nil, "held": v.Session != "", "expiring": v.Expires > 0,
				"fenced": len(v.Tags) > 0, "flags": v.Flags > 0, "internal": c.Key[0] == 0, "lineage": len(v.Lineage) > 1,
			} {
				if is {
					kinds[kind]++
				} else {
					kinds[kind] += 0
				}
			}
		}
		kinds["fence"] += len(s.Fences())
		held, err := s.Held(t.Context(), HeldOptions{})
		require.NoError(t, err)
		kinds["held, by the index"] += len(held.Held)
		if rel.Level >= 3 {
			var zones []string
			for _, m := range conf.New.Members {
				zones = append(zones, m.Zone)
			}
			require.ElementsMatch(t, rel.Zones, zones)
			votes, err := s.Votes()
			require.NoError(t, err)
			kinds["open vote"] += len(votes)
			first := s.changes.segments[0]
			origin := LogPosition{Log: first.log, Number: first.start}
			log, err := s.ReadLog(t.Context(), LogOptions{After: origin, Match: func(key string) bool { return key == "deleted/1" }})
			require.NoError(t, err)
			kinds["logged change"] += len(log.Entries)
		}
		require.NoError(t, s.Close())
	}
	t.Log(kinds)
	for kind, n := range kinds {
		require.Positive(t, n, kind)
	}
}
