package store

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestReadTrackerFindsOnlyAHangingRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var reads readTracker
		running := reads.begin()
		check := func() time.Duration { // some read is always running
			<-time.After(time.Second)
			next := reads.begin()
			running.Add(-1)
			running = next
			return reads.oldest()
		}
		for range 5 {
			require.Zero(t, check())
		}
		hanging := reads.begin()
		for i := range 5 {
			require.Equal(t, time.Duration(i)*time.Second, check())
		}
		hanging.Add(-1)
		require.Zero(t, check())
	})
}
