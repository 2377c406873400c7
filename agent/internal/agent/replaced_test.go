package agent

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/internal/backup"
	"github.com/chord-plugin/chord-plugin/internal/host/activehost"
	"github.com/chord-plugin/chord-plugin/internal/host/hostkeys"
	"github.com/chord-plugin/chord-plugin/internal/locking"
)

// markRing leaves the mark of a takeover, and returns its path.
func markRing(t *testing.T, target, ringID string) string {
	dir, name := backup.NewDirectory(target), backup.NewMarkName(backup.RingLabel(ringID, ""), "west")
	require.NoError(t, backup.PutMark(t.Context(), dir, name))
	return dir.Path(name)
}

func putKey(t *testing.T, n *Node) error {
	_, err := n.ForHost().Put(t.Context(), "app/key", []byte("v"), backend.PutOptions{})
	return err
}

func TestRingThatReturnsAfterATakeoverServesNoKeys(t *testing.T) {
	for _, increment := range []string{"1s", ""} {
		t.Run("increment="+increment, func(t *testing.T) {
			target, ctx := t.TempDir(), t.Context()
			settings := map[string]string{"data_dir": t.TempDir(), "memory": "false", "snapshot_dir": target, "snapshot_interval": "2s"}
			if increment != "" {
				settings["snapshot_increment"] = increment
			}
			n := openEmbedded(t, settings)
			require.NoError(t, putKey(t, n))
			ringID := n.Health().RingID
			require.NoError(t, n.Close())

			mark := markRing(t, target, ringID)
			n = openEmbedded(t, settings)
			require.ErrorContains(t, putKey(t, n), "the ring west has replaced this one", "the very first write")
			require.NoError(t, n.Close())
			n = openEmbedded(t, settings)
			_, err := n.ForHost().Get(ctx, "app/key", backend.GetOptions{})
			require.ErrorContains(t, err, "has replaced this one", "the very first read")
			awaitNotice(t, n, "the ring west has replaced this one", true)
			require.True(t, backup.IsClosed(n.admitSave(ctx)))
			_, err = (&snapshotSaver{node: n}).saveTo(ctx, nil)
			require.True(t, backup.IsClosed(err), err)

			_, _, err = n.RestoreWithRecords(ctx, ringadmin.RestoreOptions{Replace: true}, noEntries, nil)
			require.NoError(t, err)
			require.ErrorContains(t, putKey(t, n), "has replaced this one", "after a restore in place")

			require.NoError(t, n.ForgetSnapshotSchedule(ctx, backup.PromotionName, ""))
			require.NoError(t, putKey(t, n))
			require.NoFileExists(t, mark)
			require.True(t, n.Health().Ready())
			awaitNotice(t, n, "has replaced this one", false)
		})
	}
}

func noEntries(func(*backend.Entry) error) error { return nil }

func TestRingThatRunsThroughATakeoverStops(t *testing.T) {
	target, ctx := t.TempDir(), t.Context()
	n := openEmbedded(t, map[string]string{"snapshot_dir": target})
	host := n.ForHost()
	require.NoError(t, putKey(t, n))
	newSession := func() (*backend.Session, error) {
		return host.CreateSession(ctx, backend.SessionOptions{TTL: time.Hour, LockDelay: backend.NoLockDelay})
	}
	server, err := newSession()
	require.NoError(t, err)
	_, err = host.Txn(ctx, []backend.TxnOp{{Verb: backend.VerbLock, Key: hostkeys.ActiveLock, Session: server.ID}})
	require.NoError(t, err)
	worker, err := newSession()
	require.NoError(t, err)
	tx, err := host.Begin(ctx, backend.TxOptions{})
	require.NoError(t, err)
	require.NoError(t, tx.Put(ctx, "app/key", nil, backend.PutOptions{}))

	markRing(t, target, n.Health().RingID)
	require.NoError(t, n.lookForMarks(ctx, 0))

	lock := backend.LockOptions{Key: "app/lock"}
	acquire := []backend.TxnOp{{Verb: backend.VerbLock, Key: lock.Key, Session: worker.ID}}
	for name, try := range map[string]func() (any, error){
		"Put":           func() (any, error) { return nil, putKey(t, n) },
		"Delete":        func() (any, error) { return nil, host.Delete(ctx, "app/key", backend.DeleteOptions{}) },
		"Pop":           func() (any, error) { return host.Pop(ctx, "app/key") },
		"PopItem":       func() (any, error) { return host.PopItem(ctx) },
		"Txn":           func() (any, error) { return host.Txn(ctx, acquire) },
		"TxnWithin":     func() (any, error) { return n.TxnWithin(ctx, acquire, 1<<20) },
		"Commit":        func() (any, error) { return nil, tx.Commit(ctx) },
		"Fence":         func() (any, error) { return nil, host.Fence(ctx, backend.Fence{Key: lock.Key, Token: 1}) },
		"DropFence":     func() (any, error) { return host.DropFence(ctx, lock.Key) },
		"Lock":          func() (any, error) { return host.Lock(ctx, lock) },
		"TryLock":       func() (any, error) { return host.TryLock(ctx, lock) },
		"CreateSession": func() (any, error) { return newSession() },
		"RenewSession":  func() (any, error) { return host.RenewSession(ctx, worker.ID) },
		"Get":           func() (any, error) { return host.Get(ctx, "app/key", backend.GetOptions{}) },
		"stale Get":     func() (any, error) { return host.Get(ctx, "app/key", backend.GetOptions{Stale: true}) },
		"List":          func() (any, error) { return host.List(ctx, backend.ListQuery{}) },
		"ListStream":    func() (any, error) { return nil, n.ListStream(ctx, "", true, nil) },
		"reading Txn":   func() (any, error) { return host.Txn(ctx, []backend.TxnOp{{Verb: backend.VerbGet, Key: "app/key"}}) },
		"Begin":         func() (any, error) { return host.Begin(ctx, backend.TxOptions{ReadOnly: true}) },
		"Watch":         func() (any, error) { return host.Watch(ctx, backend.WatchQuery{}) },
		"Changes":       func() (any, error) { return host.Changes(ctx, backend.ChangesQuery{}) },
	} {
		_, err := try()
		require.ErrorIs(t, err, backend.ErrNotReady, name)
		require.ErrorContains(t, err, "has replaced this one", name)
	}
	require.False(t, n.Health().Ready())
	require.NoError(t, n.ReadInstant(ctx, func(ringadmin.Instance) error { return nil }), "the operator can save its keys")
	require.Eventually(t, func() bool {
		lock, err := n.Get(ctx, hostkeys.ActiveLock, backend.GetOptions{})
		return err == nil && lock.Session == ""
	}, time.Minute, 10*time.Millisecond, "the active server keeps its lock")
}

// Until it does, it answers from its cache.
func TestActiveServerLearnsOfATakeoverBeforeItsLockExpires(t *testing.T) {
	target := t.TempDir()
	n := openEmbedded(t, map[string]string{"snapshot_dir": target})
	keeper := locking.New(n.ForHost(), nil) // The socket and a plugin's host have one of their own.
	defer keeper.Close()
	lock, err := keeper.Lock(t.Context(), backend.LockOptions{Key: hostkeys.ActiveLock, Own: backend.SessionOptions{TTL: time.Hour}})
	require.NoError(t, err)
	markRing(t, target, n.Health().RingID)
	require.NoError(t, n.lookForMarks(t.Context(), 0))
	select {
	case <-lock.Lost():
	case <-time.After(time.Minute):
		t.Fatal("the server still believes that it holds the lock")
	}
}

// In a planned switch, the servers stop before the mark appears. One that started again would become active.
func TestRingWithoutAnActiveServerFindsItsMarkSooner(t *testing.T) {
	target := t.TempDir()
	n := openEmbedded(t, map[string]string{"snapshot_dir": target})
	_, err := n.Put(t.Context(), hostkeys.Keyring, []byte("keyring"), backend.PutOptions{})
	require.NoError(t, err)
	_, err = activehost.Clusters(t.Context(), n, "") // A sidecar does that.
	require.NoError(t, err)
	require.NoError(t, n.lookUpHosts(t.Context(), time.Minute))
	require.NoError(t, n.lookForMarks(t.Context(), 0))

	markRing(t, target, n.Health().RingID)
	require.Eventually(t, func() bool { return n.replacement.refusal() != nil }, lookInterval/2, 10*time.Millisecond)
}

func TestForgetCoversAMarkThatTheRingHasNotFound(t *testing.T) {
	target := t.TempDir()
	n := openEmbedded(t, map[string]string{"snapshot_dir": target})
	require.NoError(t, putKey(t, n))
	mark := markRing(t, target, n.Health().RingID)
	require.NoError(t, n.ForgetSnapshotSchedule(t.Context(), backup.PromotionName, ""))
	require.NoFileExists(t, mark)
	require.NoError(t, putKey(t, n))

	blind := openEmbedded(t, nil)
	require.NoError(t, putKey(t, blind))
	require.ErrorContains(t, blind.ForgetSnapshotSchedule(t.Context(), backup.PromotionName, ""), "cannot look for one")
}

func TestUnusableTargetStopsNoWriter(t *testing.T) {
	file := filepath.Join(t.TempDir(), "file")
	require.NoError(t, os.WriteFile(file, nil, 0o600))
	require.NoError(t, putKey(t, openEmbedded(t, map[string]string{"snapshot_dir": filepath.Join(file, "below")})))
}
