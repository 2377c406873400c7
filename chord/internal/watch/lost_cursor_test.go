package watch

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// The feed never names a key that changed between a lost cursor and the next one. The watch must still see it.
func TestWatchOutlivesItsCursor(t *testing.T) { ringtest.Virtual(t, testWatchOutlivesItsCursor) }

func testWatchOutlivesItsCursor(t *testing.T) {
	n, ctx := openRing(t, 1)[0], ringtest.Within(t, ringtest.Timeout)
	before := n.Put(t, "k", "old")
	woken := make(chan uint64, 1)
	go func() {
		index, _ := n.watch.Watch(ctx, backend.WatchQuery{Key: "k", After: before})
		woken <- index
	}()
	ringtest.Eventually(t, func() bool { return n.watch.Calls() == 1 }, "the watch is waiting")
	synctest.Wait() // for the follower's first cursor

	// A forced removal ends all cursors.
	st := *n.Core.State()
	forced := *st.Placement.Configuration()
	forced.Forced = true
	st.Placement = ring.NewPlacement(&forced)
	n.Core.SetState(&st)
	after := n.Put(t, "k", "new")
	require.Equal(t, after, <-woken)
}
