package server

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/apitest"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/wire"
)

func TestDamagedKeysAreNamedOnlyToReadersOfAllKeys(t *testing.T) {
	const names = `"secret/a", "secret/b"`
	n, root, changes := serveWithACLs(t, func(c *Config) {
		admin := c.Admin.(*apitest.Admin)
		admin.NodeStatus.DroppedCount, admin.NodeStatus.DroppedKeys = 2, names
		admin.OnRemove = func(context.Context, ringadmin.RemoveRequest) (*ringadmin.RemoveReport, error) {
			return &ringadmin.RemoveReport{Unreadable: []ringadmin.UnreadableKeys{{Member: "a", Count: 2, Keys: names}}}, nil
		}
	})
	const (
		operator = `agent_prefix "" { policy = "read" }` + "\n" + `operator = "write"`
		keys     = `key_prefix "" { policy = "read" }`
		sessions = `session_prefix "" { policy = "read" }`
		tokens   = `acl = "read"`
	)
	for i, tc := range []struct {
		rules []string
		sees  bool
	}{
		{[]string{operator}, false},
		{[]string{operator, sessions, tokens}, false},
		{[]string{operator, keys, tokens}, false},
		{[]string{operator, keys, sessions}, false},
		{[]string{operator, keys, sessions, tokens, `key "other" { policy = "deny" }`}, false},
		{[]string{operator, keys, sessions, tokens}, true},
	} {
		token := n.TokenFor(root, fmt.Sprint("policy", i), strings.Join(tc.rules, "\n"))
		for _, got := range []apitest.Response{
			n.Send("GET", "/v1/agent/self", "", wire.HeaderToken, token),
			n.Send("GET", "/v1/ring/status", "", wire.HeaderToken, token),
			n.Send("POST", "/v1/ring/remove", `{"names":["c"],"force":true}`, wire.HeaderToken, token),
		} {
			require.Equal(t, http.StatusOK, got.Status, got.Body)
			require.Contains(t, got.Body, `count":2`)
			require.Equal(t, tc.sees, strings.Contains(got.Body, "secret/"), "%v: %s", tc.rules, got.Body)
			require.Equal(t, !tc.sees, strings.Contains(got.Body, "2 keys (names are shown only to a token with read on every key"))
		}
		require.NotContains(t, n.Send("GET", "/v1/health", "", wire.HeaderToken, token).Body, "secret/")
	}
	require.NotContains(t, fmt.Sprint(changes()), "secret/", "the audit log")
}

// unreleasable is a backend in which every session holds a key that has no quorum.
type unreleasable struct{ *apitest.Recorder }

func (unreleasable) DestroySession(context.Context, string) error {
	return backend.Errorf(backend.NoQuorum, "secret/lock", "too few owners answered")
}

func TestFailedDestroyNamesOnlyReadableLocks(t *testing.T) {
	n, root, _ := serveWithACLs(t, func(c *Config) { c.Backend = unreleasable{c.Backend.(*apitest.Recorder)} })
	const target = "/v1/session/destroy/00000000-0000-0000-0000-000000000001"
	got := n.Send("PUT", target, "", wire.HeaderToken, n.TokenFor(root, "sessions", `session_prefix "" { policy = "write" }`))
	require.Equal(t, http.StatusServiceUnavailable, got.Status, got.Body)
	require.NotContains(t, fmt.Sprint(got), "secret")
	require.Contains(t, n.Send("PUT", target, "", wire.HeaderToken, root).Body, "secret/lock")
}
