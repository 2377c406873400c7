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
	require.FileExists(t, (*status.Snapshots)[0].Last.File)
	own, foreign := "chord-"+status.RingID[:8], "chord-another-20000101T000000Z.snap"
	for _, name := range []string{foreign, own + "-20000101T000000Z.snap", own + "-29990101T000000Z.snap", "." + own + "-20000101T000000Z.snap.1.tmp"} {
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), nil, 0o600))
	}
	_, err = n.Put(ctx, "k", []byte("v"), backend.PutOptions{})
	require.NoError(t, err)
	require.NoError(t, n.ChangeRecords(ctx, []backend.TxnOp{{Verb: backend.VerbSet, Key: "record", Value: []byte("{}")}}))
	_, err = (&backup.Series{Source: backup.SourceOf(n), Store: backup.NewDirectory(dir), Name: "chord.snap", NameRing: true, Keep: 1}).Save(ctx)
	require.NoError(t, err)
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
		_, err := OpenForHost(t.Context(), settings, nil, Embedded, hclog.NewNullLogger(), "test")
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
