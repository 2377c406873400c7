package mesh

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// TestMinRTTIgnoresDelayedPings checks that the estimate rises only once all recent pings were slower.
func TestMinRTTIgnoresDelayedPings(t *testing.T) {
	c := &Conn{m: &Mesh{startTime: time.Now().Add(-24 * time.Hour)}}
	pong := func(rtt time.Duration) time.Duration {
		c.pong(c.m.now() - rtt)
		return time.Duration(c.minRTT.Load()).Truncate(time.Hour)
	}
	require.Equal(t, 2*time.Hour, pong(2*time.Hour))
	require.Equal(t, time.Hour, pong(time.Hour))
	for range rttSamples - 1 {
		require.Equal(t, time.Hour, pong(3*time.Hour))
	}
	require.Equal(t, 3*time.Hour, pong(3*time.Hour))
}
