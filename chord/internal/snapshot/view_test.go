package snapshot

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/chord/internal/list"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/cut"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
	"github.com/chord-plugin/chord-plugin/internal/admission"
	"github.com/chord-plugin/chord-plugin/internal/extension"
)

// One shard is waiting for the disk when the member is asked to pause. The pause still ends on time for the
// other shards, which then process their queued input.
func TestPauseEndsWhileAShardIsStuck(t *testing.T) {
	t.Parallel()
	n := openRing(t, 1)[0]
	st := n.Core.State()
	if len(n.Replica.Drivers()) < 2 {
		t.Fatal("the test needs two shards")
	}
	first, last := n.Replica.Drivers()[0], n.Replica.Drivers()[len(n.Replica.Drivers())-1]
	s := &pauseEnv{n.snapshot, t.Context(), st, &PauseRequest{ID: 1, Epoch: st.Placement.Configuration().Epoch, Most: longPause}}
	stopped := make(chan error)
	stuck, unstick := make(chan struct{}), make(chan struct{})
	go last.Apply(func(*register.Shard, register.Now) {
		close(stuck)
		<-unstick
	})
	<-stuck
	go func() { stopped <- s.Pause() }()
	ringtest.Eventually(t, first.Paused, "the first shard did not pause")
	taken := make(chan struct{})
	first.Apply(func(shard *register.Shard, _ register.Now) { close(taken) })
	select {
	case <-taken:
	case <-time.After(ringtest.Timeout):
		t.Error("the pause did not end")
	}
	close(unstick)
	require.NoError(t, <-stopped)
	require.ErrorIs(t, s.OpenView(), errPauseEnded)
	require.Empty(t, n.snapshot.views.all)
	last.ApplyAndWait(func(shard *register.Shard, _ register.Now) {}) // the stuck shard did not enter the pause after it had ended
}

// A read also renews the views that it is not using, since it needs them if a member stops.
func TestSpareViewsAreKeptAlive(t *testing.T) {
	t.Parallel()
	nodes := openRing(t, 3)
	nodes[0].Put(t, "k", "v")
	plan := backupPlan
	plan.renew = time.Millisecond
	for all := false; !all; { // on a busy machine a member may not pause in time
		require.NoError(t, nodes[0].snapshot.withCut(ringtest.Within(t, ringtest.Timeout), plan, func(at *ringCut) error {
			var timers []*time.Timer
			for _, n := range nodes {
				n.snapshot.views.mu.Lock()
				if v := n.snapshot.views.all[at.id]; v != nil {
					timers = append(timers, v.timer)
				}
				n.snapshot.views.mu.Unlock()
			}
			if all = len(timers) == len(nodes) && len(at.kept) == len(nodes); !all {
				return nil
			}
			for _, timer := range timers {
				timer.Stop() // renewing the view starts it again
				ringtest.Eventually(t, func() bool {
					require.NoError(t, at.Each("", true, func(*ringadmin.InstantEntry) error { return nil }))
					return timer.Stop()
				}, "the view was not renewed")
			}
			return nil
		}))
	}
}

// A reader can distinguish the keys that did not fit in a page from those that are absent.
func TestPageOfKeysEndsWhenFull(t *testing.T) {
	t.Parallel()
	n, ctx := openRing(t, 1)[0], ringtest.Within(t, ringtest.Timeout)
	const size = list.MaxPageBytes / 4
	var keys []string
	for i := range 8 {
		keys = append(keys, fmt.Sprintf("k%02d", i))
		n.Put(t, keys[i], strings.Repeat("v", size))
	}
	require.NoError(t, n.snapshot.withCut(ctx, backupPlan, func(at *ringCut) error {
		page := at.page(ctx, n.Core.ID.Node(), &cut.PageRequest{Keys: keys})
		require.Contains(t, keys[:len(keys)/2], page.Last)
		require.Less(t, len(page.Rows), size, "values were not requested")
		require.Equal(t, "missing", at.page(ctx, n.Core.ID.Node(), &cut.PageRequest{Keys: []string{"k00", "missing"}}).Last)
		return nil
	}))
}

// A page reports its last key, so that the next page can be prefetched.
func TestPageReportsLastKey(t *testing.T) {
	t.Parallel()
	n, ctx := openRing(t, 1)[0], ringtest.Within(t, ringtest.Timeout)
	for _, key := range []string{"a", "b", "c"} {
		n.Put(t, key, "v")
	}
	require.NoError(t, n.snapshot.withCut(ctx, backupPlan, func(at *ringCut) error {
		page := at.page(ctx, n.Core.ID.Node(), &cut.PageRequest{Limit: 2})
		require.True(t, page.More)
		require.Equal(t, "b", page.Last)
		return nil
	}))
}

// Listings cannot use the views that are reserved for backups.
func TestListingsLeaveViewsForBackups(t *testing.T) {
	t.Parallel()
	n, ctx := openRing(t, 1)[0], ringtest.Within(t, ringtest.Timeout)
	var nest func(open int) error
	nest = func(open int) error {
		if open < admission.ExportViews {
			return n.snapshot.ReadInstant(ctx, func(ringadmin.Instance) error { return nest(open + 1) })
		}
		require.ErrorIs(t, n.snapshot.ListStream(ctx, "", false, func(extension.ListWalk) error { return nil }), backend.ErrNotReady)
		return n.snapshot.ReadInstant(ctx, func(ringadmin.Instance) error { return nil })
	}
	require.NoError(t, nest(0))
}

// Without a quorum, the error points the operator to members that are down, not only to load.
func TestCutWithoutQuorumNamesTheCause(t *testing.T) {
	t.Parallel()
	nodes := openRing(t, 3)
	for _, n := range nodes[1:] {
		require.NoError(t, n.Close())
	}
	err := nodes[0].snapshot.ListStream(ringtest.Within(t, ringtest.Timeout), "", false, func(extension.ListWalk) error { return nil })
	require.ErrorIs(t, err, backend.ErrNotReady)
	require.ErrorContains(t, err, "see chord-plugin status")
}

func TestExportsLeaveViewsForBackups(t *testing.T) {
	t.Parallel()
	s := openRing(t, 1)[0].snapshot
	ctx := ringtest.Within(t, ringtest.Timeout)
	export := admission.WithoutReserve(ctx)
	var nest func(open int) error
	nest = func(open int) error {
		if open < 4 {
			return s.ReadInstant(export, func(ringadmin.Instance) error { return nest(open + 1) })
		}
		fifth := cutPlan{tries: 1, leave: admission.BackupViews}
		require.ErrorIs(t, s.withCut(ctx, fifth, func(*ringCut) error { return nil }), admission.ErrViewsInUse)
		return s.ReadInstant(ctx, func(ringadmin.Instance) error {
			return s.ReadInstant(ctx, func(ringadmin.Instance) error { return nil })
		})
	}
	require.NoError(t, nest(0))
}

func TestFailedCutNamesNoKey(t *testing.T) {
	t.Parallel()
	failed := backend.Errorf(backend.NoQuorum, "secret/name", "too few owners answered")
	err := cutError(t.Context(), fmt.Errorf("read %q: %w", failed.Key, failed))
	require.ErrorIs(t, err, backend.ErrNoQuorum)
	require.ErrorContains(t, err, failed.Message)
	require.NotContains(t, err.Error(), failed.Key)
}
