package chanlock

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestVirtualTimePassesWhileLockWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var m Mutex
		require.True(t, m.TryLock())
		require.False(t, m.TryLock())
		began := time.Now()
		time.AfterFunc(time.Hour, m.Unlock)
		m.Lock()
		require.Equal(t, time.Hour, time.Since(began))
		m.Unlock()
		require.Panics(t, m.Unlock)
	})
}
