package agent

import (
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/internal/problem"
)

// TestSeries checks that a node with a zone and a PostgreSQL socket exposes exactly the series in AllSeries from
// startup, and that the alert rules and the dashboard use no others.
func TestSeries(t *testing.T) {
	c, err := Load(fromHost(map[string]string{"http_addr": "127.0.0.1:0", "data_dir": t.TempDir(), "zone": "a"}), nil, InPlugin)
	require.NoError(t, err)
	m, err := NewMetrics(InPlugin)
	require.NoError(t, err)
	n, err := Open(c, hclog.NewNullLogger(), m, "test")
	require.NoError(t, err)
	n.ReportHost(func() (status ringadmin.HostStatus, _ []problem.Problem) {
		return status, []problem.Problem{problem.MirrorDropped.New("dropped")}
	})
	table := map[string]bool{}
	for _, s := range AllSeries {
		table[seriesPrefix+s.Name] = true
	}
	require.Eventually(t, func() bool { return gathered(t, m.registry)["chord_may_fail"] }, 20*time.Second, time.Millisecond, "the ring has formed")
	shown := gathered(t, m.registry)
	for name := range shown {
		require.True(t, table[name] || !strings.HasPrefix(name, seriesPrefix) || strings.HasPrefix(name, "chord_memberlist_"), name)
	}
	for name := range table {
		if _, ok := backupSeries[name]; ok {
			require.NotContains(t, shown, name, "an alert would take 0 for a stale backup")
			continue
		}
		require.True(t, shown[name] || name == "chord_member_unhealthy" || name == "chord_certificate_ends_seconds", "%s is missing", name)
	}
	require.NoError(t, n.Close())
	require.NotContains(t, gathered(t, m.registry), "chord_serving", "a stopped node reports no state")

	used := regexp.MustCompile(`\bchord_[a-z_]+`)
	for _, file := range []string{"alerts.yml", "alerts_test.yml", "dashboard.json"} {
		text, err := os.ReadFile("../../../examples/monitoring/" + file)
		require.NoError(t, err)
		names := used.FindAllString(string(text), -1)
		require.NotEmpty(t, names)
		for _, name := range names {
			for _, part := range []string{"_sum", "_count", "_bucket"} {
				name = strings.TrimSuffix(name, part)
			}
			require.True(t, table[name], "%s: %s", file, name)
		}
	}
}

// backupSeries exist only with increments or in a standby. The values are those of TestBackupSeries.
var backupSeries = map[string]float64{
	"chord_unsaved_seconds":            7,
	"chord_increment_interval_seconds": 5,
	"chord_standby_point_seconds":      1000,
}

func TestBackupSeries(t *testing.T) {
	state := &nodeState{Status: &ringadmin.Status{
		Increments: &ringadmin.IncrementStatus{UnsavedSeconds: 7, IntervalSeconds: 5},
		Standby:    &ringadmin.StandbyStatus{Point: "point", Time: time.Unix(1000, 0)},
	}}
	got := map[string]float64{}
	for _, s := range AllSeries {
		name := seriesPrefix + s.Name
		if _, ok := backupSeries[name]; !ok {
			continue
		}
		if value, known := s.state(state); known {
			got[name] = value
		}
	}
	require.Equal(t, backupSeries, got)
}

func gathered(t *testing.T, r *prometheus.Registry) map[string]bool {
	all, err := r.Gather()
	require.NoError(t, err)
	names := map[string]bool{}
	for _, f := range all {
		names[f.GetName()] = true
	}
	return names
}
