package integration

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	placing "github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/internal/harness/cluster"
	"github.com/chord-plugin/chord-plugin/internal/harness/process"
	"github.com/chord-plugin/chord-plugin/internal/testutil/golden"
)

// oldestPeer is the oldest release whose members and CLI work with the current ones.
const oldestPeer = "0.7.0"

// binaryOf returns the binary of a release from the directory INTEGRATION_RELEASED, which make upgrade-test fills.
// Without that variable, the current binary stands in for it, and only the data is old.
func binaryOf(rel golden.Release) string {
	dir := os.Getenv("INTEGRATION_RELEASED")
	if dir == "" {
		return binary
	}
	return filepath.Join(dir, rel.Version)
}

// startReleased starts three members of a release on its data directories.
func startReleased(t *testing.T, rel golden.Release) *ring {
	return startRing(t, func(c *cluster.Config) {
		c.Binary, c.Members, c.Zones = binaryOf(rel), 3, rel.Zones
		require.NoError(t, rel.Unpack(c.Dir))
	})
}

// TestUpgradeRolling upgrades one member at a time, and then returns them to their release, under load.
func TestUpgradeRolling(t *testing.T) {
	for _, rel := range golden.Since(oldestPeer) {
		t.Run(rel.Version, func(t *testing.T) {
			r := startReleased(t, rel)
			l := r.startLoad()
			for _, next := range []string{binary, binaryOf(rel)} {
				for _, m := range r.Members {
					raiseFences(r)
					r.replaceBinary(next, m)
					r.must(r.WaitAlive(r.ctx))
				}
				requireUpgraded(r, rel)
			}
			r.check(l.Stop())
		})
	}
}

// TestUpgradeStopsAll upgrades from the releases before oldestPeer, under load. The operator either stops all members
// first, or does so only after one upgraded member has refused the others.
func TestUpgradeStopsAll(t *testing.T) {
	for _, rel := range golden.All {
		if rel.IsSince(oldestPeer) {
			break
		}
		t.Run(rel.Version, func(t *testing.T) { upgradeAll(startReleased(t, rel), rel) })
		if binaryOf(rel) != binary {
			t.Run(rel.Version+"-mixed", func(t *testing.T) { upgradeAll(startReleased(t, rel), rel, upgradeOneTooEarly) })
		}
	}
}

func upgradeAll(r *ring, rel golden.Release, mistakes ...func(*ring)) {
	l := r.startLoad()
	raiseFences(r)
	for _, commit := range mistakes {
		commit(r)
		l.Run(time.Second)
	}
	r.replaceBinary(binary, r.Members...)
	r.must(r.WaitAlive(r.ctx))
	l.Run(time.Second)
	r.check(l.Stop())
	raiseFences(r)
	requireUpgraded(r, rel)
	if binaryOf(rel) != binary && rel.Level < placing.Level {
		requireNoWayBack(r, rel)
	}
}

// upgradeOneTooEarly upgrades one member beside two of an earlier release. It must refuse them and say what to do, while
// they keep serving.
func upgradeOneTooEarly(r *ring) {
	upgraded, earlier := r.Members[0], r.targets(r.Members[1:]...)
	r.replaceBinary(binary, upgraded)
	r.must(process.Wait(r.ctx, "the refusal of the earlier release", func(context.Context) error {
		if !upgraded.Said("Stop all nodes") {
			return fmt.Errorf("the log ends with:\n%s", upgraded.Tail(5))
		}
		return nil
	}))
	for i, at := range earlier {
		r.must(r.retry("a write through "+at.Name, func(ctx context.Context) error {
			_, err := at.Backend.Put(ctx, "upgrade/mixed", []byte(at.Name), backend.PutOptions{})
			return err
		}))
		e, err := earlier[1-i].Backend.Get(r.ctx, "upgrade/mixed", backend.GetOptions{})
		r.must(err)
		require.Equal(r.t, at.Name, string(e.Value))
	}
	ctx, cancel := context.WithTimeout(r.ctx, 2*time.Second)
	defer cancel()
	_, err := r.targets(upgraded)[0].Backend.Get(ctx, "upgrade/mixed", backend.GetOptions{})
	require.Contains(r.t, []backend.Code{backend.NoQuorum, backend.NotReady}, backend.CodeOf(err), "the upgraded member must have no quorum: %v", err)
}

// replaceBinary stops all the given members, and then starts them with another binary. It does not wait for them to serve.
func (r *ring) replaceBinary(next string, members ...*cluster.Member) {
	r.t.Helper()
	for _, m := range members {
		r.must(m.Stop())
	}
	for _, m := range members {
		m.Binary = next
		r.must(m.Start())
	}
}

// requireUpgraded checks that the ring reaches the current level, has the release's data at every member, and can drop the
// fence that raiseFences has left.
func requireUpgraded(r *ring, rel golden.Release) {
	r.t.Helper()
	r.must(process.Wait(r.ctx, "the current level", func(ctx context.Context) error {
		for _, m := range r.Members {
			s, err := m.Status(ctx)
			if err != nil || s.Level != placing.Level {
				return fmt.Errorf("%s: %+v, %w", m.Name, s, err)
			}
		}
		return nil
	}))
	targets := r.targets()
	for _, target := range targets {
		requireGoldenData(r, rel, target.Backend)
	}
	r.must(process.Wait(r.ctx, "the drop of a fence", func(ctx context.Context) error {
		_, err := targets[0].Backend.(backend.FenceAdmin).DropFence(ctx, upgradeLock)
		return err
	}))
	fences, err := targets[1].Backend.(backend.FenceAdmin).Fences(r.ctx)
	r.must(err)
	for _, f := range fences {
		require.NotEqual(r.t, upgradeLock, f.Key)
	}
	if r.Members[1].Binary == binary { // The releases accept any token once its fence is gone.
		_, err = targets[1].Backend.Put(r.ctx, "outdated", nil, backend.PutOptions{Fence: backend.Fence{Key: upgradeLock, Token: 1}})
		require.Equal(r.t, backend.Fenced, backend.CodeOf(err), err)
	}
}

// requireNoWayBack checks that a release of a lower level refuses an upgraded data directory, and does it no harm.
func requireNoWayBack(r *ring, rel golden.Release) {
	r.t.Helper()
	m := r.Members[0]
	r.replaceBinary(binaryOf(rel), m)
	<-m.Done()
	require.True(r.t, m.Said(fmt.Sprintf("has format %d", placing.Level)), m.Tail(5))
	m.Binary = binary
	r.must(m.Restart(r.ctx))
	requireGoldenData(r, rel, r.targets(m)[0].Backend)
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
		r.must(process.Wait(r.ctx, "a fence through "+at.Name, func(ctx context.Context) error {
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
