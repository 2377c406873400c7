package chord

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/register"
)

// TestPauseEndsWhileAShardIsStuck: one shard waits for the disk when the member is asked to pause.
// The pause still ends on time for the other shards, which then take what they had held back.
func TestPauseEndsWhileAShardIsStuck(t *testing.T) {
	t.Parallel()
	n := openRing(t, 1)[0]
	st := n.ring.Load()
	if len(st.drivers) < 2 {
		t.Fatal("the test needs two shards")
	}
	first, last := st.drivers[0], st.drivers[len(st.drivers)-1]
	s := &standing{n, t.Context(), st, &standRequest{ID: 1, Most: standLonger}}
	stopped := make(chan error)
	last.mu.Lock()
	go func() { stopped <- s.Stop() }()
	eventually(t, func() bool {
		first.mu.Lock()
		defer first.mu.Unlock()
		return first.pause != nil
	}, "the first shard pauses")
	taken := make(chan struct{})
	first.input(func(register.Now) { close(taken) })
	select {
	case <-taken:
	case <-time.After(limit):
		t.Error("the pause does not end")
	}
	last.mu.Unlock()
	require.NoError(t, <-stopped)
	require.ErrorIs(t, s.Cut(), errStoodTooLong)
	require.Empty(t, n.views.all)
	last.look(func(register.Now) {}) // it did not start a pause that had ended
}

// TestCallerDoesNotOutwaitItsContext: an operation that waits for a paused shard is not started once
// its caller has given up.
func TestCallerDoesNotOutwaitItsContext(t *testing.T) {
	t.Parallel()
	n := openRing(t, 1)[0]
	d, over := n.driver(n.ring.Load(), "k"), make(chan struct{})
	d.stop(over)
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
	defer cancel()
	_, _, ok := d.beginWithin(ctx, func(register.Now, uint64) { t.Error("the operation was started") })
	require.False(t, ok)
	close(over)
	d.goOn()
	put(t, n, "k", "v")
}
