package plugin_test

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/harness/process"
	"github.com/chord-plugin/chord-plugin/plugin"
)

// Pending and later calls notice that the plugin was killed, and another plugin can be opened.
func TestPluginKilled(t *testing.T) {
	c := open(t, nil)
	results := map[backend.Code]chan error{backend.Closed: make(chan error, 1), backend.UnknownOutcome: make(chan error, 1)}
	go func() {
		_, err := c.Get(t.Context(), "hang", backend.GetOptions{})
		results[backend.Closed] <- err
	}()
	go func() {
		_, err := c.Put(t.Context(), "hang", nil, backend.PutOptions{})
		results[backend.UnknownOutcome] <- err
	}()
	waitForHangs(t, c, "2 0")
	select {
	case <-c.Done():
		require.Fail(t, "Done is closed and the plugin is alive")
	default:
	}

	start := time.Now()
	require.NoError(t, syscall.Kill(c.PID(), syscall.SIGKILL))
	for code, result := range results {
		require.Equal(t, code, backend.CodeOf(<-result))
	}
	<-c.Done()
	t.Logf("noticed after %v", time.Since(start))
	requireGone(t, c.PID())

	_, err := c.Get(t.Context(), "k", backend.GetOptions{})
	require.ErrorIs(t, err, backend.ErrClosed)
	require.ErrorContains(t, err, "the plugin's process is gone")
	require.ErrorContains(t, err, "signal: killed; open it again")
	_, err = c.Put(t.Context(), "k", nil, backend.PutOptions{})
	require.ErrorIs(t, err, backend.ErrClosed)
	_, err = c.List(t.Context(), backend.ListQuery{})
	require.ErrorIs(t, err, backend.ErrClosed)
	require.NoError(t, c.Close())

	c = open(t, nil)
	_, err = c.Put(t.Context(), "k", nil, backend.PutOptions{})
	require.NoError(t, err)
}

// A plugin exits in the middle of a write.
func TestPluginCrashes(t *testing.T) {
	c := open(t, nil)
	_, err := c.Put(t.Context(), "crash", nil, backend.PutOptions{})
	require.ErrorIs(t, err, backend.ErrUnknownOutcome)
	<-c.Done()
	require.ErrorIs(t, c.Delete(t.Context(), "crash", backend.DeleteOptions{}), backend.ErrClosed)
}

// The call that is in flight, later calls and Err all say why the plugin has exited.
func TestHostLearnsWhyItsPluginExited(t *testing.T) {
	for key, reason := range map[string]string{"crash": "exit status 3", "panic": "exit status 2: panic: as asked"} {
		c := open(t, nil)
		require.NoError(t, c.Err())
		_, err := c.Put(t.Context(), key, nil, backend.PutOptions{})
		require.ErrorContains(t, err, reason)
		_, err = c.Get(t.Context(), "k", backend.GetOptions{})
		require.ErrorContains(t, err, reason)
		_, err = c.Lock(t.Context(), backend.LockOptions{Key: "k"})
		require.ErrorContains(t, err, reason)
		<-c.Done()
		require.ErrorIs(t, c.Err(), backend.ErrClosed)
		require.ErrorContains(t, c.Err(), reason)
	}
	_, err := plugin.Open(t.Context(), plugin.Config{Path: testPlugin, Configuration: map[string]string{"open": "exit"}})
	require.ErrorContains(t, err, "exited while it was being configured: exit status 3")
}

// A host that ignores SIGCHLD, or reaps all its children, never gets the exit status.
func TestPluginIsReapedBySomeoneElse(t *testing.T) {
	host := exec.CommandContext(t.Context(), os.Args[0])
	host.Env = append(os.Environ(), hostVariable+"="+testPlugin, reapsVariable+"=true")
	out, _ := host.CombinedOutput() // The host always fails.
	require.Contains(t, string(out), "its exit status is unknown")
}

// terminate sends SIGTERM to a plugin until it exits. The first signal only makes it wait for its host.
func terminate(t *testing.T, c *plugin.Client) {
	t.Helper()
	again := time.NewTicker(50 * time.Millisecond)
	defer again.Stop()
	for {
		_ = syscall.Kill(c.PID(), syscall.SIGTERM) // It may have exited already.
		select {
		case <-c.Done():
			return
		case <-again.C:
		}
	}
}

// SIGTERM shuts a plugin down as its host would. SIGINT and SIGHUP are ignored.
func TestPluginSignalled(t *testing.T) {
	file := filepath.Join(t.TempDir(), "closed")
	c := open(t, map[string]string{"closed_file": file})
	for _, ignored := range []syscall.Signal{syscall.SIGINT, syscall.SIGHUP} {
		require.NoError(t, syscall.Kill(c.PID(), ignored))
		_, err := c.Put(t.Context(), "k", nil, backend.PutOptions{})
		require.NoError(t, err, ignored)
	}
	terminate(t, c)
	require.FileExists(t, file)
	require.ErrorContains(t, c.Err(), "as it does after a second SIGTERM")
}

// A process that has lost its connection is useless and is killed.
func TestPluginLingers(t *testing.T) {
	c := open(t, map[string]string{"linger": "true"})
	terminate(t, c)
	requireGone(t, c.PID())
	require.ErrorContains(t, c.Err(), "it closed its connection, and was killed")
}

func TestClose(t *testing.T) {
	file := filepath.Join(t.TempDir(), "closed")
	sockets := t.TempDir()
	t.Setenv("TMPDIR", sockets)
	c := open(t, map[string]string{"closed_file": file})
	require.NotEmpty(t, entriesOf(t, sockets))
	result := make(chan error, 1)
	go func() {
		_, err := c.Put(t.Context(), "hang", nil, backend.PutOptions{})
		result <- err
	}()
	waitForHangs(t, c, "1 0")
	again := make(chan error, 1)
	go func() { again <- c.Close() }()
	require.NoError(t, c.Close())
	require.NoError(t, <-again)
	// The backend knows that nothing happened, and its answer arrives.
	require.ErrorContains(t, <-result, "closed while it hung")
	require.FileExists(t, file)
	requireGone(t, c.PID())
	require.Empty(t, entriesOf(t, sockets))
	<-c.Done()

	_, err := c.Get(t.Context(), "k", backend.GetOptions{})
	require.ErrorIs(t, err, backend.ErrClosed)
	require.ErrorContains(t, err, "the client was closed")
	require.NoError(t, c.Close())
}

// Close returns the backend's error, and still ends the process.
func TestCloseFails(t *testing.T) {
	c, err := plugin.Open(t.Context(), plugin.Config{Path: testPlugin, Configuration: map[string]string{"close": "fail"}})
	require.NoError(t, err)
	require.Equal(t, &backend.Error{Code: backend.Internal, Message: "the disk is full"}, c.Close())
	requireGone(t, c.PID())
	require.NoError(t, c.Close())
}

// Neither a backend that does not close nor a frozen process blocks the host.
func TestCloseOfAPluginThatHangs(t *testing.T) {
	t.Parallel()
	t.Run("backend", func(t *testing.T) {
		t.Parallel()
		c, err := plugin.Open(t.Context(), plugin.Config{Path: testPlugin, Configuration: map[string]string{"close": "wait"}})
		require.NoError(t, err)
		require.ErrorContains(t, c.Close(), "the backend did not close within 5s")
		requireGone(t, c.PID())
	})
	t.Run("process", func(t *testing.T) {
		t.Parallel()
		c, err := plugin.Open(t.Context(), plugin.Config{Path: testPlugin})
		require.NoError(t, err)
		require.NoError(t, process.Freeze(c.PID()))
		require.ErrorContains(t, c.Close(), "the plugin did not answer in time")
		requireGone(t, c.PID())
	})
}

// A plugin whose host is killed closes its backend and exits. It skips Stopper.Stop, because the host will
// start it again.
func TestHostKilled(t *testing.T) {
	file, sockets := filepath.Join(t.TempDir(), "closed"), t.TempDir()
	stopped, rolledBack := filepath.Join(t.TempDir(), "stopped"), filepath.Join(t.TempDir(), "rolled back")
	host, pid := startHost(t, closedFileVariable+"="+file, stoppedFileVariable+"="+stopped, rolledBackFileVariable+"="+rolledBack, "TMPDIR="+sockets)

	require.NoError(t, host.Process.Kill())
	start := time.Now()
	require.Error(t, host.Wait())
	requireGone(t, pid)
	t.Logf("gone after %v", time.Since(start))
	require.FileExists(t, file)
	require.NoFileExists(t, stopped)
	// The host's transactions were rolled back.
	text, err := os.ReadFile(rolledBack)
	require.NoError(t, err)
	require.Equal(t, "rolled back\nrolled back\n", string(text))
	require.Empty(t, entriesOf(t, sockets))
}

// A host is killed while Close waits for Stopper.Stop, as for a leave. Its plugin must not hold on to the data directory.
func TestHostKilledDuringClose(t *testing.T) {
	for _, signaled := range []bool{false, true} {
		closed, stopped := filepath.Join(t.TempDir(), "closed"), filepath.Join(t.TempDir(), "stopped")
		host, pid := startHost(t, closedFileVariable+"="+closed, stoppedFileVariable+"="+stopped, closesVariable+"=true")
		waitForFile(t, stopped, "stopping\n")
		if signaled {
			require.NoError(t, syscall.Kill(pid, syscall.SIGTERM))
		}
		require.NoError(t, host.Process.Kill())
		require.Error(t, host.Wait())
		requireGone(t, pid)
		requireFile(t, stopped, "stopping\ncontext canceled\n")
		require.FileExists(t, closed)
	}
}

// The process and its ID remain, but the new program knows nothing of the plugin, and needs the data directory.
func TestHostExecutesAnotherProgram(t *testing.T) {
	closed, stopped := filepath.Join(t.TempDir(), "closed"), filepath.Join(t.TempDir(), "stopped")
	host, pid := startHost(t, closedFileVariable+"="+closed, stoppedFileVariable+"="+stopped, executesVariable+"=true")
	require.NoError(t, host.Process.Signal(syscall.SIGUSR1))
	requireGone(t, pid)
	require.True(t, alive(host.Process.Pid))
	require.FileExists(t, closed)
	require.NoFileExists(t, stopped)
	require.NoError(t, host.Process.Kill())
	require.Error(t, host.Wait())
}

// startHost runs actAsHost with further environment variables, and returns its process and the ID of its plugin's.
func startHost(t *testing.T, env ...string) (host *exec.Cmd, pid int) {
	host = exec.CommandContext(t.Context(), os.Args[0])
	host.Env = slices.Concat(os.Environ(), []string{hostVariable + "=" + testPlugin}, env)
	host.Stderr = os.Stderr
	out, err := host.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, host.Start())
	line, err := bufio.NewReader(out).ReadString('\n')
	require.NoError(t, err)
	pid, err = strconv.Atoi(strings.TrimSpace(line))
	require.NoError(t, err)
	require.True(t, alive(pid))
	return host, pid
}

const (
	// closesVariable makes actAsHost close its plugin, whose Stop then waits.
	closesVariable = "CHORD_TEST_HOST_CLOSES"
	// executesVariable makes it execute another program on SIGUSR1.
	executesVariable = "CHORD_TEST_HOST_EXECUTES"
	// reapsVariable makes it ignore SIGCHLD, and crash its plugin.
	reapsVariable = "CHORD_TEST_HOST_REAPS"
)

// The files that the plugin of actAsHost is configured with.
const (
	closedFileVariable     = "CHORD_TEST_CLOSED_FILE"
	stoppedFileVariable    = "CHORD_TEST_STOPPED_FILE"
	rolledBackFileVariable = "CHORD_TEST_ROLLED_BACK_FILE"
)

// actAsHost loads a plugin, begins transactions, prints the plugin's process ID, and
// waits to be killed.
func actAsHost(path string) error {
	stop, closes := "pass", os.Getenv(closesVariable) != ""
	if closes {
		stop = "wait"
	}
	c, err := plugin.Open(context.Background(), plugin.Config{
		Path: path,
		Configuration: map[string]string{
			"closed_file": os.Getenv(closedFileVariable), "stopped_file": os.Getenv(stoppedFileVariable), "rolled_back_file": os.Getenv(rolledBackFileVariable), "stop": stop, "stop_timeout": "1m",
		},
	})
	if err != nil {
		return err
	}
	for range 2 {
		tx, err := c.Begin(context.Background(), backend.TxOptions{})
		if err != nil {
			return err
		}
		if err := tx.Put(context.Background(), "k", nil, backend.PutOptions{}); err != nil {
			return err
		}
	}
	execute := make(chan os.Signal, 1)
	signal.Notify(execute, syscall.SIGUSR1)
	fmt.Println(c.PID())
	if os.Getenv(executesVariable) != "" {
		<-execute
		return syscall.Exec("/bin/sleep", []string{"sleep", "60"}, nil)
	}
	if closes {
		return c.Close()
	}
	if os.Getenv(reapsVariable) != "" {
		signal.Ignore(syscall.SIGCHLD)
		_, err = c.Get(context.Background(), "crash", backend.GetOptions{})
		<-c.Done()
		return err
	}
	_, err = c.Get(context.Background(), "hang", backend.GetOptions{})
	return fmt.Errorf("the plugin ended before its host: %w", err)
}

// requireGone waits briefly until the process no longer exists.
func requireGone(t *testing.T, pid int) {
	t.Helper()
	eventually(t, 5*time.Second, func() error {
		if alive(pid) {
			return fmt.Errorf("process %d is alive", pid)
		}
		return nil
	})
}

// alive reports whether a process is running. A zombie is not.
func alive(pid int) bool {
	s, err := process.ReadStat(fmt.Sprint("/proc/", pid))
	return err == nil && s.State != 'Z'
}

func entriesOf(t *testing.T, dir string) []os.DirEntry {
	t.Helper()
	entries, err := os.ReadDir(dir)
	require.NoError(t, err)
	return entries
}
