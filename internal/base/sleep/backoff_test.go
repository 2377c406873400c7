package sleep

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestBackoffDoublesUpToItsLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := Backoff{Min: time.Second, Max: 5 * time.Second}
		for range 2 {
			for _, want := range []float64{1, 2, 4, 5, 5} {
				began := time.Now()
				require.NoError(t, b.Wait(t.Context()))
				require.Equal(t, want, time.Since(began).Seconds())
			}
			b.Reset()
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
		defer cancel()
		require.ErrorIs(t, b.Wait(ctx), context.DeadlineExceeded)
	})
}
