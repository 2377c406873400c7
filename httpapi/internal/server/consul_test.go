package server

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/apitest"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/wire"
)

// TestRequestsOfConsulsClient replays the requests of Consul's Go client in order against one store, with
// its paths, empty parameter values and headers. The memory store numbers its changes from 2.
func TestRequestsOfConsulsClient(t *testing.T) {
	n := serve(t, nil)
	const all = `[{"LockIndex":0,"Key":"app/a","Flags":42,"Value":"aGVsbG8=","CreateIndex":2,"ModifyIndex":2},` +
		`{"LockIndex":0,"Key":"app/db/x","Flags":0,"Value":"MQ==","CreateIndex":3,"ModifyIndex":3},` +
		`{"LockIndex":0,"Key":"app/empty","Flags":18446744073709551615,"Value":null,"CreateIndex":4,"ModifyIndex":4}]`
	for _, step := range []struct {
		method, target, body string
		status               int
		want                 string
		index                string // X-Consul-Index; "" for none
	}{
		{"PUT", "/v1/kv/app/a?flags=42", "hello", 200, "true", ""},
		{"PUT", "/v1/kv/app/db/x?dc=dc1", "1", 200, "true", ""},
		{"PUT", "/v1/kv/app/empty?flags=18446744073709551615", "", 200, "true", ""},
		{"GET", "/v1/kv/app/a", "", 200, `[{"LockIndex":0,"Key":"app/a","Flags":42,"Value":"aGVsbG8=","CreateIndex":2,"ModifyIndex":2}]`, "2"},
		{"GET", "/v1/kv/app/a?dc=dc1&stale=", "", 200, `[{"LockIndex":0,"Key":"app/a","Flags":42,"Value":"aGVsbG8=","CreateIndex":2,"ModifyIndex":2}]`, "2"},
		{"GET", "/v1/kv/app/a?consistent=", "", 200, `[{"LockIndex":0,"Key":"app/a","Flags":42,"Value":"aGVsbG8=","CreateIndex":2,"ModifyIndex":2}]`, "2"},
		{"GET", "/v1/kv/app/a?index=7&wait=60000ms", "", 200, `[{"LockIndex":0,"Key":"app/a","Flags":42,"Value":"aGVsbG8=","CreateIndex":2,"ModifyIndex":2}]`, "2"},
		{"GET", "/v1/kv/app/empty", "", 200, `[{"LockIndex":0,"Key":"app/empty","Flags":18446744073709551615,"Value":null,"CreateIndex":4,"ModifyIndex":4}]`, "4"},
		{"GET", "/v1/kv/app/a?raw=", "", 200, "hello", "2"},
		{"GET", "/v1/kv/app/empty?raw", "", 200, "", "4"},
		{"GET", "/v1/kv/none", "", 404, "", "1"},
		{"GET", "/v1/kv/none?raw=", "", 404, "", "1"},
		{"HEAD", "/v1/kv/app/a", "", 200, "", "2"},
		{"HEAD", "/v1/kv/none", "", 404, "", "1"},
		{"GET", "/v1/kv/app/?recurse=", "", 200, all, "4"},
		{"GET", "/v1/kv/?recurse=", "", 200, all, "4"},
		{"GET", "/v1/kv?recurse=", "", 200, all, "4"},
		{"GET", "/v1/kv/none/?recurse=", "", 404, "", "1"},
		{"GET", "/v1/kv/app/?keys=", "", 200, `["app/a","app/db/x","app/empty"]`, "4"},
		{"GET", "/v1/kv/app/?keys=&separator=%2F", "", 200, `["app/a","app/db/","app/empty"]`, "4"},
		{"GET", "/v1/kv/app/?keys=&seperator=%2F", "", 200, `["app/a","app/db/","app/empty"]`, "4"},
		{"GET", "/v1/kv/app/?keys=&separator=&seperator=%2F", "", 200, `["app/a","app/db/x","app/empty"]`, "4"},
		{"GET", "/v1/kv/app/?keys=&recurse=", "", 200, `["app/a","app/db/x","app/empty"]`, "4"},
		{"GET", "/v1/kv/?keys=&separator=%2F", "", 200, `["app/"]`, "4"},
		{"GET", "/v1/kv/none/?keys=", "", 404, "", "1"},
		{"PUT", "/v1/kv/app/a?cas=9&flags=1", "lost", 200, "false", ""},
		{"PUT", "/v1/kv/app/a?cas=0", "lost", 200, "false", ""},
		{"PUT", "/v1/kv/app/a?cas=2", "won", 200, "true", ""},
		{"PUT", "/v1/kv/new?cas=0", "won", 200, "true", ""},
		{"GET", "/v1/kv/app/a", "", 200, `[{"LockIndex":0,"Key":"app/a","Flags":0,"Value":"d29u","CreateIndex":2,"ModifyIndex":5}]`, "5"},
		{"DELETE", "/v1/kv/app/a?cas=2", "", 200, "false", ""},
		{"DELETE", "/v1/kv/app/a?cas=5", "", 200, "true", ""},
		{"DELETE", "/v1/kv/app/a?cas=5", "", 200, "true", ""}, // a retry after a lost response
		{"DELETE", "/v1/kv/never?cas=0", "", 200, "true", ""},
		{"DELETE", "/v1/kv/never", "", 200, "true", ""},
		{"GET", "/v1/kv/app/?keys=", "", 200, `["app/db/x","app/empty"]`, "7"},
		{"DELETE", "/v1/kv/app/?recurse=", "", 200, "true", ""},
		{"GET", "/v1/kv/?keys=", "", 200, `["new"]`, "9"},
		{"DELETE", "/v1/kv/?recurse=", "", 200, "true", ""},
		{"GET", "/v1/kv/?keys=", "", 200, `[]`, "10"},
		{"GET", "/v1/kv/app/a", "", 404, "", "7"},
	} {
		name := step.method + " " + step.target
		headers := []string{"X-Consul-Token", "secret", "User-Agent", "Go-http-client/1.1"}
		if step.body != "" {
			headers = append(headers, "Content-Type", "application/json")
		}
		got := n.Send(step.method, step.target, step.body, headers...)
		require.Equal(t, step.status, got.Status, "%s: %s", name, got.Body)
		require.Equal(t, step.want, got.Body, name)
		require.Equal(t, step.index, got.Header.Get("X-Consul-Index"), name)
		if step.index != "" {
			require.Equal(t, "true", got.Header.Get("X-Consul-KnownLeader"), name)
			require.Equal(t, "0", got.Header.Get("X-Consul-LastContact"), name)
		}
		if strings.HasPrefix(got.Body, "[") || got.Body == "true" || got.Body == "false" {
			require.Equal(t, "application/json", got.Header.Get("Content-Type"), name)
		}
	}
}

// A conditional delete of a missing key is true in Consul's API but a conflict in the backend's contract.
// The headers report the conflict.
func TestConditionalDeleteOfAMissingKey(t *testing.T) {
	n := serve(t, nil)
	got := n.Send("DELETE", "/v1/kv/never?cas=7", "")
	require.Equal(t, "true", got.Body)
	require.Equal(t, "conflict", got.Header.Get(wire.HeaderErrorCode))
	require.ErrorIs(t, n.client().Delete(t.Context(), "never", backend.DeleteOptions{If: backend.IfIndex(7)}), backend.ErrConflict)

	s := &apitest.Scripted{
		OnDelete: func(_ context.Context, key string) error { return backend.Errorf(backend.Conflict, key, "no") },
		OnGet: func(_ context.Context, key string) (*backend.Entry, error) {
			return nil, backend.Errorf(backend.NoQuorum, key, "too few")
		},
	}
	n = serve(t, func(cfg *Config) { cfg.Backend = s })
	require.Equal(t, 503, n.Send("DELETE", "/v1/kv/k?cas=7", "").Status)
}

func TestPretty(t *testing.T) {
	n := serve(t, nil)
	require.Equal(t, 200, n.Send("PUT", "/v1/kv/k", "v").Status)
	require.Equal(t, `[
    {
        "LockIndex": 0,
        "Key": "k",
        "Flags": 0,
        "Value": "dg==",
        "CreateIndex": 2,
        "ModifyIndex": 2
    }
]
`, n.Send("GET", "/v1/kv/k?pretty=", "").Body)
}

func TestRawTellsBrowsersNotToRunIt(t *testing.T) {
	n := serve(t, nil)
	page := "<script>alert(1)</script>\x00\xff"
	require.Equal(t, 200, n.Send("PUT", "/v1/kv/k", page).Status)
	got := n.Send("GET", "/v1/kv/k?raw", "")
	require.Equal(t, page, got.Body)
	require.Equal(t, "text/plain", got.Header.Get("Content-Type"))
	require.Equal(t, "nosniff", got.Header.Get("X-Content-Type-Options"))
	require.Equal(t, "sandbox", got.Header.Get("Content-Security-Policy"))
}

func TestIndexIsNeverZeroAndNeverFalls(t *testing.T) {
	n := serve(t, nil)
	require.Equal(t, "1", n.Send("GET", "/v1/kv/none", "").Header.Get("X-Consul-Index"), "before any change")
	for _, value := range []string{"a", "b", "c"} {
		require.Equal(t, 200, n.Send("PUT", "/v1/kv/k", value).Status)
	}
	require.Equal(t, "4", n.Send("GET", "/v1/kv/k", "").Header.Get("X-Consul-Index"), "a key's index is its CAS index")
	n.Send("DELETE", "/v1/kv/k", "")
	require.Equal(t, "5", n.Send("GET", "/v1/kv/k", "").Header.Get("X-Consul-Index"))
	require.Equal(t, "5", n.Send("GET", "/v1/kv/k?recurse", "").Header.Get("X-Consul-Index"))
}

func TestKnownLeaderOfAStaleRead(t *testing.T) {
	n := serve(t, nil)
	n.admin.NodeStatus.Quorum = false
	require.Equal(t, "false", n.Send("GET", "/v1/kv/k?stale", "").Header.Get("X-Consul-KnownLeader"))
	require.Equal(t, "true", n.Send("GET", "/v1/kv/k", "").Header.Get("X-Consul-KnownLeader"), "a linearizable read proves a quorum")
}

// quorumOnlyAdmin has a quorum, and fails to report its status.
type quorumOnlyAdmin struct{ *apitest.Admin }

func (quorumOnlyAdmin) HasQuorum() bool { return true }

// TestStaleReadDoesNotCollectTheStatus guards the speed of stale reads: a member's status walks its data directory.
func TestStaleReadDoesNotCollectTheStatus(t *testing.T) {
	n := serve(t, func(c *Config) { c.Admin = quorumOnlyAdmin{&apitest.Admin{Err: errors.New("no status")}} })
	require.Equal(t, "true", n.Send("GET", "/v1/kv/k?stale", "").Header.Get("X-Consul-KnownLeader"))
}
