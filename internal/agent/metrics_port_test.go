package agent

import (
	"io"
	"net/http"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
)

// askMetricsPort sends a request to the node's metrics port, and returns the status and the body.
func askMetricsPort(t *testing.T, n *Node, method, path string) (int, string) {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), method, "http://"+n.metricsAddr+path, nil)
	require.NoError(t, err)
	req.Close = true
	resp, err := http.DefaultClient.Do(req)
	require.NoError(t, err)
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	require.NoError(t, err)
	return resp.StatusCode, string(body)
}

func TestMetricsPort(t *testing.T) {
	n := openEmbedded(t, map[string]string{"metrics_addr": "127.0.0.1:0"})
	_, err := n.ForHost().Put(t.Context(), "private-name", []byte("v"), backend.PutOptions{})
	require.NoError(t, err)

	status, body := askMetricsPort(t, n, "GET", "/metrics")
	require.Equal(t, http.StatusOK, status)
	require.Contains(t, body, "\nchord_serving 1\n")
	require.Contains(t, body, "\n"+`chord_http_seconds_count{code="2xx",kind="write"} 1`+"\n")
	require.NotContains(t, body, "private-name")
	status, body = askMetricsPort(t, n, "GET", "/health")
	require.Equal(t, http.StatusOK, status)
	require.JSONEq(t, `{"state":"serving","quorum":true,"may_fail":0}`, body)
	for _, path := range []string{"/v1/kv/private-name", "/v1/snapshot", "/v1/agent/self", "/ui/", "/debug/pprof/heap", "/metrics/../v1/kv/private-name"} {
		status, _ = askMetricsPort(t, n, "GET", path)
		require.Equal(t, http.StatusNotFound, status, path)
	}
	status, _ = askMetricsPort(t, n, "PUT", "/v1/kv/k")
	require.Equal(t, http.StatusMethodNotAllowed, status)

	_, err = OpenForHost(t.Context(), map[string]string{"metrics_addr": n.metricsAddr}, nil, Embedded, hclog.NewNullLogger(), "test")
	require.ErrorContains(t, err, "metrics_addr", "the port is taken")
}

func TestMetricsPortWithoutRing(t *testing.T) {
	n := openEmbedded(t, map[string]string{"metrics_addr": "127.0.0.1:0", "memory": "true", "expect": "3"})
	status, body := askMetricsPort(t, n, "GET", "/health")
	require.Equal(t, http.StatusServiceUnavailable, status)
	require.Contains(t, body, `"quorum":false`)
	_, body = askMetricsPort(t, n, "GET", "/metrics")
	require.Contains(t, body, "\nchord_serving 0\n")
}
