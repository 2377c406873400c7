package agent

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/agent/backup"
	"github.com/chord-plugin/chord-plugin/internal/format/jsonl"
	"github.com/chord-plugin/chord-plugin/internal/format/snapfile"
)

func TestScheduledSnapshot(t *testing.T) {
	dir, ctx := filepath.Join(t.TempDir(), "snapshots"), t.Context()
	n := openEmbedded(t, map[string]string{"snapshot_dir": dir, "metrics_addr": "127.0.0.1:0"})
	var state *backend.Entry
	require.Eventually(t, func() bool {
		state, _ = n.JobState(ctx, "snapshot")
		return state != nil && strings.Contains(string(state.Value), "saved_by")
	}, time.Minute, 10*time.Millisecond)
	require.ErrorIs(t, n.SwapJobState(ctx, "snapshot", nil, state.ModifyIndex-1), backend.ErrConflict)
	_, metrics := askMetricsPort(t, n, "GET", "/metrics")
	require.Contains(t, metrics, "\nchord_snapshot_interval_seconds 3600\n")
	require.Contains(t, metrics, "\nchord_snapshot_failures 0\n")
	require.NotContains(t, metrics, "\nchord_snapshot_seconds 0\n")

	// A save deletes older files of this ring, even one from a wrong clock, and nothing else.
	status, err := n.Status(ctx)
	require.NoError(t, err)
	own, foreign := "chord-"+status.RingID[:8], "chord-another-20000101T000000Z.snap"
	for _, name := range []string{foreign, own + "-20000101T000000Z.snap", own + "-29990101T000000Z.snap", "." + own + "-20000101T000000Z.snap.1.tmp"} {
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), nil, 0o600))
	}
	_, err = n.Put(ctx, "k", []byte("v"), backend.PutOptions{})
	require.NoError(t, err)
	require.NoError(t, n.ChangeRecords(ctx, []backend.TxnOp{{Verb: backend.VerbSet, Key: "record", Value: []byte("{}")}}))
	require.NoError(t, (&backup.Directory{Ring: n, Path: dir, Keep: 1, Log: hclog.NewNullLogger()}).Save(ctx))
	require.NoError(t, os.Remove(filepath.Join(dir, foreign)))
	files, err := os.ReadDir(dir)
	require.NoError(t, err)
	require.Len(t, files, 1)

	f, err := os.Open(filepath.Join(dir, files[0].Name()))
	require.NoError(t, err)
	defer f.Close()
	stat, err := f.Stat()
	require.NoError(t, err)
	require.Equal(t, os.FileMode(0o600), stat.Mode())
	var keys []string
	_, err = snapfile.Read(f, nil, func(e *jsonl.Entry) error { keys = append(keys, e.Key); return nil })
	require.NoError(t, err)
	require.Equal(t, []string{"record", "k"}, keys, "the schedule's state is not in the snapshot")
}

func TestSnapshotSettings(t *testing.T) {
	dir := t.TempDir()
	require.NoError(t, os.WriteFile(dir+"/file", nil, 0o600))
	for want, settings := range map[string]map[string]string{
		"snapshot_keep: no snapshots are scheduled":     {"snapshot_keep": "3"},
		"snapshot_interval: no snapshots are scheduled": {"snapshot_interval": "1h"},
		"is in the data directory":                      {"data_dir": dir, "snapshot_dir": dir + "/x/../snapshots"},
		"not a directory":                               {"snapshot_dir": dir + "/file"},
	} {
		_, err := OpenForHost(t.Context(), settings, nil, Embedded, hclog.NewNullLogger(), "test")
		require.ErrorContains(t, err, want)
	}
	require.False(t, isWithin("/var/lib/chord-snapshots", "/var/lib/chord"))
}
