package plugin

import (
	"maps"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/memory"
)

// socketDir returns a directory whose path is short enough for a socket.
func socketDir(t *testing.T) string {
	dir, err := os.MkdirTemp("/tmp", "chord-")
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, os.RemoveAll(dir)) })
	return dir
}

func TestPluginReportsRenewalsOfAShortLock(t *testing.T) {
	c, _ := connect(t, memory.NewWithClock(backend.DefaultLimits(), &memory.ManualClock{}), nil)
	c.socketDir = socketDir(t)
	defer c.renewals.close()
	r := remote{c}
	short, err := r.CreateLockSession(t.Context(), shortSession)
	require.NoError(t, err)
	long, err := r.CreateLockSession(t.Context(), backend.SessionOptions{TTL: backend.MinTTL})
	require.NoError(t, err)

	began := time.Now()
	for _, id := range []string{short.ID, long.ID} {
		_, err = r.RenewSession(t.Context(), id)
		require.NoError(t, err)
	}
	ages := maps.Collect(r.Renewals())
	require.Len(t, ages, 1)
	require.Positive(t, ages[short.ID])
	require.LessOrEqual(t, ages[short.ID], time.Since(began))
}

func TestRenewalSocket(t *testing.T) {
	var s renewalSocket
	require.Empty(t, maps.Collect(s.reports()), "before it listens")
	path, err := s.listen(socketDir(t))
	require.NoError(t, err)
	now, err := sharedClock()
	require.NoError(t, err)

	reportRenewal(path, "from the future", now+time.Hour)
	for range 5000 { // The plugin does not wait for a host that reads nothing.
		reportRenewal(path, "session", now-time.Second)
	}
	ages := maps.Collect(s.reports())
	require.Len(t, ages, 1)
	require.GreaterOrEqual(t, ages["session"], time.Second)
	require.Empty(t, maps.Collect(s.reports()), "each is yielded once")

	reportRenewal(path, "session", now)
	s.close()
	require.Empty(t, maps.Collect(s.reports()))
}
