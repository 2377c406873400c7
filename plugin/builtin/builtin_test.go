package builtin_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/agent/command"
	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/plugin"
	"github.com/chord-plugin/chord-plugin/plugin/builtin"
)

// echoVariable makes the test binary print the arguments that builtin.Main has left to it.
const echoVariable = "TEST_ECHO"

func TestMain(m *testing.M) {
	builtin.Main()
	if os.Getenv(echoVariable) != "" {
		fmt.Print(os.Args[1:])
		return
	}
	m.Run()
}

func runSelf(t *testing.T, args ...string) (string, error) {
	cmd := exec.CommandContext(t.Context(), os.Args[0], args...)
	cmd.Env = []string{echoVariable + "=true"}
	out, err := cmd.CombinedOutput()
	return string(out), err
}

func TestHostIsItsOwnPluginAndCommandLine(t *testing.T) {
	dir := t.TempDir()
	store, err := plugin.Open(t.Context(), plugin.Config{DataDir: dir, Name: "a", Expect: 1, Restart: true})
	require.NoError(t, err)
	defer func() { require.NoError(t, store.Close()) }()
	require.Equal(t, command.SourceVersion, store.Info().Version)
	_, err = store.Put(t.Context(), "k", []byte("value"), backend.PutOptions{})
	require.NoError(t, err)

	require.NoError(t, syscall.Kill(store.PID(), syscall.SIGKILL))
	value, err := backend.GetOr(t.Context(), store, "k", nil)
	require.NoError(t, err)
	require.Equal(t, "value", string(value))

	out, err := runSelf(t, "chord-plugin", "kv", "get", "-data-dir", dir, "k")
	require.NoError(t, err, out)
	require.Contains(t, out, "value")
}

func TestCommandReachesMemberInMemory(t *testing.T) {
	parent, err := os.MkdirTemp("/tmp", "") // t.TempDir is too long for a socket path.
	require.NoError(t, err)
	defer os.RemoveAll(parent)
	t.Setenv("PLUGIN_UNIX_SOCKET_DIR", parent)
	store, err := plugin.Open(t.Context(), plugin.Config{})
	require.NoError(t, err)
	defer store.Close()
	_, err = store.Put(t.Context(), "k", []byte("value"), backend.PutOptions{})
	require.NoError(t, err)
	dirs, err := filepath.Glob(filepath.Join(parent, "*"))
	require.NoError(t, err)
	require.Len(t, dirs, 1)

	out, err := runSelf(t, "chord-plugin", "kv", "get", "-data-dir", dirs[0], "k")
	require.NoError(t, err, out)
	require.Contains(t, out, "value")

	require.NoError(t, store.Close())
	require.NoDirExists(t, dirs[0])
}

func TestHostKeepsItsArguments(t *testing.T) {
	for _, args := range [][]string{{}, {"status"}, {"-h"}, {"version"}, {"-name", "chord-plugin"}} {
		out, err := runSelf(t, args...)
		require.NoError(t, err, out)
		require.Equal(t, fmt.Sprint(args), out)
	}
}

// It would install the host in place of an agent.
func TestHostRefusesSetup(t *testing.T) {
	out, err := runSelf(t, "chord-plugin", "setup", "missing.bundle")
	require.Error(t, err)
	require.Contains(t, out, "run setup with the binary chord-plugin")
}
