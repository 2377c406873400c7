package plugintest_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/plugin/plugintest"
)

// Each member is replaced in another way. The new members then restart from their own directories.
func TestRollout(t *testing.T) {
	t.Parallel()
	ring := plugintest.Start(t, plugintest.Config{})
	put(t, ring.Client(0), "first")

	require.Equal(t, 3, ring.Add())
	ring.AwaitReady(3)
	require.NoError(t, ring.Retire(0))
	_, err := ring.Client(0).Get(t.Context(), "k", backend.GetOptions{})
	require.ErrorIs(t, err, backend.ErrClosed)

	ring.Kill(1)
	require.NoError(t, ring.Retire(1))
	ring.AwaitReady(ring.Add())

	require.NoError(t, ring.Retire(2))
	ring.AwaitReady(ring.Add())
	requireValue(t, ring.Client(5), "first")

	for i := 3; i < 6; i++ {
		ring.Kill(i)
	}
	ring.Restart(3)
	ring.Restart(5)
	requireValue(t, ring.Client(5), "first")
}

// A rollout must not go on while the new member cannot join.
func TestNewMemberIsNotReadyWithoutAQuorum(t *testing.T) {
	t.Parallel()
	ring := plugintest.Start(t, plugintest.Config{})
	put(t, ring.Client(0), "first")
	thaw, thawOther := ring.Freeze(0), ring.Freeze(1)
	added := ring.Add()
	requireUnavailable(t, ring.Client(added))
	require.ErrorIs(t, ring.Client(added).Ready(t.Context()), backend.ErrNotReady)

	thaw()
	thawOther()
	ring.AwaitReady(added)
	heal := ring.Isolate(added)
	requireUnavailable(t, ring.Client(added))
	heal()
	requireValue(t, ring.Client(added), "first")
}

func TestFreeze(t *testing.T) {
	t.Parallel()
	ring := plugintest.Start(t, plugintest.Config{})
	client := ring.Client(0)
	pid := client.PID()
	thaw := ring.Freeze(0)
	requireUnavailable(t, client)
	put(t, ring.Client(1), "first")
	thaw()
	requireValue(t, client, "first")
	require.Equal(t, pid, client.PID())

	thaw = ring.Freeze(0)
	ring.Restart(0)
	requireValue(t, client, "first")
	ring.Freeze(0) // It lasts until the test ends.
	thaw()
	requireUnavailable(t, client)
}

func TestMistakesInARollout(t *testing.T) {
	t.Parallel()
	for want, mistake := range map[string]func(*plugintest.Ring){
		"member 0 has been retired": func(r *plugintest.Ring) { _ = r.Retire(0); r.Restart(0) },
		"thaw or kill it first":     func(r *plugintest.Ring) { r.Freeze(0); _ = r.Retire(0) },
		"already killed or frozen":  func(r *plugintest.Ring) { r.Kill(0); r.Freeze(0) },
	} {
		require.Contains(t, record(t, func(t testing.TB) { mistake(plugintest.Start(t, plugintest.Config{Members: 1})) }), want)
	}
}
