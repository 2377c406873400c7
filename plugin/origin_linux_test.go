package plugin_test

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/plugin"
)

// crash ends the plugin's process, and returns what its replacement has for key.
func crash(t *testing.T, c *plugin.Client, key string) (string, error) {
	t.Helper()
	_, err := c.Put(t.Context(), "crash", nil, backend.PutOptions{})
	require.ErrorIs(t, err, backend.ErrUnknownOutcome)
	value, err := backend.GetOr(within(t, time.Minute), c, key, nil)
	return string(value), err
}

func TestRestartRunsTheBinaryThatAnUpgradeHasReplaced(t *testing.T) {
	binary, err := os.ReadFile(testPlugin)
	require.NoError(t, err)
	path := executable(t, string(binary))
	c := openRestarting(t, plugin.Config{Path: path, SHA256: sumOf(t, path)})
	require.NoError(t, os.Rename(program(t, 0o700, "exit 1"), path))
	for range 2 {
		_, err = crash(t, c, "k")
		require.NoError(t, err)
	}
}

func TestRestartIgnoresLinksThatHaveChanged(t *testing.T) {
	release, current := t.TempDir(), filepath.Join(t.TempDir(), "current")
	require.NoError(t, os.Mkdir(filepath.Join(release, "data"), 0o700))
	require.NoError(t, os.Symlink(release, current))
	t.Chdir(current)
	var clients []*plugin.Client
	for _, dir := range []string{"data", filepath.Join(current, "data")} {
		clients = append(clients, openRestarting(t, plugin.Config{Path: testPlugin, DataDir: dir}))
	}
	require.NoError(t, os.Remove(current))
	require.NoError(t, os.Symlink(t.TempDir(), current))
	for _, c := range clients {
		dir, err := crash(t, c, "setting/data_dir")
		require.NoError(t, err)
		require.Equal(t, filepath.Join(release, "data"), dir)
	}
}

func TestClientStopsIfItsOriginIsLost(t *testing.T) {
	for name, lose := range map[string]func(script, data string) error{
		"overwritten program": func(script, _ string) error { return os.WriteFile(script, []byte("#!/bin/sh\n"), 0o700) },
		"removed script":      func(script, _ string) error { return os.Remove(script) },
		"moved data":          func(_, data string) error { return os.Rename(data, data+".old") },
	} {
		t.Run(name, func(t *testing.T) {
			script, data := program(t, 0o700, "exec "+testPlugin), t.TempDir()
			c := openRestarting(t, plugin.Config{Path: script, DataDir: data})
			require.NoError(t, lose(script, data))
			require.NoError(t, syscall.Kill(c.PID(), syscall.SIGKILL))
			<-c.Done()
			require.ErrorIs(t, c.Err(), backend.ErrClosed)
			require.ErrorContains(t, c.Err(), "restart the host")
		})
	}
}
