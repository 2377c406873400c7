package chord

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// TestCopyingRestsForCallers, of whom nobody is told who only keeps the ring going.
func TestCopyingRestsForCallers(t *testing.T) {
	var c callers
	require.True(t, c.gone())
	c.comes("\x00ring")
	c.comes("")
	c.lists("\x00sessions")
	require.True(t, c.gone())
	c.lists("")
	require.False(t, c.gone())
	eventually(t, c.gone, "who has listed has gone")
	c.comes("k")
	require.False(t, c.gone())
	eventually(t, c.gone, "they have gone")

	over, cancel := context.WithCancel(t.Context())
	cancel() // so that each rest is an error
	p := newPace(new(atomic.Int64))
	p.since = time.Now().Add(-time.Hour)
	require.NoError(t, p.spend(over, 1, true))
	p.since = time.Now().Add(-time.Hour)
	require.ErrorIs(t, p.spend(over, 1, false), context.Canceled)
}

// TestCallersOfLongAgo hold no copying up: somebody has looked for them since.
func TestCallersOfLongAgo(t *testing.T) {
	var c callers
	c.comes("k")
	require.True(t, c.anew()())
	c.since = c.since.Add(-time.Hour)
	require.True(t, c.gone())
}
