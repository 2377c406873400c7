package command

import (
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/plugin"
)

// fullPipe returns both ends of a pipe that accepts no more data.
func fullPipe(t *testing.T) (r, w *os.File) {
	r, w, err := os.Pipe()
	require.NoError(t, err)
	t.Cleanup(func() { r.Close(); w.Close() })
	raw, err := w.SyscallConn()
	require.NoError(t, err)
	require.NoError(t, raw.Control(func(fd uintptr) {
		for err == nil {
			_, err = syscall.Write(int(fd), []byte{0})
		}
	}))
	require.ErrorIs(t, err, syscall.EAGAIN)
	return r, w
}

// The banner, the log and the audit log share a pipe whose reader has stalled or exited.
func TestAgentOutlastsTheReaderOfItsOutput(t *testing.T) {
	for _, reader := range []string{"stalled", "gone"} {
		t.Run(reader, func(t *testing.T) {
			t.Parallel()
			r, w := fullPipe(t)
			if reader == "gone" {
				require.NoError(t, r.Close())
			}
			addr := "127.0.0.1:" + freePort(t)
			agent := exec.CommandContext(bounded(t), binary(t), "agent", "-audit-log", "-",
				"-gossip-addr", "127.0.0.1:0", "-mesh-addr", "127.0.0.1:0", "-http-addr", addr)
			agent.Stdout, agent.Stderr = w, w
			require.NoError(t, agent.Start())
			require.Eventually(t, func() bool {
				return exec.Command(binary(t), "kv", "put", "k", "v", "-http-addr", addr).Run() == nil
			}, 20*time.Second, 50*time.Millisecond)
			if reader == "gone" { // a stall is reported only after seconds
				out, err := exec.CommandContext(bounded(t), binary(t), "status", "-json", "-http-addr", addr).Output()
				require.NoError(t, err)
				var status struct{ Problems, Warnings []string }
				require.NoError(t, json.Unmarshal(out, &status))
				require.Contains(t, strings.Join(status.Problems, "\n"), "the audit log is losing entries")
				require.Contains(t, strings.Join(status.Warnings, "\n"), "the log is losing lines")
			}
			require.NoError(t, agent.Process.Signal(syscall.SIGTERM))
			require.NoError(t, agent.Wait())
		})
	}
}

// heldWriter blocks while its lock is held.
type heldWriter struct{ sync.Mutex }

func (w *heldWriter) Write(p []byte) (int, error) {
	w.Lock()
	defer w.Unlock()
	return len(p), nil
}

func TestPluginOutlastsItsSideChannels(t *testing.T) {
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer taken.Close()
	unread := filepath.Join(t.TempDir(), "audit")
	require.NoError(t, syscall.Mkfifo(unread, 0o600))
	log, ctx := &heldWriter{}, bounded(t)
	c, err := plugin.Open(ctx, plugin.Config{
		Path: binary(t), Logger: hclog.New(&hclog.LoggerOptions{Output: log, Level: hclog.Debug}),
		Configuration: map[string]string{
			"memory": "true", "log_level": "debug", "http_addr": "127.0.0.1:0", "metrics_addr": taken.Addr().String(),
			"audit_log": unread, "snapshot_dir": "/dev/null/backups",
		},
	})
	require.NoError(t, err)
	defer func() { require.NoError(t, c.Close()) }()
	status, err := c.Status(ctx)
	require.NoError(t, err)

	log.Lock()
	defer log.Unlock()
	defer http.DefaultClient.CloseIdleConnections()
	for range 500 { // logs more than the pipe and the host's buffer hold
		url := "http://" + status.HTTPAddr + "/v1/kv/" + strings.Repeat("k", 500)
		req, err := http.NewRequestWithContext(ctx, "PUT", url, nil)
		require.NoError(t, err)
		resp, err := http.DefaultClient.Do(req)
		require.NoError(t, err)
		require.NoError(t, resp.Body.Close())
		require.Equal(t, http.StatusOK, resp.StatusCode)
	}
	require.EventuallyWithT(t, func(t *assert.CollectT) {
		status, err := c.Status(ctx)
		require.NoError(t, err)
		for _, want := range []string{"the metrics port is not open", "/dev/null"} {
			require.Contains(t, fmt.Sprint(status.Problems, status.Warnings), want)
		}
	}, 20*time.Second, 20*time.Millisecond)
}
