package agent

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"filippo.io/age"
	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/internal/backup"
	"github.com/chord-plugin/chord-plugin/internal/backup/snapfile"
	"github.com/chord-plugin/chord-plugin/internal/format/jsonl"
)

// awaitSnapshot waits until the status names a file other than previous, and returns it.
func awaitSnapshot(t *testing.T, n *Node, previous string) (file string) {
	t.Helper()
	require.Eventually(t, func() bool {
		if all := n.Health().Snapshots; all != nil {
			file = (*all)[0].Last.File
		}
		return file != "" && file != previous
	}, time.Minute, 10*time.Millisecond)
	return file
}

func TestScheduledSnapshot(t *testing.T) {
	dir, ctx := filepath.Join(t.TempDir(), "snapshots"), t.Context()
	n := openEmbedded(t, map[string]string{
		"snapshot_dir": dir, "snapshot_interval": "1s", "ring_name": "prod", "metrics_addr": "127.0.0.1:0",
	})
	require.Eventually(t, func() bool {
		all := n.Health().Snapshots
		return all != nil && !(*all)[0].FoundEmpty.IsZero()
	}, time.Minute, 10*time.Millisecond)
	files, err := filepath.Glob(filepath.Join(dir, "chord-*"))
	require.NoError(t, err)
	require.Empty(t, files, "an empty ring saves nothing")

	require.NoError(t, n.ChangeRecords(ctx, []backend.TxnOp{{Verb: backend.VerbSet, Key: "record", Value: []byte("{}")}}))
	_, err = n.Put(ctx, "k", []byte("v"), backend.PutOptions{})
	require.NoError(t, err)
	file := awaitSnapshot(t, n, "")
	require.Equal(t, n.Health().RingID[:8]+"-prod", backup.RingOf(file))
	require.ErrorIs(t, n.SwapJobState(ctx, "snapshot", nil, 1), backend.ErrConflict)
	_, metrics := askMetricsPort(t, n, "GET", "/metrics")
	require.Contains(t, metrics, "\nchord_snapshot_interval_seconds 1\n")
	require.Contains(t, metrics, "\nchord_snapshot_failures 0\n")
	require.NotContains(t, metrics, "\nchord_snapshot_seconds 0\n")

	f, err := os.Open(file)
	require.NoError(t, err)
	defer f.Close()
	stat, err := f.Stat()
	require.NoError(t, err)
	require.Equal(t, os.FileMode(0o600), stat.Mode())
	var keys []string
	info, err := snapfile.Read(f, nil, func(e *jsonl.Entry) error { keys = append(keys, e.Key); return nil })
	require.NoError(t, err)
	require.Equal(t, []string{"record", "k"}, keys, "the schedule's state is not in the snapshot")
	require.Equal(t, "prod", info.RingName)
}

func TestSnapshotIsDueInANewTarget(t *testing.T) {
	settings := map[string]string{"data_dir": t.TempDir(), "memory": "false"}
	n := openEmbedded(t, settings)
	_, err := n.Put(t.Context(), "k", nil, backend.PutOptions{})
	require.NoError(t, err)
	file := ""
	for range 2 {
		require.NoError(t, n.Close())
		settings["snapshot_dir"] = t.TempDir()
		n = openEmbedded(t, settings)
		file = awaitSnapshot(t, n, file)
		require.Equal(t, settings["snapshot_dir"], filepath.Dir(file))
		require.Eventually(t, func() bool {
			state, _ := n.JobState(t.Context(), "snapshot")
			return state != nil && !strings.Contains(string(state.Value), "saving")
		}, time.Minute, 10*time.Millisecond)
	}
}

func TestStateOfPeriodicCommands(t *testing.T) {
	n, ctx := openEmbedded(t, map[string]string{}), t.Context()
	nothing := func(func(*backend.Entry) error) error { return nil }
	var index uint64
	for range 2 {
		_, _, err := n.RestoreWithRecords(ctx, ringadmin.RestoreOptions{}, nothing, nil)
		require.NoError(t, err)
		mark, err := n.SnapshotScheduleState(ctx, backup.RestoreJob)
		require.NoError(t, err)
		require.Greater(t, mark.ModifyIndex, index)
		index = mark.ModifyIndex
	}
	_, err := n.SnapshotScheduleState(ctx, backup.NodeLedger)
	require.ErrorContains(t, err, "name must be")
	require.ErrorContains(t, n.SwapSnapshotScheduleState(ctx, backup.RestoreJob, []byte("[]"), index), "name must be")
	require.ErrorContains(t, n.SwapSnapshotScheduleState(ctx, backup.CommandLedger, []byte("{}"), 0), "not a list")
}

func TestSnapshotSettings(t *testing.T) {
	dir := t.TempDir()
	key := newAgeKey(t)
	public := key.Recipient().String()
	for want, settings := range map[string]map[string]string{
		"snapshot_keep: no snapshots are scheduled":       {"snapshot_keep": "3"},
		"snapshot_interval: no snapshots are scheduled":   {"snapshot_interval": "1h"},
		"is in the data directory":                        {"data_dir": dir, "snapshot_dir": dir + "/x/../snapshots"},
		"snapshot_recipients: no snapshots are scheduled": {"snapshot_recipients": public},
		"key 2 is mistyped":                               {"snapshot_dir": dir, "snapshot_recipients": public + "," + public[:40]},
		"this is a private key":                           {"snapshot_dir": dir, "snapshot_recipients": key.String()},
		"an embedded node has no S3 client":               {"snapshot_dir": "s3://bucket/ring"},
		"must have the form s3://BUCKET/PATH":             {"snapshot_dir": "gs://bucket"},
		"takes no server, credentials or options":         {"snapshot_dir": "s3://ABCDEFGHIJKLMNOP:a/SECRET@bucket"},
	} {
		_, err := OpenForHost(t.Context(), withStorage(settings), nil, Embedded, hclog.NewNullLogger(), "test")
		require.ErrorContains(t, err, want)
		require.NotContains(t, err.Error(), "SECRET")
	}
	require.False(t, isWithin("/var/lib/chord-snapshots", "/var/lib/chord"))
}

func TestNodeStartsWithoutItsBackupVolume(t *testing.T) {
	dir := t.TempDir()
	require.NoError(t, os.Symlink(dir+"/volume", dir+"/backups"))
	n := openEmbedded(t, map[string]string{"snapshot_dir": dir + "/backups", "snapshot_interval": "1s"})
	awaitNotice(t, n, "mount the volume of snapshot_dir", true)
	require.True(t, n.Health().Ready())
	require.NoError(t, os.Mkdir(dir+"/volume", 0o700))
	awaitNotice(t, n, "mount the volume of snapshot_dir", false)
}

// awaitNotice waits until the node has a problem or a warning with text, or until it has none.
func awaitNotice(t *testing.T, n *Node, text string, present bool) {
	t.Helper()
	require.Eventually(t, func() bool {
		status := n.Health()
		return strings.Contains(fmt.Sprint(status.Problems, status.Warnings), text) == present
	}, time.Minute, 10*time.Millisecond, text)
}

// hungStore ignores its context, as a directory on an unreachable file server does.
type hungStore struct {
	backup.Store
	resume chan struct{}
}

func (s hungStore) Probe(context.Context) error {
	<-s.resume
	return nil
}

func TestHungTargetHoldsNoCaller(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store, opened := hungStore{resume: make(chan struct{})}, 0
		target := &backupTarget{location: "s3://bucket", openBucket: func(string) (backup.Store, error) {
			opened++
			return store, nil
		}}
		for range 2 * maxHungCalls {
			require.ErrorContains(t, target.probe(t.Context()), "does not respond")
		}
		require.Equal(t, maxHungCalls, opened, "each attempt reads the credentials again, and threads are bounded")
		close(store.resume)
		synctest.Wait()
		require.NoError(t, target.probe(t.Context()))
	})
}

func newAgeKey(t *testing.T) *age.HybridIdentity {
	key, err := age.GenerateHybridIdentity()
	require.NoError(t, err)
	return key
}
