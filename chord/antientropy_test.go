package chord

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestComparingCostsTheSameInAnyRing(t *testing.T) {
	require.Equal(t, time.Minute, restAfter(20_000, 1))
	require.Equal(t, time.Minute, restAfter(20_000, 2))
	require.Equal(t, 4*time.Minute, restAfter(20_000, 8))
	require.Equal(t, 400*time.Second, restAfter(1_000_000, 2))
	require.Equal(t, 20*400*time.Second, restAfter(1_000_000, 40))
}
