package watch

import (
	"context"
	"fmt"
	"runtime"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
)

// Idle watches use little memory and CPU, and share one follower.
func TestManyWatches(t *testing.T) {
	const (
		watches  = 10_000
		maxBytes = 100 << 20
		pause    = time.Second
		maxBusy  = pause / 2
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
			if backend.CodeOf(err) != backend.NoQuorum {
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

	busy := cpuTime()
	<-time.After(pause)
	busy = cpuTime() - busy
	t.Logf("the watches and an idle member use %v of CPU in %v", busy, pause)
	require.Less(t, busy, maxBusy)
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

// cpuTime returns the CPU time that this process has used.
func cpuTime() time.Duration {
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		panic(err)
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}
