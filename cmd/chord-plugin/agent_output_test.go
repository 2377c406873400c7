package main

import (
	"encoding/json"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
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
