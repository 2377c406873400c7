package membership

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/internal/repair"
)

// TestBatchGrowsWithDistance checks that a busy copy has more in flight the longer each round trip takes.
func TestBatchGrowsWithDistance(t *testing.T) {
	const ms = time.Millisecond
	idle := batch{idlePageKeys, repair.IdleLanes, repair.MaxCells}
	require.Equal(t, idle, batchFor(true, 0, 0, 0))
	require.Equal(t, idle, batchFor(true, 300*ms, 0, 1<<20))
	require.Equal(t, batch{busyPageKeys, 1, repair.MaxCells}, batchFor(false, ms, 0, 4<<10))
	require.Equal(t, batch{900, 8, 18}, batchFor(false, 40*ms, 0, 4<<10))
	require.Equal(t, batch{idlePageKeys, 8, 122}, batchFor(false, 300*ms, 0, 4<<10))
	require.Equal(t, batch{900, 2, 1}, batchFor(false, 40*ms, 0, 1<<20), "large cells")
	require.Equal(t, batch{200, 8, 72}, batchFor(false, 40*ms, 200<<10, 0), "a low rate limit")
}
