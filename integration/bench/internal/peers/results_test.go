package peers

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestMeans(t *testing.T) {
	r := results{}
	for _, x := range []float64{1, 9, 3, 4} {
		r.add("put-1", "ours", metrics{rate: x})
		r.add("put-1", "theirs", metrics{rate: x + 4.25, retries: 2})
	}
	r.add("kill", "theirs", metrics{retries: 100})
	x, ok := r.mean("put-1", "ours", rate)
	require.True(t, ok)
	require.InDelta(t, 4.25, x, 0)
	x, ok = r.ratio("put-1", "ours", "theirs", rate)
	require.True(t, ok)
	require.InDelta(t, 0.5, x, 0)
	_, ok = r.ratio("put-1", "ours", "theirs", gap)
	require.False(t, ok)
	_, ok = r.mean("put-1", "nobody", rate)
	require.False(t, ok)
	require.Equal(t, 8, r.totalRetries("theirs"))
}
