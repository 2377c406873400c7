package watch

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// No change is lost while the node goes from a follower for each target to a shared one, widens it, and goes back.
func TestFollowersHandOver(t *testing.T) {
	nodes := openRing(t, 3)
	w, ctx := nodes[0].watch, ringtest.Within(t, ringtest.Timeout)
	indexes := map[string]uint64{}
	change := func(key string) {
		t.Helper()
		if indexes[key] == 0 {
			index, err := w.Watch(ctx, backend.WatchQuery{Key: key})
			require.NoError(t, err)
			indexes[key] = index
		}
		woken := make(chan uint64, 1)
		go func(after uint64) {
			index, _ := w.Watch(ctx, backend.WatchQuery{Key: key, After: after})
			woken <- index
		}(indexes[key])
		indexes[key] = nodes[1].Put(t, key, "v")
		require.Equal(t, indexes[key], <-woken, key)
	}
	for i := range maxFollowers {
		change(fmt.Sprint("a/b/", i))
	}
	require.Len(t, w.scopes(), maxFollowers)
	for _, step := range []struct{ key, common string }{{"a/b/more", "a/b/"}, {"a/c", "a/"}, {"a/d", "a/"}, {"z", ""}} {
		change(step.key)
		change("a/b/0")
		require.Equal(t, []scope{{targetName{step.common, true}, true}}, w.scopes())
	}

	w.mu.Lock()
	for name, x := range w.targets {
		if name.name != "z" {
			x.left = time.Now().Add(-2 * targetLinger)
		}
	}
	w.mu.Unlock()
	w.evictUnused()
	w.Wake()
	require.Equal(t, []scope{{targetName: targetName{"z", false}}}, w.scopes())
	for range 10 {
		change("z")
	}
}

// When a member fails, its watches neither wake up nor read their keys again, and they see the next change.
func TestSilentMemberWakesNobody(t *testing.T) {
	nodes := openRing(t, 3)
	w, ctx := nodes[0].watch, ringtest.Within(t, ringtest.Timeout)
	index := nodes[0].Put(t, "p/k", "v")
	_, err := w.Watch(ctx, backend.WatchQuery{Prefix: "p/"})
	require.NoError(t, err)
	fullReads := func() uint64 {
		w.mu.Lock()
		defer w.mu.Unlock()
		return w.targets[targetName{"p/", true}].lastRead
	}
	change := func(between func()) {
		t.Helper()
		woken := make(chan uint64, 1)
		go func(after uint64) {
			got, _ := w.Watch(ctx, backend.WatchQuery{Prefix: "p/", After: after})
			woken <- got
		}(index)
		ringtest.Eventually(t, func() bool { return w.Calls() == 1 }, "the watch is waiting")
		between()
		index = nodes[1].Put(t, "p/k", "v")
		require.Equal(t, index, <-woken)
	}
	// A change that takes no full read was reported by the feed, so the follower has started.
	var before uint64
	for before != fullReads() {
		before = fullReads()
		change(func() {})
	}
	change(func() {
		require.NoError(t, nodes[2].Close())
		ringtest.Eventually(t, func() bool { return !nodes[0].Core.Mesh.Connected(nodes[2].Core.ID.Node()) }, "the member is gone")
	})
	require.Equal(t, before, fullReads())
}

// The change feed needs a quorum of every key. A watch of a key must need only the quorum of that key.
func TestWatchWhileOtherKeysHaveNoQuorum(t *testing.T) {
	nodes := openRing(t, ring.MaxReplicas+1)
	up, down := nodes[:len(nodes)/2], nodes[len(nodes)/2:]
	w, ctx := up[0].watch, ringtest.Within(t, ringtest.Timeout)
	keys := ringtest.Keys("k", 1000)
	key := keys[slices.IndexFunc(keys, func(key string) bool { return !up[0].Core.State().Placement.Owns(down[0].Core.ID, key) })]
	index := up[0].Put(t, key, "v")
	_, err := w.Watch(ctx, backend.WatchQuery{Key: key})
	require.NoError(t, err)
	for _, n := range down {
		require.NoError(t, n.Close())
	}

	for range 3 { // a full read that was already due may find the first change
		woken := make(chan uint64, 1)
		go func(after uint64) {
			got, _ := w.Watch(ctx, backend.WatchQuery{Key: key, After: after})
			woken <- got
		}(index)
		ringtest.Eventually(t, func() bool { return w.Calls() == 1 }, "the watch is waiting")
		index = up[1].Put(t, key, "v")
		require.Equal(t, index, <-woken)
	}
}
