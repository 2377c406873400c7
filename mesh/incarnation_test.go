package mesh

import (
	"fmt"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// TestSupersededProcess covers a process whose node has been started elsewhere. It must not displace the
// later incarnation. It reconnects if that incarnation was never admitted, and is notified if it was.
func TestSupersededProcess(t *testing.T) {
	var admitted atomic.Uint64
	b := testConfig("b")
	b.Later = func(_ ring.ID, start uint64) uint64 {
		if later := admitted.Load(); later > start {
			return later
		}
		return 0
	}
	mb := newMesh(t, b)
	start := func(number uint64, returning bool) (*Mesh, chan *RefusedError) {
		refusals := make(chan *RefusedError, 1)
		cfg := testConfig("c")
		cfg.Start, cfg.Returning = number, returning
		cfg.OnOutlived = func(r *RefusedError) {
			select {
			case refusals <- r:
			default: // Each dial in either direction repeats the refusal, and must not block.
			}
		}
		m := newMesh(t, cfg)
		m.HandlePeers([]Peer{mb.self()})
		return m, refusals
	}
	connected := func(number uint64) {
		t.Helper()
		eventually(t, func() bool {
			c := mb.table.Load().direct[testConfig("c").ID.Node()]
			return c != nil && c.start == number
		}, fmt.Sprintf("incarnation %d is connected", number))
	}
	first, refusals := start(1, false)
	connected(1)
	second, _ := start(2, true)
	connected(2)
	eventually(t, func() bool { return contains(fmt.Sprint(first.Awaiting()), "incarnation 2", "this is incarnation 1") }, "the first one is refused")
	connected(2)
	second.Close()
	connected(1)

	admitted.Store(2)
	mb.MarkPeerAdmitted(testConfig("c").ID, 2)
	require.ErrorContains(t, <-refusals, "admitted incarnation 2")
	eventually(t, func() bool { return contains(fmt.Sprint(first.Awaiting()), "admitted incarnation 2") }, "it is refused again")
	require.False(t, mb.Connected(first.node))
	require.NoError(t, first.Close())

	_, refusals = start(1, true)
	connected(1) // a returning process may connect to find out
	mb.MarkPeerAdmitted(testConfig("c").ID, 2)
	connected(1)
	require.Empty(t, refusals)

	_, refusals = start(3, true)
	connected(3)
	mb.MarkPeerAdmitted(testConfig("c").ID, 3)
	admitted.Store(4)
	mb.MarkPeerAdmitted(testConfig("c").ID, 4)
	require.ErrorContains(t, <-refusals, "admitted incarnation 4", "it had been admitted itself")
}
