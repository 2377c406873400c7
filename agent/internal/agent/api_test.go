package agent

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/agent/internal/kube"
)

func TestStoppingPodDismissesItsCallers(t *testing.T) {
	n := openEmbedded(t, map[string]string{"http_addr": "127.0.0.1:0"})
	conn, err := net.Dial("tcp", n.HTTPAddr())
	require.NoError(t, err)
	defer conn.Close()
	in := bufio.NewReader(conn)
	var tx struct{ ID string }
	closes := func(method, path string, result any) bool {
		t.Helper()
		_, err := fmt.Fprintf(conn, "%s %s HTTP/1.1\r\nHost: localhost\r\nContent-Length: 0\r\n\r\n", method, path)
		require.NoError(t, err)
		response, err := http.ReadResponse(in, nil)
		require.NoError(t, err)
		body, err := io.ReadAll(response.Body)
		require.NoError(t, err)
		require.Less(t, response.StatusCode, 300, "%s", body)
		if result != nil {
			require.NoError(t, json.Unmarshal(body, result))
		}
		return response.Close
	}
	require.False(t, closes("PUT", "/v1/kv/k", nil))

	// The node is an ordinary one that stops like a pod, and does not wait because its time is up.
	expired, cancel := context.WithCancel(t.Context())
	cancel()
	unknown := func(context.Context) (int, error) { return 0, errors.New("no API server") }
	pod := &Node{Instance: n.Instance, api: n.api, pod: &kube.Pod{Replicas: unknown, Log: hclog.NewNullLogger()}}
	require.NoError(t, pod.Stop(expired))

	require.False(t, closes("POST", "/v1/chord/tx/begin", &tx))
	require.False(t, closes("POST", "/v1/chord/tx/put?key=k&id="+tx.ID, nil))
	require.True(t, closes("POST", "/v1/chord/tx/commit?id="+tx.ID, nil))

	conn, err = net.Dial("tcp", n.HTTPAddr())
	require.NoError(t, err)
	defer conn.Close()
	in.Reset(conn)
	require.True(t, closes("PUT", "/v1/kv/k", nil))
}
