package agent

import (
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/harness/process"
)

// askMetricsPort sends a request to the node's metrics port, and returns the status and the body.
func askMetricsPort(t *testing.T, n *Node, method, path string) (int, string) {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), method, "http://"+*n.metricsAddr.Load()+path, nil)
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
}

func TestMetricsPortOpensOnceItIsFree(t *testing.T) {
	addr, err := process.FreeAddr()
	require.NoError(t, err)
	other, err := net.Listen("tcp", addr)
	require.NoError(t, err)
	n := openEmbedded(t, map[string]string{"metrics_addr": addr})
	awaitNotice(t, n, "the metrics port is not open", true)
	require.NoError(t, other.Close())
	awaitNotice(t, n, "the metrics port is not open", false)
	status, _ := askMetricsPort(t, n, "GET", "/metrics")
	require.Equal(t, http.StatusOK, status)
}

func TestNodeStartsWithoutTheInterfaceOfItsMetricsPort(t *testing.T) {
	n := openEmbedded(t, map[string]string{"metrics_addr": "{{ GetInterfaceIP `absent0` }}:9500"})
	awaitNotice(t, n, "the metrics port is not open: the template gives no address", true)
}

func TestOnlyLivenessNeedsNoClientCertificate(t *testing.T) {
	i := newIssuer(t)
	i.issue(t, 7, year, nil)
	n := openEmbedded(t, map[string]string{
		"metrics_addr": "127.0.0.1:0",
		"http_tls_ca":  i.dir + "/ca.pem", "http_tls_cert": i.dir + "/cert.pem", "http_tls_key": i.dir + "/key.pem",
	})
	trusted := &tls.Config{RootCAs: n.certificates[0].current.Load().ca}
	client := http.Client{Transport: &http.Transport{TLSClientConfig: trusted, DisableKeepAlives: true}}
	for path, want := range map[string]int{"/metrics?alive": 200, "/metrics": 403, "/health": 403, "/health?alive": 403} {
		resp, err := client.Get("https://" + *n.metricsAddr.Load() + path)
		require.NoError(t, err)
		require.NoError(t, resp.Body.Close())
		require.Equal(t, want, resp.StatusCode, path)
	}
}

func TestLivenessWhileTheStoreOpens(t *testing.T) {
	port := new(Node).guardMetrics(http.NotFoundHandler(), false)
	for path, want := range map[string]int{"/metrics?alive": 200, "/metrics": 503, "/health": 503} {
		answer := httptest.NewRecorder()
		port.ServeHTTP(answer, httptest.NewRequest("GET", path, nil))
		require.Equal(t, want, answer.Code, path)
	}
}

func TestMetricsPortWithoutRing(t *testing.T) {
	n := openEmbedded(t, map[string]string{"metrics_addr": "127.0.0.1:0", "memory": "true", "expect": "3"})
	status, body := askMetricsPort(t, n, "GET", "/health")
	require.Equal(t, http.StatusServiceUnavailable, status)
	require.Contains(t, body, `"quorum":false`)
	status, body = askMetricsPort(t, n, "GET", "/metrics?alive")
	require.Equal(t, http.StatusOK, status)
	require.Empty(t, body)
	_, body = askMetricsPort(t, n, "GET", "/metrics")
	require.Contains(t, body, "\nchord_serving 0\n")
}
