package watch

import (
	"context"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
)

// If more changes are reported during a read than are worth reading individually, the next read is delayed.
func TestWatchDelaysRereadAfterManyChanges(t *testing.T) {
	n := openRing(t, 1)[0]
	w := n.watch
	n.Put(t, "r/k", "v")
	_, err := n.watch.Watch(ringtest.Within(t, ringtest.Timeout), backend.WatchQuery{Prefix: "r/"})
	require.NoError(t, err)
	w.mu.Lock()
	x := w.targets[targetName{"r/", true}]
	w.mu.Unlock()
	idle := func() bool {
		w.mu.Lock()
		defer w.mu.Unlock()
		return !x.queued && !x.busy && !x.delayed && !x.whole && len(x.dirty) == 0
	}
	for many, changes := range map[bool]int{false: maxDirty, true: maxDirty + 1} {
		ringtest.Eventually(t, idle, "the target was not read")
		w.mu.Lock()
		x.busy = true                    // as if a reader had it
		w.delayed = append(w.delayed, x) // so that no timer ends the delay
		for i := range changes {
			w.reread(x, fmt.Sprint("r/", i), false)
		}
		w.mu.Unlock()
		w.finishRead(x, false, &readResult{index: 1}, nil)
		w.mu.Lock()
		w.reread(x, "r/k", false)
		delayed, taken := x.delayed, x.queued || x.busy
		w.mu.Unlock()
		require.Equal(t, many, delayed, "after %d changes", changes)
		require.NotEqual(t, many, taken, "after %d changes", changes)
		w.enqueueDelayed()
	}
	ringtest.Eventually(t, idle, "the delayed read never ran")
}

// The feed reports a change only once. If the read of its key fails, a retry must still find the change.
func TestWatchRetriesFailedReadOfChangedKey(t *testing.T) {
	ringtest.Virtual(t, func(t *testing.T) {
		// The watcher is not started, so the test takes the place of the feed and the readers.
		n := ringtest.Open(t, ringtest.Options{Members: 1}, attach)[0]
		w := n.watch
		x := &target{targetName: targetName{"p/", true}, stamps: map[uint64]uint64{}, updated: make(chan struct{})}
		w.targets[x.targetName] = x
		read := func(ctx context.Context) error {
			queued, whole, keys := w.dequeue()
			require.Same(t, x, queued)
			r, err := w.readTarget(ctx, x, whole, keys)
			w.finishRead(x, whole, r, err)
			return err
		}
		index := n.Put(t, "p/k", "v")
		w.mu.Lock()
		w.reread(x, "p/k", false)
		w.mu.Unlock()

		require.Error(t, read(ringtest.Within(t, 0)))
		w.enqueueDelayed()
		require.NoError(t, read(ringtest.Within(t, ringtest.Timeout)))
		require.Equal(t, index, x.index)
	})
}
