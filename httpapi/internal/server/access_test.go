package server

import (
	"context"
	"encoding/json"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/apitest"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/wire"
)

// A caller without a token gets nothing from any endpoint, except for the node's health and what it needs
// to obtain a token.
func TestEveryEndpointRequiresAToken(t *testing.T) {
	n, root, _ := serveWithACLs(t, nil)
	require.Equal(t, 200, n.Send("PUT", "/v1/kv/k", "v", wire.HeaderToken, root).Status)
	session := n.Send("PUT", "/v1/session/create", `{"NodeChecks": []}`, wire.HeaderToken, root)
	require.Equal(t, 200, session.Status)
	var made wire.SessionCreated
	require.NoError(t, json.Unmarshal([]byte(session.Body), &made))
	require.Equal(t, 200, n.Send("PUT", "/v1/agent/service/register", `{"Name": "web", "Check": {"TTL": "1h"}}`, wire.HeaderToken, root).Status)

	for _, open := range []string{"GET /v1/health", "GET /v1/status/leader", "GET /v1/status/peers", "GET /v1/chord/limits", "GET /v1/agent/version", "GET /v1/catalog/datacenters", "GET /v1/acl/token/self"} {
		method, path := split(open)
		require.Equal(t, 200, n.Send(method, path, "").Status, open)
	}
	for _, empty := range []string{ // Hidden objects appear not to exist.
		"GET /v1/kv/?keys", "GET /v1/chord/list", "GET /v1/session/list", "GET /v1/session/node/a", "GET /v1/session/info/" + made.ID, "GET /v1/agent/members",
		"GET /v1/agent/services", "GET /v1/agent/checks", "GET /v1/catalog/nodes", "GET /v1/catalog/services", "GET /v1/catalog/service/web",
		"GET /v1/health/service/web", "GET /v1/health/node/a", "GET /v1/health/state/any",
	} {
		method, path := split(empty)
		got := n.Send(method, path, "")
		require.Equal(t, 200, got.Status, empty)
		require.Contains(t, []string{"[]", "{}", `{"Items":[],"More":false,"Index":0}`, "null"}, got.Body, empty)
		require.Empty(t, got.Header.Get("X-Consul-Results-Filtered-By-ACLs"), "%s: only a caller with a token learns about filtering", empty)
	}
	require.Equal(t, 404, n.Send("GET", "/v1/kv/?recurse", "").Status)
	require.Equal(t, "null", n.Send("GET", "/v1/catalog/node/a", "").Body)
	for _, refused := range []string{
		"GET /v1/kv/k", "GET /v1/kv/none", "PUT /v1/kv/k", "DELETE /v1/kv/k", "DELETE /v1/kv/?recurse", "PUT /v1/kv/k?acquire=" + made.ID,
		"GET /v1/kv/k?index=1&wait=1m", "GET /v1/kv/k?stale",
		"PUT /v1/session/create", "PUT /v1/session/renew/" + made.ID, "PUT /v1/session/destroy/" + made.ID,
		"GET /v1/agent/self", "GET /v1/agent/metrics", "GET /v1/agent/host", "PUT /v1/agent/leave", "PUT /v1/agent/force-leave/b",
		"GET /v1/ring", "GET /v1/ring/status", "GET /v1/ring/locate/k", "GET /v1/agent/recent", "GET /v1/chord/locks/" + made.ID, "POST /v1/ring/remove", "POST /v1/ring/verify",
		"GET /v1/chord/watch?key=k", "POST /v1/chord/pop/k", "POST /v1/chord/popitem", "POST /v1/chord/fence?fence_key=k&fence_token=1",
		"GET /v1/acl/tokens", "GET /v1/acl/token/x", "PUT /v1/acl/token", "PUT /v1/acl/token/x", "DELETE /v1/acl/token/x",
		"GET /v1/acl/policies", "GET /v1/acl/policy/x", "GET /v1/acl/policy/name/x", "PUT /v1/acl/policy", "PUT /v1/acl/policy/x", "DELETE /v1/acl/policy/x",
		"PUT /v1/acl/bootstrap",
	} {
		method, path := split(refused)
		got := n.Send(method, path, "")
		require.Equal(t, 403, got.Status, "%s: %s", refused, got.Body)
		require.Regexp(t, "^Permission denied: ", got.Body, refused)
		require.Equal(t, "deny", got.Header.Get("X-Consul-Default-ACL-Policy"))
		require.Equal(t, 403, n.Send(method, path, "", wire.HeaderToken, "wrong").Status)
	}
	for path, body := range map[string]string{"/v1/agent/service/register": `{"Name": "db"}`, "/v1/agent/check/register": `{"Name": "c", "TTL": "10s"}`, "/v1/agent/service/deregister/web": ""} {
		require.Equal(t, 403, n.Send("PUT", path, body).Status, path)
	}
	require.Equal(t, "v", n.Send("GET", "/v1/kv/k?raw", "", wire.HeaderToken, root).Body, "nothing has changed")
}

func TestTokenForOnePrefix(t *testing.T) {
	n, root, changes := serveWithACLs(t, nil)
	for _, key := range []string{"app/a", "app/b", "app/secret/x", "other"} {
		require.Equal(t, 200, n.Send("PUT", "/v1/kv/"+key, "v", wire.HeaderToken, root).Status)
	}
	app := n.TokenFor(root, "app", `key_prefix "app/" { policy = "write" }`+"\n"+`key_prefix "app/secret/" { policy = "deny" }`+"\n"+`session_prefix "" { policy = "write" }`)
	changes()
	for _, way := range []apitest.Response{
		n.Send("GET", "/v1/kv/app/a?raw", "", wire.HeaderToken, app),
		n.Send("GET", "/v1/kv/app/a?raw", "", "Authorization", "Bearer "+app),
		n.Send("GET", "/v1/kv/app/a?raw&token="+app, ""),
	} {
		require.Equal(t, "v", way.Body)
	}
	require.Equal(t, `["app/a","app/b"]`, n.Send("GET", "/v1/kv/?keys", "", wire.HeaderToken, app).Body)
	require.Equal(t, `["app/"]`, n.Send("GET", "/v1/kv/?keys&separator=/", "", wire.HeaderToken, app).Body)
	page := n.Send("GET", "/v1/chord/list?limit=1&after=app/b", "", wire.HeaderToken, app)
	require.Contains(t, page.Body, `"Items":[]`)
	require.Contains(t, page.Body, `"More":false`, "a page skips hidden keys")
	require.Equal(t, 403, n.Send("DELETE", "/v1/kv/app/?recurse", "", wire.HeaderToken, app).Status, "part of the tree is denied")
	require.Equal(t, 200, n.Send("PUT", "/v1/kv/app/a", "v2", wire.HeaderToken, app).Status)
	require.Equal(t, 403, n.Send("PUT", "/v1/kv/other", "v2", wire.HeaderToken, app).Status)

	// A denied transaction returns 409 with the position of the operation.
	got := n.Send("PUT", "/v1/txn", `[{"KV":{"Verb":"set","Key":"app/c","Value":"dg=="}},{"KV":{"Verb":"get","Key":"other"}}]`, wire.HeaderToken, app)
	require.Equal(t, 409, got.Status)
	require.Contains(t, got.Body, `"OpIndex":1,"What":"Permission denied: `)
	require.Equal(t, 404, n.Send("GET", "/v1/kv/app/c", "", wire.HeaderToken, app).Status)
	got = n.Send("PUT", "/v1/txn", `[{"KV":{"Verb":"get-tree","Key":""}}]`, wire.HeaderToken, app)
	require.Equal(t, 200, got.Status)
	require.NotContains(t, got.Body, "secret")
	require.Contains(t, got.Body, "app/b")
	require.NotEmpty(t, got.Header.Get("X-Consul-Results-Filtered-By-ACLs"))

	c, err := NewTestClient(n.Listener.Addr().String(), app)
	require.NoError(t, err)
	defer func() { require.NoError(t, c.Close()) }()
	tx, err := c.Begin(t.Context(), backend.TxOptions{})
	require.NoError(t, err)
	_, err = tx.Get(t.Context(), "other")
	require.ErrorIs(t, err, backend.ErrUnauthorized)
	require.ErrorIs(t, tx.Put(t.Context(), "other", nil, backend.PutOptions{}), backend.ErrUnauthorized)
	require.NoError(t, tx.Put(t.Context(), "app/d", nil, backend.PutOptions{}))
	require.NoError(t, tx.Commit(t.Context()))
	lock, err := c.Lock(t.Context(), backend.LockOptions{Key: "app/lock"})
	require.NoError(t, err)
	require.NoError(t, lock.Unlock(t.Context()))
	_, err = c.Get(t.Context(), "app/secret/x", backend.GetOptions{})
	require.ErrorContains(t, err, `lacks permission 'key:read' on "app/secret/x"`)
	require.NotContains(t, err.Error(), app)

	// The audit log records changes and denials with their token. It has no values and no reads.
	noted := changes()
	var lines []string
	for _, one := range noted {
		require.Equal(t, "app", one.TokenName)
		require.NotEqual(t, app, one.Token)
		line := one.What + " " + one.Key
		if one.Error != "" {
			line += " refused"
		}
		lines = append(lines, line)
	}
	require.Equal(t, []string{"txn delete-tree app/ refused", "put app/a", "put other refused", "txn set app/c refused", "tx put other refused", "tx put app/d"}, lines[:6])
}

// A blocking query ends when its token is deleted.
func TestRevokedWhileWaiting(t *testing.T) {
	n, root, _ := serveWithACLs(t, nil)
	secret := n.TokenFor(root, "reader", `key_prefix "" { policy = "read" }`)
	require.Equal(t, 200, n.Send("PUT", "/v1/kv/k", "v", wire.HeaderToken, root).Status)
	answers := make(chan apitest.Response, 2)
	for _, path := range []string{"/v1/kv/k?", "/v1/kv/?recurse&"} {
		index := n.Send("GET", path, "", wire.HeaderToken, secret).Header.Get("X-Consul-Index")
		go func() { answers <- n.Send("GET", path+"wait=5m&index="+index, "", wire.HeaderToken, secret) }()
	}
	require.Eventually(t, func() bool { return n.handler.Stats().Waiting == 2 }, 20*time.Second, time.Millisecond)
	self := n.Send("GET", "/v1/acl/token/self", "", wire.HeaderToken, secret)
	var token wire.Token
	require.NoError(t, json.Unmarshal([]byte(self.Body), &token))
	require.Equal(t, 200, n.Send("DELETE", "/v1/acl/token/"+token.AccessorID, "", wire.HeaderToken, root).Status)
	for range 2 {
		got := <-answers
		require.Equal(t, 403, got.Status, got.Body)
		require.Contains(t, got.Body, "ACL not found")
	}
}

// With Guarded, an agent serves only its own machine until the ring has tokens.
func TestInitialTokenBeforeRing(t *testing.T) {
	const secret = "3f0b6c1e-8a47-4d59-9c2e-5b7d1a6e4f80"
	n := serve(t, func(c *Config) {
		c.Backend, c.Guarded, c.InitialToken = apitest.NewRecorder(t, c.Backend), true, secret
	})
	n.admin.NodeStatus.RingID = ""
	for token, want := range map[string]int{secret: 200, "": 403, "another": 403} {
		r := httptest.NewRequestWithContext(t.Context(), "GET", "/v1/agent/self", nil)
		r.Header.Set(wire.HeaderToken, token)
		w := httptest.NewRecorder()
		n.handler.ServeHTTP(w, r)
		require.Equal(t, want, w.Code, w.Body.String())
		require.NotContains(t, w.Body.String(), "token bootstrap")
	}
}

func TestGuardedWithoutTokens(t *testing.T) {
	n := serve(t, func(c *Config) {
		c.Backend, c.Guarded, c.RecoveryToken = apitest.NewRecorder(t, c.Backend), true, "the recovery token"
	})
	far := func(method, path, token string) (int, string) {
		r, err := http.NewRequestWithContext(t.Context(), method, path, nil)
		require.NoError(t, err)
		r.RemoteAddr = "192.0.2.1:1"
		r.Header.Set(wire.HeaderToken, token)
		w := httptest.NewRecorder()
		n.handler.ServeHTTP(w, r)
		return w.Code, w.Body.String()
	}
	for _, path := range []string{"/v1/kv/k", "/v1/agent/self", "/v1/ring"} {
		status, body := far("GET", path, "")
		require.Equal(t, 403, status)
		require.Contains(t, body, "run chord-plugin token bootstrap there")
	}
	status, _ := far("PUT", "/v1/acl/bootstrap", "")
	require.Equal(t, 403, status)
	status, _ = far("GET", "/v1/health", "")
	require.Equal(t, 200, status)
	status, _ = far("GET", "/v1/kv/k", "the recovery token")
	require.Equal(t, 404, status)
	require.Equal(t, 404, n.Send("GET", "/v1/kv/k", "").Status, "the machine itself")
	itself := httptest.NewRequest("GET", "/v1/kv/k", nil) // sent to the node's external address
	itself.RemoteAddr = "192.0.2.1:1"
	itself = itself.WithContext(context.WithValue(itself.Context(), http.LocalAddrContextKey, &net.TCPAddr{IP: net.IPv4(192, 0, 2, 1), Port: 8500}))
	w := httptest.NewRecorder()
	n.handler.ServeHTTP(w, itself)
	require.Equal(t, 404, w.Code)

	require.Equal(t, 200, n.Send("PUT", "/v1/acl/bootstrap", "").Status)
}

// Without ACLs, the ACL routes respond as Consul's do.
func TestWithoutTokens(t *testing.T) {
	n := serve(t, func(c *Config) { c.Backend = apitest.NewRecorder(t, c.Backend) })
	for _, path := range []string{"/v1/acl/tokens", "/v1/acl/token/self", "/v1/acl/policies"} {
		got := n.Send("GET", path, "")
		require.Equal(t, 401, got.Status, path)
		require.Equal(t, "ACL support disabled\n", got.Body)
	}
}
