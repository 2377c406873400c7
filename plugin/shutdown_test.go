package plugin_test

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/plugin"
)

// stopping is a plugin whose backend is a Stopper, with its log and the files that record Stop and Close.
type stopping struct {
	*plugin.Client
	stopped, closed string
	log             *log
}

func openStopping(t *testing.T, stop, timeout string) stopping {
	t.Helper()
	s := stopping{stopped: filepath.Join(t.TempDir(), "stopped"), closed: filepath.Join(t.TempDir(), "closed"), log: &log{}}
	var err error
	s.Client, err = plugin.Open(t.Context(), plugin.Config{
		Path:   testPlugin,
		Logger: hclog.New(&hclog.LoggerOptions{Output: s.log, Level: hclog.Info}),
		Configuration: map[string]string{
			"stop": stop, "stop_timeout": timeout, "stopped_file": s.stopped, "closed_file": s.closed,
		},
	})
	require.NoError(t, err)
	return s
}

// log is a bytes.Buffer that is safe for concurrent use.
type log struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (l *log) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(p)
}

// has waits until the log contains text.
func (l *log) has(t *testing.T, text string) {
	t.Helper()
	eventually(t, 10*time.Second, func() error {
		l.mu.Lock()
		defer l.mu.Unlock()
		if !strings.Contains(l.text.String(), text) {
			return fmt.Errorf("%q is not in %q", text, l.text.String())
		}
		return nil
	})
}

func requireFile(t *testing.T, file, want string) {
	t.Helper()
	text, err := os.ReadFile(file)
	require.NoError(t, err)
	require.Equal(t, want, string(text))
}

// waitForFile waits until a file has the given content.
func waitForFile(t *testing.T, file, want string) {
	t.Helper()
	eventually(t, 10*time.Second, func() error {
		text, err := os.ReadFile(file)
		if err == nil && string(text) != want {
			err = fmt.Errorf("%s holds %q", file, text)
		}
		return err
	})
}

// A backend is stopped before it is closed, and is closed even if stopping failed.
func TestStopBeforeClose(t *testing.T) {
	s := openStopping(t, "pass", "1m")
	require.NoError(t, s.Close())
	requireFile(t, s.stopped, "stopping\nstopped\n")
	require.FileExists(t, s.closed)

	s = openStopping(t, "fail", "1m")
	require.Equal(t, &backend.Error{Code: backend.NoQuorum, Message: "too few members are here"}, s.Close())
	requireFile(t, s.stopped, "stopping\n")
	require.FileExists(t, s.closed)

	s = openStopping(t, "pass", "0s")
	require.NoError(t, s.Close())
	require.NoFileExists(t, s.stopped)
	require.FileExists(t, s.closed)
}

// The host waits longer than usual for a plugin that announces a long stop.
func TestStopTakesLong(t *testing.T) {
	t.Parallel()
	s := openStopping(t, "wait", "7s")
	require.EqualError(t, s.Close(), "no quorum: gave up: context deadline exceeded")
	requireFile(t, s.stopped, "stopping\ncontext deadline exceeded\n")
	require.FileExists(t, s.closed)
	requireGone(t, s.PID())
}

// A service manager sends SIGTERM to both a host and its plugin, and the host then closes the plugin as
// well. Another SIGTERM aborts Stop.
func TestStopAbortedBySignal(t *testing.T) {
	s := openStopping(t, "wait", "10m")
	result := make(chan error, 1)
	go func() { result <- s.Close() }()
	waitForFile(t, s.stopped, "stopping\n")
	require.NoError(t, syscall.Kill(s.PID(), syscall.SIGTERM))
	s.log.has(t, "received SIGTERM: closing the backend")
	require.NoError(t, syscall.Kill(s.PID(), syscall.SIGTERM))
	require.EqualError(t, <-result, "no quorum: gave up: context canceled")
	s.log.has(t, "received another SIGTERM")
	requireFile(t, s.stopped, "stopping\ncontext canceled\n")
	require.FileExists(t, s.closed)
}

// A backend whose Stop ignores its context is closed anyway.
func TestStopThatHangs(t *testing.T) {
	t.Parallel()
	s := openStopping(t, "deaf", "1ms")
	require.ErrorContains(t, s.Close(), "the backend did not stop within 5s")
	requireFile(t, s.stopped, "stopping\n")
	require.FileExists(t, s.closed)
}

// SIGTERM stops a plugin as its host would, but first gives the host time to finish its work and exit.
func TestStopWhenSignalled(t *testing.T) {
	s := openStopping(t, "pass", "1m")
	require.NoError(t, syscall.Kill(s.PID(), syscall.SIGTERM))
	s.log.has(t, "received SIGTERM: waiting for the host to exit first")
	_, err := s.Put(t.Context(), "k", nil, backend.PutOptions{})
	require.NoError(t, err)
	require.NoFileExists(t, s.stopped)
	require.NoError(t, syscall.Kill(s.PID(), syscall.SIGTERM))
	<-s.Done()
	requireFile(t, s.stopped, "stopping\nstopped\n")
	require.FileExists(t, s.closed)
	require.NoError(t, s.Close())
}

// A plugin that dies during its stop may have lost what it was handing over.
func TestPluginDiesDuringStop(t *testing.T) {
	stopped := filepath.Join(t.TempDir(), "stopped")
	c := openRestarting(t, plugin.Config{Path: testPlugin, Configuration: map[string]string{"stop": "wait", "stop_timeout": "1m", "stopped_file": stopped}})
	result := make(chan error, 1)
	go func() { result <- c.Close() }()
	waitForFile(t, stopped, "stopping\n")
	require.NoError(t, syscall.Kill(c.PID(), syscall.SIGKILL))
	require.ErrorContains(t, <-result, "died before it had finished its stop")
}

// A host that drains after SIGTERM keeps its plugin and its locks.
func TestPluginOutlastsADrainingHost(t *testing.T) {
	t.Parallel()
	s := openStopping(t, "pass", "1m")
	lock, err := s.Lock(t.Context(), backend.LockOptions{Key: "job"})
	require.NoError(t, err)
	require.NoError(t, syscall.Kill(s.PID(), syscall.SIGTERM))
	_, err = s.Get(within(t, 11*time.Second), "hang", backend.GetOptions{})
	require.ErrorIs(t, err, backend.ErrNoQuorum)
	require.NoError(t, lock.Unlock(t.Context()))
	require.NoFileExists(t, s.stopped)
	require.NoError(t, s.Close())
	requireFile(t, s.stopped, "stopping\nstopped\n")
}
