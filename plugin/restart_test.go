package plugin_test

import (
	"context"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/plugin"
	"github.com/chord-plugin/chord-plugin/plugin/internal/testhook"
)

func openRestarting(t *testing.T, cfg plugin.Config) *plugin.Client {
	t.Helper()
	cfg.Restart = true
	c, err := plugin.Open(t.Context(), cfg)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	return c
}

// What depends on the dead process fails, with a code after which the host goes on. Everything else waits.
func TestRestart(t *testing.T) {
	logged := &log{}
	c := openRestarting(t, plugin.Config{Path: testPlugin, Logger: hclog.New(&hclog.LoggerOptions{Output: logged})})
	ctx := within(t, time.Minute)
	lock, err := c.Lock(ctx, backend.LockOptions{Key: "lock"})
	require.NoError(t, err)
	reading, err := c.Begin(ctx, backend.TxOptions{})
	require.NoError(t, err)
	writing, err := c.Begin(ctx, backend.TxOptions{})
	require.NoError(t, err)
	require.NoError(t, writing.Put(ctx, "k", nil, backend.PutOptions{}))
	waiter := make(chan error, 1)
	go func() {
		_, err := c.Lock(ctx, backend.LockOptions{Key: "lock", Value: []byte("next")})
		waiter <- err
	}()
	first := c.PID()

	_, err = c.Put(ctx, "crash", nil, backend.PutOptions{})
	require.ErrorIs(t, err, backend.ErrUnknownOutcome, "a write is never repeated")
	require.ErrorContains(t, err, "exit status 3")
	require.NotContains(t, err.Error(), "open it again")
	<-lock.Lost()
	require.ErrorIs(t, lock.Unlock(ctx), backend.ErrLockLost)
	_, err = reading.Get(ctx, "k")
	require.ErrorIs(t, err, backend.ErrTxnConflict)
	require.ErrorIs(t, writing.Commit(ctx), backend.ErrTxnConflict)

	require.NoError(t, <-waiter)
	holder, _, err := lock.Value(ctx)
	require.NoError(t, err)
	require.Equal(t, "next", string(holder))
	require.NotEqual(t, first, c.PID())
	require.NoError(t, c.Err())
	logged.has(t, "the plugin has died and is being restarted")
	logged.has(t, "the plugin was restarted")

	tx, err := c.Begin(ctx, backend.TxOptions{})
	require.NoError(t, err)
	require.NoError(t, c.Close())
	<-c.Done()
	requireGone(t, c.PID())
	require.ErrorIs(t, tx.Commit(ctx), backend.ErrClosed)
	_, err = c.Get(ctx, "k", backend.GetOptions{})
	require.ErrorIs(t, err, backend.ErrClosed)
}

// startsOnce returns a plugin whose second start fails.
func startsOnce(t *testing.T) string {
	return program(t, 0o700, `if [ -e "$0.started" ]; then echo not again >&2; exit 1; fi`, `: >"$0.started"`, "exec "+testPlugin)
}

func openWithHooks(t *testing.T, cfg plugin.Config, hooks testhook.Hooks) *plugin.Client {
	t.Helper()
	opened, err := testhook.Open(t.Context(), cfg, hooks)
	require.NoError(t, err)
	c := opened.(*plugin.Client)
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	return c
}

func TestRestartGivesUp(t *testing.T) {
	var paused time.Duration
	c := openWithHooks(t, plugin.Config{Path: startsOnce(t), Restart: true}, testhook.Hooks{Pause: func(_ context.Context, d time.Duration) error {
		paused += d
		return nil
	}})
	require.NoError(t, syscall.Kill(c.PID(), syscall.SIGKILL))
	<-c.Done()
	require.ErrorContains(t, c.Err(), "not again")
	require.Equal(t, 61*time.Second, paused)
}

// While no process can start, a call says why at its deadline, and Close ends the wait.
func TestRestartFails(t *testing.T) {
	path := startsOnce(t)
	logged := &log{}
	c := openRestarting(t, plugin.Config{Path: path, Logger: hclog.New(&hclog.LoggerOptions{Output: logged})})
	require.NoError(t, syscall.Kill(c.PID(), syscall.SIGKILL))
	logged.has(t, "the plugin failed to start")

	_, err := c.Put(within(t, 10*time.Millisecond), "k", nil, backend.PutOptions{})
	require.ErrorIs(t, err, backend.ErrNotReady)
	require.ErrorIs(t, err, context.DeadlineExceeded)
	require.ErrorContains(t, err, "not again")

	waiting := make(chan error, 1)
	go func() {
		_, err := c.Get(t.Context(), "k", backend.GetOptions{})
		waiting <- err
	}()
	require.NoError(t, c.Close())
	require.ErrorIs(t, <-waiting, backend.ErrClosed)
}

// A restart uses the configuration as Open saw it.
func TestRestartKeepsTheConfiguration(t *testing.T) {
	t.Chdir(filepath.Dir(testPlugin))
	settings := map[string]string{"max_value_size": "1234"}
	c := openRestarting(t, plugin.Config{Path: filepath.Base(testPlugin), Configuration: settings})
	t.Chdir(t.TempDir())
	clear(settings)
	_, err := c.Put(t.Context(), "crash", nil, backend.PutOptions{})
	require.ErrorIs(t, err, backend.ErrUnknownOutcome)
	_, err = c.Get(within(t, time.Minute), "k", backend.GetOptions{})
	require.NoError(t, err)
	require.Equal(t, 1234, c.Limits().MaxValueSize)
}

// A file stands in for a directory without permissions, which would not stop root.
func TestRestartDoesWithoutADirectoryThatCannotBeEntered(t *testing.T) {
	dir := t.TempDir()
	t.Chdir(dir)
	c := openRestarting(t, plugin.Config{Path: testPlugin})
	t.Chdir(t.TempDir())
	require.NoError(t, os.Remove(dir))
	require.NoError(t, os.WriteFile(dir, nil, 0o600))
	_, err := c.Put(t.Context(), "crash", nil, backend.PutOptions{})
	require.ErrorIs(t, err, backend.ErrUnknownOutcome)
	_, err = c.Get(within(t, time.Minute), "k", backend.GetOptions{})
	require.NoError(t, err)
}

// A relative data_dir would otherwise name a new, empty directory.
func TestRestartKeepsTheWorkingDirectory(t *testing.T) {
	dir := t.TempDir()
	t.Chdir(dir)
	script := program(t, 0o700, "echo >>started; exec "+testPlugin)
	c := openRestarting(t, plugin.Config{Path: script})
	t.Chdir(t.TempDir())
	_, err := c.Put(t.Context(), "crash", nil, backend.PutOptions{})
	require.ErrorIs(t, err, backend.ErrUnknownOutcome)
	_, err = c.Get(within(t, time.Minute), "k", backend.GetOptions{})
	require.NoError(t, err)
	starts, err := os.ReadFile(filepath.Join(dir, "started"))
	require.NoError(t, err)
	require.Len(t, starts, 2)
}

func TestRestartDoesNotUndoALeave(t *testing.T) {
	c := openRestarting(t, plugin.Config{Path: testPlugin, Configuration: map[string]string{"admin": "true"}})
	require.NoError(t, c.Leave(t.Context()))
	require.NoError(t, syscall.Kill(c.PID(), syscall.SIGKILL))
	_, err := c.Get(within(t, time.Minute), "k", backend.GetOptions{})
	require.ErrorIs(t, err, backend.ErrClosed)
	require.ErrorContains(t, err, "it had left the ring")
	<-c.Done()
}
