package plugin_test

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/harness/process"
	"github.com/chord-plugin/chord-plugin/plugin"
	"github.com/chord-plugin/chord-plugin/plugin/internal/testhook"
)

// impatient kills a plugin that has not answered for four seconds.
var impatient = testhook.Hooks{ProbeInterval: 400 * time.Millisecond}

func TestFrozenPluginIsReplaced(t *testing.T) {
	t.Parallel()
	c := openWithHooks(t, plugin.Config{Path: testPlugin, Restart: true}, impatient)
	first := c.PID()
	require.NoError(t, process.Freeze(first))
	_, err := c.Get(within(t, time.Minute), "k", backend.GetOptions{})
	require.NoError(t, err)
	requireGone(t, first)
}

func TestDeadlockedPluginClosesDone(t *testing.T) {
	t.Parallel()
	c := openWithHooks(t, plugin.Config{Path: testPlugin}, impatient)
	_, err := c.Get(t.Context(), "deadlock", backend.GetOptions{})
	require.NoError(t, err)
	<-c.Done()
	require.ErrorContains(t, c.Err(), "it hung, and was killed after it had not answered for 4s")
}

// During an outage, waiting calls can take all streams of the connection.
func TestWaitingCallsAreNoHang(t *testing.T) {
	t.Parallel()
	c := openWithHooks(t, plugin.Config{Path: testPlugin}, impatient)
	var calls sync.WaitGroup
	ctx, cancel := context.WithTimeout(t.Context(), 7*time.Second)
	defer cancel()
	for range 4200 {
		calls.Go(func() { _, _ = c.Txn(ctx, []backend.TxnOp{{Verb: backend.VerbSet, Key: "hang"}}) })
	}
	calls.Wait()
	require.NoError(t, c.Err())
}
