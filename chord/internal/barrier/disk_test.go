package barrier_test

import (
	"context"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/replica"
	"github.com/chord-plugin/chord-plugin/chord/internal/snapshot"
	"github.com/chord-plugin/chord-plugin/chord/internal/store"
)

func putIsDurable(t *testing.T) {
	m := openMember(t)
	m.Put(t, testKey, "v")
	require.True(t, hasKey(t, m.afterPowerLoss()))
}

// requireLogs checks that write leaves a durable log entry for testKey.
func (m *member) requireLogs(write func()) {
	before := m.Core.Store.LogEnd()
	write()
	page, err := m.afterPowerLoss().ReadLog(m.ctx, store.LogOptions{After: before, Match: func(key string) bool { return key == testKey }})
	require.NoError(m.t, err)
	require.NotEmpty(m.t, page.Entries)
}

func putIsLogged(t *testing.T) {
	m := openMember(t)
	m.requireLogs(func() { m.Put(t, testKey, "v") })
}

// Only the member that leaves has accepted the write, so it is chosen by being copied.
func copyIsLogged(t *testing.T) {
	a, b := openPair(t)
	a.write()
	b.requireLogs(func() { copyKeys(a, b) })
}

// Pebble makes a write readable before its sync. The second round finds whatever the first one has cached.
func awaitsSync(t *testing.T, r request) {
	m := openMember(t)
	m.write()
	for range 2 {
		resume := m.stallSync()
		m.requireWaits(func(ctx context.Context) error { return m.ask(ctx, r) })
		resume()
		require.NoError(t, m.ask(m.ctx, r))
		m.endPause()
	}
}

// endPause ends the pause that pauseAndView has begun, and reports whether it was still in effect.
func (m *member) endPause() bool {
	reply, err := call[snapshot.ResumeReply](m.ctx, m, core.CallResume, &snapshot.ResumeRequest{ID: 1, Drop: true})
	require.NoError(m.t, err)
	return reply.Stood
}

func cutPausesShards(t *testing.T) {
	m := openMember(t)
	require.NoError(t, m.ask(m.ctx, pauseAndView))
	running := slices.ContainsFunc(m.Replica.Drivers(), func(d *replica.Driver) bool { return !d.Paused() })
	require.False(t, m.endPause() && running, "the member reports a pause during which a shard ran")
}
