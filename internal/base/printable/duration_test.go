package printable

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestDuration(t *testing.T) {
	for _, want := range []string{"0s", "10ms", "10s", "10m", "1m30s", "12h", "1h10m", "1h0m10s"} {
		d, err := time.ParseDuration(want)
		require.NoError(t, err)
		require.Equal(t, want, Duration(d))
	}
}
