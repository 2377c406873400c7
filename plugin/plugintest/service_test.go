package plugintest_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/harness/hostload"
	"github.com/chord-plugin/chord-plugin/plugin/plugintest"
)

// Modify, Follow and Lead go on through kills and partitions of the leader's plugin, and through the loss of all.
func TestServiceOnPlugins(t *testing.T) {
	t.Parallel()
	ring := plugintest.Start(t, plugintest.Config{})
	load := hostload.New(t)
	var hosts []*hostload.Host
	for i := range 3 {
		hosts = append(hosts, load.Start(fmt.Sprint("host-", i), ring.Client(i)))
	}
	faults := map[string]func(i int) (heal func()){
		"a kill": func(i int) func() {
			ring.Kill(i)
			return func() { ring.Restart(i) }
		},
		"a partition": ring.Isolate,
		"a clean stop": func(i int) func() {
			hosts[i].Stop()
			return func() { hosts[i] = load.Start(fmt.Sprint("host-", i), ring.Client(i)) }
		},
	}
	rounds := 3
	if testing.Short() {
		rounds = 1
	}
	for range rounds {
		for name, inject := range faults {
			load.AwaitProgress(hosts...)
			leader := load.Leader(nil)
			i, began := slices.Index(hosts, leader), time.Now()
			heal := inject(i)
			load.Leader(leader)
			t.Logf("a successor leads %v after %s", time.Since(began).Round(time.Millisecond), name)
			load.AwaitProgress(hosts[(i+1)%3], hosts[(i+2)%3])
			heal()
		}
	}
	for i := range 3 {
		ring.Kill(i)
	}
	for i := range 3 {
		ring.Restart(i)
	}
	load.AwaitProgress(hosts...)
	load.Check(ring.Client(0))
}

// A host that fences a lock for each job can drop the fence afterward, so the jobs do not use up the ring's fences.
func TestFinishedJobsLeaveNoFences(t *testing.T) {
	t.Parallel()
	store := plugintest.Start(t, plugintest.Config{}).Client(0)
	ctx := within(t, soon)
	lock, err := store.TryLock(ctx, backend.LockOptions{Key: "job/1"})
	require.NoError(t, err)
	require.NoError(t, store.Fence(ctx, backend.FenceOf(lock)))
	fences, err := store.Fences(ctx)
	require.NoError(t, err)
	require.Equal(t, []backend.FenceInfo{{Key: "job/1", Token: lock.Token(), Held: true}}, fences)

	require.NoError(t, lock.Unlock(ctx))
	require.Eventually(t, func() bool { // A busy machine may briefly make a member look down.
		dropped, err := store.DropFence(ctx, "job/1")
		return dropped && err == nil
	}, soon, 10*time.Millisecond)
	fences, err = store.Fences(ctx)
	require.NoError(t, err)
	require.Empty(t, fences)
}
