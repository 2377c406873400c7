package integration

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	placing "github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/integration/cluster"
	"github.com/chord-plugin/chord-plugin/internal/testutil/golden"
)

// TestUpgrade starts three members on the data directories of each earlier release, performs a rolling
// upgrade under load, and checks that all data survives. If INTEGRATION_RELEASED names a directory with a
// binary for each release, as make upgrade-test does, the members start on the old binary. Otherwise only
// the data is old.
func TestUpgrade(t *testing.T) {
	for _, rel := range golden.All {
		var old string
		if dir := os.Getenv("INTEGRATION_RELEASED"); dir != "" {
			old = filepath.Join(dir, rel.Version)
		}
		t.Run(rel.Version, func(t *testing.T) { upgrade(t, rel, old) })
	}
}

func upgrade(t *testing.T, rel golden.Release, old string) {
	r := startRing(t, func(c *cluster.Config) {
		c.Members, c.Zones = 3, rel.Zones
		require.NoError(t, rel.Unpack(c.Dir))
	}, func(c *cluster.Config) {
		if old != "" {
			c.Binary = old
		}
	})
	l := r.startLoad()
	for _, m := range r.Members {
		if old != "" {
			s, err := m.Status(r.ctx)
			r.must(err)
			require.Equal(t, rel.Level, max(s.Level, 1), "the level must not rise before the last member is upgraded") // 0.1.0 reports no level
		}
		raiseFences(r)
		r.must(m.Stop())
		m.Binary = binary
		r.must(m.Restart(r.ctx))
		r.must(m.WaitAlive(r.ctx, 3))
	}
	r.must(cluster.Wait(r.ctx, "the level of the new version", func(ctx context.Context) error {
		for _, m := range r.Members {
			if s, err := m.Status(ctx); err != nil || s.Level != placing.Level {
				return fmt.Errorf("%s: %+v, %w", m.Name, s, err)
			}
		}
		return nil
	}))
	r.check(l.Stop())
	for _, target := range r.targets() {
		requireGoldenData(r, rel, target.Backend)
	}
	admin := r.targets()[0].Backend.(backend.FenceAdmin)
	r.must(cluster.Wait(r.ctx, "the drop of a fence", func(ctx context.Context) error {
		_, err := admin.DropFence(ctx, upgradeLock)
		return err
	}))
	_, err := r.targets()[1].Backend.Put(r.ctx, "outdated", nil, backend.PutOptions{Fence: backend.Fence{Key: upgradeLock, Token: 1}})
	r.must(err)
	if old == "" {
		return
	}
	m := r.Members[0]
	r.must(m.Stop())
	m.Binary = old
	if rel.Level < placing.Level {
		// The level has risen, so a downgrade is refused. The attempt does no harm.
		r.must(m.Start())
		<-m.Done()
		require.True(t, m.Said(fmt.Sprintf("has format %d", placing.Level)), m.Tail(5))
		m.Binary = binary
	}
	r.must(m.Restart(r.ctx))
	requireGoldenData(r, rel, r.targets(m)[0].Backend)
}

// TestUpgradeCanBeRolledBack upgrades all members with max_ring_level, and then returns them to their release, under
// load. It starts from the releases of the current and the previous level. Without INTEGRATION_RELEASED, it ends
// before the return.
func TestUpgradeCanBeRolledBack(t *testing.T) {
	for _, rel := range golden.All {
		if rel.Level >= placing.Level-1 {
			t.Run(rel.Version, func(t *testing.T) { rollBack(t, rel, os.Getenv("INTEGRATION_RELEASED")) })
		}
	}
}

func rollBack(t *testing.T, rel golden.Release, released string) {
	old, hold := filepath.Join(released, rel.Version), []string{"-max-ring-level", fmt.Sprint(rel.Level)}
	r := startRing(t, func(c *cluster.Config) {
		c.Members, c.Zones = 3, rel.Zones
		require.NoError(t, rel.Unpack(c.Dir))
		if released == "" {
			c.Args = append(c.Args, hold...)
		} else {
			c.Binary = old
		}
	})
	rollOut := func(binary string, args []string) {
		for _, m := range r.Members {
			r.must(m.Stop())
			m.Binary, m.ExtraArgs = binary, args
			r.must(m.Restart(r.ctx))
			r.must(m.WaitAlive(r.ctx, 3))
		}
	}
	l := r.startLoad()
	if released != "" {
		rollOut(binary, hold)
	}
	raiseFences(r)
	r.must(cluster.Wait(r.ctx, "the time by which the level would have risen", func(ctx context.Context) error {
		if s, err := r.Members[2].Status(ctx); err != nil || s.UptimeSeconds < 8 {
			return fmt.Errorf("%+v, %w", s, err)
		}
		return nil
	}))
	require.Equal(t, rel.Level, r.awaitRing(r.Members, nil).Level)
	if released != "" {
		rollOut(old, nil)
	}
	r.check(l.Stop())
	for _, target := range r.targets() {
		requireGoldenData(r, rel, target.Backend)
	}
}

// upgradeLock is the lock that raiseFences uses.
const upgradeLock = "upgrade/lock"

// raiseFences raises a fence through each member, whichever version it runs, and checks that the next
// member rejects the previous token.
func raiseFences(r *ring) {
	r.t.Helper()
	targets := r.targets()
	for i, at := range targets {
		var f backend.Fence
		sessions := at.Backend.(backend.Sessions)
		s, err := sessions.CreateSession(r.ctx, backend.SessionOptions{LockDelay: backend.NoLockDelay})
		r.must(err)
		r.must(cluster.Wait(r.ctx, "a fence through "+at.Name, func(ctx context.Context) error {
			res, err := at.Backend.(backend.Transactional).Txn(ctx, []backend.TxnOp{{Verb: backend.VerbLock, Key: upgradeLock, Session: s.ID}})
			if err != nil {
				return err
			}
			f = backend.Fence{Key: upgradeLock, Token: res.Results[0].Entry.LockToken}
			return at.Backend.(backend.Fencer).Fence(ctx, f)
		}))
		r.must(sessions.DestroySession(r.ctx, s.ID))
		f.Token--
		_, err = targets[(i+1)%len(targets)].Backend.Put(r.ctx, "outdated", nil, backend.PutOptions{Fence: f})
		require.Equal(r.t, backend.Fenced, backend.CodeOf(err), err)
	}
}

// requireGoldenData checks that b holds the data of the release's golden data directories.
func requireGoldenData(r *ring, rel golden.Release, b backend.Backend) {
	r.t.Helper()
	want := map[string]string{"empty": "", "overwritten": "version 9", "lock": "the holder", "fenced": "under the fence", "expiring": "for a day"}
	for i := 1; i <= 50; i++ {
		want[fmt.Sprint("plain/", i)] = fmt.Sprint("value ", i)
	}
	for key, value := range want {
		e, err := b.Get(r.ctx, key, backend.GetOptions{})
		r.must(err)
		require.NotNil(r.t, e, key)
		require.Equal(r.t, value, string(e.Value), key)
	}
	for i := 1; i <= 10; i++ {
		e, err := b.Get(r.ctx, fmt.Sprint("deleted/", i), backend.GetOptions{})
		r.must(err)
		require.Nil(r.t, e, "a deleted key has reappeared")
	}
	flagged, err := b.Get(r.ctx, "plain/7", backend.GetOptions{})
	r.must(err)
	require.EqualValues(r.t, 7, flagged.Flags)
	lock, err := b.Get(r.ctx, "lock", backend.GetOptions{})
	r.must(err)
	require.Equal(r.t, rel.Session, lock.Session)
	for w := 1; w <= 5; w++ {
		page, err := b.List(r.ctx, backend.ListQuery{Prefix: fmt.Sprintf("together/%d/", w), Values: true})
		r.must(err)
		require.Contains(r.t, []int{0, 10}, len(page.Items), "partially applied transaction")
		for _, item := range page.Items {
			require.Equal(r.t, string(page.Items[0].Entry.Value), string(item.Entry.Value), "partially applied transaction")
		}
	}
	if rel.Cursor != "" {
		requireGoldenChanges(r, backend.Cursor(rel.Cursor), b.(backend.ChangeFeed))
	}
}

// requireGoldenChanges checks that a cursor of an earlier release still leads to the changes that it logged.
func requireGoldenChanges(r *ring, cursor backend.Cursor, feed backend.ChangeFeed) {
	r.t.Helper()
	var keys []string
	for more := true; more; {
		res, err := feed.Changes(r.ctx, backend.ChangesQuery{Prefix: "deleted/", Cursor: cursor})
		r.must(err)
		keys, cursor, more = append(keys, res.Keys...), res.Cursor, res.More
	}
	for i := 1; i <= 10; i++ {
		require.Contains(r.t, keys, fmt.Sprint("deleted/", i))
	}
}
