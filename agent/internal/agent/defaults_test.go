package agent

import (
	"maps"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/internal/backup"
)

func loadWith(place Place, base map[string]string, key, value string) (*Config, error) {
	values := maps.Clone(base)
	if key != "" {
		values[key] = value
	}
	return Load(fromHost(values), nil, place)
}

// An operator who writes a default down, or is about to raise it, must not change anything else by that.
func TestSpellingOutADefaultChangesNothing(t *testing.T) {
	base := map[string]string{
		"name": "a", "data_dir": t.TempDir(), "snapshot_dir": "s3://bucket/prod", "postgres_socket": "/tmp/.s.PGSQL.5432",
	}
	effective := func(c *Config) Config {
		stripped := *c
		stripped.from, stripped.values, stripped.names = nil, nil, nil
		stripped.node.Datacenter = "" // Only a datacenter that is given must match the ring's.
		return stripped
	}
	for _, place := range []Place{Standalone, InPlugin} {
		if place != Standalone {
			delete(base, "postgres_socket")
		}
		implicit, err := loadWith(place, base, "", "")
		require.NoError(t, err)
		compared := 0
		for _, s := range Settings {
			if s.defaultAt(place) == "" {
				continue
			}
			explicit, err := loadWith(place, base, s.Key, s.defaultAt(place))
			if err != nil {
				continue // The setting does not apply here.
			}
			require.Equal(t, effective(implicit), effective(explicit), s.Key)
			compared++
		}
		require.Greater(t, compared, 10)
	}
}

func TestRetentionDependsOnlyOnTheKindOfTarget(t *testing.T) {
	for _, tc := range []struct {
		dir, key, value string
		days            int
	}{
		{"s3://bucket", "", "", 31},
		{"s3://bucket", "snapshot_keep", "30", 31},
		{"s3://bucket", "snapshot_increment", "5s", 31},
		{"s3://bucket", "snapshot_keep_days", "0", 0},
		{"/backups", "", "", 0},
	} {
		c, err := loadWith(Standalone, map[string]string{"data_dir": t.TempDir(), "snapshot_dir": tc.dir}, tc.key, tc.value)
		require.NoError(t, err)
		c.OpenBucket = func(string) (backup.Store, error) { return nil, nil }
		saver, err := c.newSnapshotSaver(hclog.NewNullLogger())
		require.NoError(t, err)
		require.Equal(t, tc.days, saver.terms.KeepDays, tc)
		require.Equal(t, backup.IsURL(tc.dir), saver.series.KeepsExtras, tc)
	}
}
