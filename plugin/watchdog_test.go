package plugin

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// A ticker drops the ticks of a pause, so that the longest pause counts as one interval.
func TestWatchdogCountsTicksAndNotTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ticks, answer, hung := make(chan time.Time), make(chan struct{}), make(chan bool, 1)
		go func() {
			hung <- awaitHang(t.Context(), ticks, func(ctx context.Context) {
				select {
				case <-answer:
				case <-ctx.Done():
				}
			})
		}()
		pause := func(times int) {
			for range times {
				ticks <- <-time.After(time.Hour)
			}
			synctest.Wait()
		}
		pause(hungIntervals - 1)
		answer <- struct{}{}
		pause(hungIntervals)
		require.Empty(t, hung, "the first of these ticks began a new probe")
		pause(1)
		require.True(t, <-hung)
	})
}
