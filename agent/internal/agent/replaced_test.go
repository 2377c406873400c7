package agent

import (
	"context"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/backup"
	"github.com/chord-plugin/chord-plugin/internal/host/hostkeys"
)

func TestReplacedRingAdmitsNoServer(t *testing.T) {
	target, ctx := t.TempDir(), t.Context()
	settings := map[string]string{
		"data_dir": t.TempDir(), "memory": "false", "snapshot_dir": target, "snapshot_interval": "2s", "snapshot_increment": "1s",
	}
	n := openEmbedded(t, settings)
	_, err := n.Put(ctx, hostkeys.Keyring, nil, backend.PutOptions{})
	require.NoError(t, err)
	session, err := n.CreateSession(ctx, backend.SessionOptions{TTL: time.Hour, LockDelay: backend.NoLockDelay})
	require.NoError(t, err)
	acquire := []backend.TxnOp{{Verb: backend.VerbLock, Key: hostkeys.ActiveLock, Session: session.ID}}
	_, err = n.Txn(ctx, acquire)
	require.NoError(t, err)
	require.Eventually(t, func() bool {
		increments := n.Health().Increments
		return increments != nil && !increments.Through.IsZero()
	}, time.Minute, 10*time.Millisecond)
	ring := backup.RingLabel(n.Health().RingID, "")
	require.NoError(t, n.Close())

	require.NoError(t, backup.NewPromotion("west", time.Now()).Mark(ctx, backup.NewDirectory(target), ring))
	n = openEmbedded(t, settings)
	awaitNotice(t, n, "the ring west has replaced this one", true)
	require.Eventually(t, func() bool {
		lock, err := n.Get(ctx, hostkeys.ActiveLock, backend.GetOptions{})
		return err == nil && lock.Session == ""
	}, time.Minute, 10*time.Millisecond, "the active server keeps its lock")

	server := backend.LockOptions{Key: "vault/" + hostkeys.ActiveLock, Own: backend.SessionOptions{TTL: time.Hour}}
	for name, try := range map[string]func() (any, error){
		"Txn":       func() (any, error) { return n.ForHost().Txn(ctx, acquire) },
		"TxnWithin": func() (any, error) { return n.TxnWithin(ctx, acquire, 1<<20) },
		"Lock":      func() (any, error) { return n.ForHost().Lock(ctx, server) },
		"TryLock":   func() (any, error) { return n.ForHost().TryLock(ctx, server) },
	} {
		_, err := try()
		require.ErrorIs(t, err, backend.ErrNotReady, name)
	}
	requireLock := func(opts backend.LockOptions) {
		lock, err := n.Lock(ctx, opts)
		require.NoError(t, err)
		require.NoError(t, lock.Unlock(context.Background()))
	}
	requireLock(backend.LockOptions{Key: "app/encore/lock", Own: server.Own})

	require.NoError(t, n.ForgetSnapshotSchedule(ctx, backup.PromotionName, ""))
	requireLock(server)
	awaitNotice(t, n, "has replaced this one", false)

	// The operator may also dismiss a mark before the ring can find it.
	unseen := backup.Promotion{By: "north", At: time.Now()}
	require.NoError(t, n.ForgetSnapshotSchedule(ctx, backup.PromotionName, ""))
	require.NoError(t, n.Close())
	require.NoError(t, unseen.Mark(ctx, backup.NewDirectory(target), ring))
	require.NoError(t, os.Chtimes(filepath.Join(target, unseen.MarkName(ring)), unseen.At, unseen.At))
	n = openEmbedded(t, settings)
	opened := time.Now()
	require.Eventually(t, func() bool { // The ring looks for marks before it saves.
		increments := n.Health().Increments
		_, err := n.Put(ctx, "changed", nil, backend.PutOptions{})
		return err == nil && increments != nil && increments.Through.After(opened)
	}, time.Minute, 10*time.Millisecond)
	for _, read := range []func(context.Context, backup.Jobs) (backup.Promotion, error){backup.ReadPromotion, backup.ReadRival} {
		promotion, err := read(ctx, n)
		require.NoError(t, err)
		require.Zero(t, promotion)
	}
}

// A ring that has saved since a mark was made is not stopped, but its operator must learn of the other ring.
func TestRingThatRanThroughAPromotionReportsIt(t *testing.T) {
	target, ctx := t.TempDir(), t.Context()
	settings := map[string]string{
		"data_dir": t.TempDir(), "memory": "false", "snapshot_dir": target, "snapshot_interval": "2s", "snapshot_increment": "1s",
	}
	n := openEmbedded(t, settings)
	promotion := backup.NewPromotion("west", time.Now())
	_, err := n.Put(ctx, hostkeys.Keyring, nil, backend.PutOptions{})
	require.NoError(t, err)
	require.Eventually(t, func() bool {
		increments := n.Health().Increments
		return increments != nil && increments.Through.After(promotion.At.Add(time.Second))
	}, time.Minute, 10*time.Millisecond)
	require.NoError(t, promotion.Mark(ctx, backup.NewDirectory(target), backup.RingLabel(n.Health().RingID, "")))
	require.NoError(t, n.Close())

	n = openEmbedded(t, settings)
	awaitNotice(t, n, "servers may be active on both", true)
	_, err = n.Lock(ctx, backend.LockOptions{Key: hostkeys.ActiveLock})
	require.NoError(t, err)
	require.NoError(t, n.ForgetSnapshotSchedule(ctx, backup.PromotionName, ""))
	awaitNotice(t, n, "servers may be active on both", false)
}

func TestBucketKeepsAMonthByDefault(t *testing.T) {
	for _, tc := range []struct {
		dir, given string
		days       int
	}{
		{"s3://bucket", "", 31}, {"s3://bucket", "snapshot_keep", 0}, {"s3://bucket", "snapshot_keep_days", 0}, {"/backups", "", 0},
	} {
		c := &Config{snapshotDir: tc.dir, from: map[string]string{tc.given: "a file"}}
		require.Equal(t, tc.days, c.keepDays(), tc)
	}
}
