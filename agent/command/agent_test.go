package command

import (
	"bufio"
	"encoding/json"
	"io"
	"net/http"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
)

// runAgent starts an agent, waits until it prints its HTTP address, and returns it with its standard error.
func runAgent(t *testing.T, args ...string) (agent *exec.Cmd, url string, stderr *bufio.Scanner) {
	t.Helper()
	agent = exec.CommandContext(t.Context(), binary(t), append([]string{
		"agent", "-gossip-addr", "127.0.0.1:0", "-mesh-addr", "127.0.0.1:0", "-http-addr", "127.0.0.1:0",
	}, args...)...)
	out, err := agent.StdoutPipe()
	require.NoError(t, err)
	log, err := agent.StderrPipe()
	require.NoError(t, err)
	require.NoError(t, agent.Start())
	stderr = bufio.NewScanner(log)
	if slices.Contains(args, "-log-json") { // the banner is a JSON log line
		for url == "" && stderr.Scan() {
			var line struct {
				HTTP string `json:"http"`
			}
			require.NoError(t, json.Unmarshal(stderr.Bytes(), &line), stderr.Text())
			url = line.HTTP
		}
	}
	for lines := bufio.NewScanner(out); url == "" && lines.Scan(); {
		if text, ok := strings.CutPrefix(lines.Text(), "  http"); ok {
			url = strings.TrimSpace(text)
		}
	}
	require.NotEmpty(t, url)
	return agent, url, stderr
}

// The agent exposes the metrics of memberlist, the mesh and the store to Prometheus, and rejects requests
// with an unknown Host header.
func TestMetrics(t *testing.T) {
	agent, url, log := runAgent(t)
	for log.Scan() && !strings.Contains(log.Text(), "serving as a member") {
	}
	_, err := exec.CommandContext(bounded(t), binary(t), "kv", "put", "k", "v", "-http-addr", url).Output()
	require.NoError(t, err)
	resp, err := http.Get(url + "/v1/agent/metrics?format=prometheus")
	require.NoError(t, err)
	text, err := io.ReadAll(resp.Body)
	require.NoError(t, err)
	require.NoError(t, resp.Body.Close())
	for _, want := range []string{"\nchord_memberlist_", "\nchord_store_commit_", "\ngo_goroutines ", "\nprocess_resident_memory_bytes "} {
		require.Contains(t, string(text), want)
	}
	// DNS rebinding: a foreign name that resolves to loopback is rejected.
	strange, err := http.NewRequestWithContext(t.Context(), "GET", url+"/v1/kv/k", nil)
	require.NoError(t, err)
	strange.Host = "evil.example"
	resp, err = http.DefaultClient.Do(strange)
	require.NoError(t, err)
	require.NoError(t, resp.Body.Close())
	require.Equal(t, http.StatusForbidden, resp.StatusCode)
	http.DefaultClient.CloseIdleConnections()
	require.NoError(t, agent.Process.Signal(syscall.SIGTERM))
	for log.Scan() {
	}
	require.NoError(t, agent.Wait(), "SIGTERM is a clean exit")
}

// SIGUSR1 does not stop the agent, and the log can be JSON.
func TestDumpAndJSONLog(t *testing.T) {
	agent, url, log := runAgent(t, "-log-json", "-log-level=debug", "-http-max-value-size", "3")
	require.NoError(t, agent.Process.Signal(syscall.SIGUSR1))
	out, err := exec.CommandContext(bounded(t), binary(t), "kv", "put", "k", "long", "-http-addr", url).CombinedOutput()
	require.Error(t, err)
	require.Contains(t, string(out), "Value exceeds the limit of 3 bytes")
	require.NoError(t, agent.Process.Signal(syscall.SIGINT))
	for log.Scan() {
	}
	require.NoError(t, agent.Wait())
}

// gossipOf returns an agent's gossip address.
func gossipOf(t *testing.T, url string) string {
	t.Helper()
	out, err := exec.CommandContext(bounded(t), binary(t), "status", "-json", "-http-addr", url).Output()
	require.NoError(t, err)
	var status ringadmin.Status
	require.NoError(t, json.Unmarshal(out, &status))
	return status.GossipAddr
}

// waitForLog waits until an agent has logged text.
func waitForLog(t *testing.T, log *bufio.Scanner, text string) {
	t.Helper()
	for log.Scan() {
		if strings.Contains(log.Text(), text) {
			return
		}
	}
	require.Fail(t, "the agent exited without logging "+text)
}

// A second signal kills an agent whose leave is stuck because the other member is down.
func TestSecondSignal(t *testing.T) {
	first, url, firstLog := runAgent(t, "-name", "first")
	waitForLog(t, firstLog, "serving as a member")
	agent, _, log := runAgent(t, "-name", "second", "-memory", "-seeds", gossipOf(t, url), "-leave-on-stop")
	waitForLog(t, log, "joint=false members=2")
	require.NoError(t, first.Process.Kill())
	require.Error(t, first.Wait())

	require.NoError(t, agent.Process.Signal(syscall.SIGTERM))
	waitForLog(t, log, "leaving the ring before shutdown")
	require.NoError(t, agent.Process.Signal(syscall.SIGTERM))
	for log.Scan() {
	}
	var exit *exec.ExitError
	require.ErrorAs(t, agent.Wait(), &exit)
	require.Equal(t, syscall.SIGTERM, exit.Sys().(syscall.WaitStatus).Signal())
}
