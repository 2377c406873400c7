package gossip

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// TestRestIsQuiet: nodes are pinged at each look while somebody waits for them, and at every fifth
// else; and nobody who begins to wait does so for longer than a second before they are again.
func TestRestIsQuiet(t *testing.T) {
	const interval = 200 * time.Millisecond
	var p pace
	pings := 0
	for range 3 {
		yes, next := p.look(true, interval)
		require.True(t, yes)
		require.Equal(t, interval, next)
	}
	for range 20 {
		yes, next := p.look(false, interval)
		if yes {
			pings++
		}
		require.Equal(t, time.Second, next)
	}
	require.Equal(t, 4, pings)
	_, next := p.look(false, 5*time.Second)
	require.Equal(t, 5*time.Second, next, "a slow network stays slow")
	yes, next := p.look(true, interval)
	require.True(t, yes)
	require.Equal(t, interval, next)
}
