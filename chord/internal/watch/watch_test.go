package watch

import (
	"context"
	"fmt"
	"runtime"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
)

// Idle watches use little memory, read nothing, and share one follower.
func TestManyWatches(t *testing.T) { ringtest.Virtual(t, testManyWatches) }

func testManyWatches(t *testing.T) {
	const (
		watches  = 10_000
		maxBytes = 100 << 20
		pause    = 10 * time.Second
	)
	nodes := openRing(t, 1)
	n := nodes[0]
	before := memoryInUse()
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	for i := range watches {
		q := backend.WatchQuery{Key: fmt.Sprint("many/", i/2), After: 1}
		if i%2 == 1 {
			q = backend.WatchQuery{Prefix: fmt.Sprintf("many/%d/", i/2), After: 1}
		}
		wg.Go(func() {
			index, err := n.watch.Watch(ctx, q)
			if backend.CodeOf(err) != backend.Canceled {
				t.Errorf("%+v: %d, %v", q, index, err)
			}
		})
	}
	ringtest.Eventually(t, func() bool {
		n.watch.mu.Lock()
		defer n.watch.mu.Unlock()
		for _, x := range n.watch.targets {
			if x.lastRead == 0 || x.queued || x.busy {
				return false
			}
		}
		return n.watch.watches == watches
	}, "not all watches are waiting")
	used := memoryInUse() - before
	t.Logf("%d watches take %d MiB", watches, used>>20)
	require.Less(t, used, int64(maxBytes))

	reads := func() (sum uint64) {
		n.watch.mu.Lock()
		defer n.watch.mu.Unlock()
		for _, x := range n.watch.targets {
			sum += x.readsStarted
		}
		return sum
	}
	<-time.After(pause) // for the follower to start
	first := reads()
	<-time.After(pause)
	require.Equal(t, first, reads(), "idle watches read their keys again")
	cancel()
	wg.Wait()
	require.Zero(t, n.watch.watches)
}

// memoryInUse returns the bytes used by the heap and stacks.
func memoryInUse() int64 {
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int64(m.HeapInuse + m.StackInuse)
}

// At its deadline, an idle watch tells a quiet ring from one that could not have reported a change.
func TestIdleWatchNeedsAQuorumToSucceed(t *testing.T) {
	ringtest.Virtual(t, func(t *testing.T) {
		nodes := openRing(t, 3)
		index := nodes[0].Put(t, "k", "v")
		queries := []backend.WatchQuery{{Key: "k", After: index}, {Prefix: "empty/", After: 1}}
		for _, q := range queries {
			got, err := nodes[0].watch.Watch(ringtest.Within(t, time.Second), q)
			require.NoError(t, err)
			require.Equal(t, q.After, got)
		}
		require.NoError(t, nodes[1].Close())
		require.NoError(t, nodes[2].Close())
		for _, q := range queries {
			_, err := nodes[0].watch.Watch(ringtest.Within(t, 10*time.Second), q)
			require.ErrorIs(t, err, backend.ErrNoQuorum)
		}
	})
}
