package server

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/apitest"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/wire"
	"github.com/chord-plugin/chord-plugin/internal/base/preflight"
)

// openRoutes are the routes that admit every caller, even one with an unknown token. A route that is in
// neither this list nor filteredRoutes must deny a caller without rights.
var openRoutes = []string{
	"GET /v1/health", "GET /v1/status/leader", "GET /v1/status/peers", "GET /v1/agent/version",
	"GET /v1/chord/limits", "GET /v1/catalog/datacenters", "POST /ui/login", "POST /ui/logout", "POST /ui/theme",
	"POST /v1/acl/login", "POST /v1/acl/logout", "POST /v1/acl/oidc/*",
}

// filteredRoutes admit every known token and show it only what it may read.
var filteredRoutes = []string{
	"GET /v1/kv/*?keys", "GET /v1/kv/*?recurse", "GET /v1/chord/list",
	"GET /v1/session/info/*", "GET /v1/session/node/*", "GET /v1/session/list",
	"GET /v1/agent/services", "GET /v1/agent/checks", "GET /v1/agent/members",
	"GET /v1/catalog/nodes", "GET /v1/catalog/services", "GET /v1/catalog/node/*", "GET /v1/catalog/service/*",
	"GET /v1/health/node/*", "GET /v1/health/service/*", "GET /v1/health/state/*",
}

// selfRoutes show a token to its own holder.
var selfRoutes = []string{"GET /v1/acl/token/self", "GET /v1/acl/token/self/*"}

// keyRoutes are the routes for which the right to write under one prefix is enough, if the
// request stays under it. The value is true if the path and ?key do not name the key.
var keyRoutes = map[string]bool{
	"GET /v1/kv/*": false, "PUT /v1/kv/*": false, "PUT /v1/kv/*?acquire": false, "PUT /v1/kv/*?release": false,
	"DELETE /v1/kv/*": false, "DELETE /v1/kv/*?recurse": false, "GET /v1/chord/watch": false, "POST /v1/chord/pop/*": false,
	"GET /v1/chord/fences": true, "DELETE /v1/chord/fences/*": false,
	"POST /v1/chord/fence": false, "GET /v1/ring/locate/*": false, "GET /v1/snapshot?prefix": false, "GET /ui/value": false,
	"POST /v1/chord/tx/get": false, "POST /v1/chord/tx/put": false, "POST /v1/chord/tx/delete": false,
	"PUT /v1/txn": true, "POST /v1/chord/txn": true, "POST /v1/chord/tx/begin": true, "POST /v1/chord/tx/list": true,
	"POST /v1/chord/tx/commit": true, "POST /v1/chord/tx/rollback": true, "GET /v1/chord/changes": true,
	"GET /ui/keys": true, "POST /ui/keys": true, "GET /ui/sessions": true,
}

// unreadBody is a request body that fails the test if it is read.
type unreadBody struct{ t *testing.T }

func (b unreadBody) Read([]byte) (int, error) {
	b.t.Error("the body was read before the request was admitted")
	return 0, io.EOF
}

// requestFor returns a request to a route that names the key wherever a route could look for it.
func requestFor(t *testing.T, e *endpoint, key, token string) *http.Request {
	target := e.path
	if e.named {
		target += key
	}
	target += fmt.Sprintf("?key=%s&fence_key=%[1]s", key)
	if e.param != "" {
		target += "&" + e.param + "=" + key
	}
	r := httptest.NewRequest(e.method, target, unreadBody{t})
	r.Header.Set(wire.HeaderToken, token)
	return r
}

// admits reports whether the gate admits a request. The handler has no free slot, so that an
// admitted request ends with 503 before it does anything.
func admits(t *testing.T, h *Handler, e *endpoint, r *http.Request) bool {
	t.Helper()
	w := httptest.NewRecorder()
	if e.lane == pageLane {
		var p preflight.Decision
		h.ServeHTTP(w, r.WithContext(preflight.NewContext(r.Context(), &p)))
		require.True(t, p.Admitted || backend.CodeOf(p.Err) == backend.Unauthorized, "%s: %v", e.pattern, p.Err)
		return p.Admitted
	}
	h.ServeHTTP(w, r)
	if w.Code == http.StatusForbidden {
		require.Regexp(t, "^(Permission denied|ACL not found)", w.Body.String(), e.pattern)
		return false
	}
	require.Contains(t, w.Body.String(), "too many requests", e.pattern)
	return true
}

func (n *node) accessorOf(secret string) string {
	n.t.Helper()
	var token wire.Token
	require.NoError(n.t, json.Unmarshal([]byte(n.Send("GET", "/v1/acl/token/self", "", wire.HeaderToken, secret).Body), &token))
	return token.AccessorID
}

func (n *node) deleteToken(root, secret string) {
	n.t.Helper()
	require.Equal(n.t, 200, n.Send("DELETE", "/v1/acl/token/"+n.accessorOf(secret), "", wire.HeaderToken, root).Status)
}

// TestGateDecidesEveryRoute walks the route table with each kind of caller. The gate must decide before it
// takes a slot or reads the body, and must log each denied change.
func TestGateDecidesEveryRoute(t *testing.T) {
	n, root, changes := serveWithACLs(t, nil)
	narrow := n.TokenFor(root, "narrow", `key_prefix "app/" { policy = "write" }`)
	denyAll := `operator = "deny"` + "\n" + `acl = "deny"` + "\n"
	for _, resource := range []string{"key", "session", "agent", "node", "service"} {
		denyAll += resource + `_prefix "" { policy = "deny" }` + "\n"
	}
	denied := n.TokenFor(root, "denied", denyAll)
	deleted := n.TokenFor(root, "deleted", strings.ReplaceAll(denyAll, "deny", "write"))
	n.deleteToken(root, deleted)
	h := n.handler
	h.data, h.operator, h.waiting, h.blind = nil, nil, nil, nil
	h.monitoring, h.snapshots, h.renewals, h.feed = nil, nil, nil, nil

	var patterns []string
	for _, r := range routeTable() {
		e := parseRoute(r)
		require.NotContains(t, patterns, e.pattern)
		patterns = append(patterns, e.pattern)
		open := slices.Contains(openRoutes, e.pattern)
		known := open || slices.Contains(filteredRoutes, e.pattern) || slices.Contains(selfRoutes, e.pattern)
		anyKey, forKeys := keyRoutes[e.pattern]
		if e.method != http.MethodGet && !open && !slices.Contains([]string{"POST /v1/chord/tx/get", "POST /v1/chord/tx/list", "POST /v1/chord/tx/rollback"}, e.pattern) {
			require.NotEqual(t, auditNever, e.audit.when, "%s changes something and must be audited", e.pattern)
		}
		for _, c := range []struct {
			who, token, key string
			admitted        bool
		}{
			{"no token", "", "app/k", known},
			{"an unknown token", "11111111-1111-1111-1111-111111111111", "app/k", open},
			{"a deleted token", deleted, "app/k", open},
			{"a denied token", denied, "app/k", known},
			{"a narrow token outside its prefix", narrow, "other/k", known || anyKey},
			{"a narrow token inside its prefix", narrow, "app/k", known || forKeys},
			{"the management token", root, "app/k", true},
		} {
			changes()
			require.Equal(t, c.admitted, admits(t, h, e, requestFor(t, e, c.key, c.token)), "%s with %s", e.pattern, c.who)
			if lines := changes(); !c.admitted && e.audit.when != auditNever {
				require.Len(t, lines, 1, "%s with %s", e.pattern, c.who)
				require.NotEmpty(t, lines[0].Error)
			}
		}
	}
	for _, listed := range slices.Concat(openRoutes, filteredRoutes, selfRoutes, slices.Collect(maps.Keys(keyRoutes))) {
		require.Contains(t, patterns, listed)
	}
}

func TestRouteMustDeclareEverything(t *testing.T) {
	whole := route{"GET /v1/new", public, unlogged, dataLane, plain((*Handler).leader)}
	require.NotPanics(t, func() { newRouter([]route{whole}, false) })
	for _, leaveOut := range []func(*route){
		func(r *route) { r.requires = nil },
		func(r *route) { r.audit = auditRule{} },
		func(r *route) { r.lane = 0 },
		func(r *route) { r.serve = nil },
	} {
		r := whole
		leaveOut(&r)
		require.Panics(t, func() { newRouter([]route{r}, false) })
	}
	var p preflight.Decision
	n := serve(t, nil)
	n.handler.ServeHTTP(httptest.NewRecorder(), httptest.NewRequestWithContext(preflight.NewContext(t.Context(), &p), "POST", "/ui/undeclared", nil))
	require.False(t, p.Admitted)
}

// TestEveryVerbIsChecked walks the verb table with a token that may write one prefix and read another.
func TestEveryVerbIsChecked(t *testing.T) {
	require.ElementsMatch(t, backend.Verbs(), slices.Collect(maps.Keys(verbTable)))
	n, root, _ := serveWithACLs(t, nil)
	token := n.TokenFor(root, "app", `key_prefix "rw/" { policy = "write" }`+"\n"+`key_prefix "ro/" { policy = "read" }`)
	reads := []backend.Verb{"get", "get-or-empty", "get-tree", "check-index", "check-not-exists", "check-session"}
	for _, verb := range backend.Verbs() {
		ops := []backend.TxnOp{{Verb: verb}}
		require.Equal(t, onlyReads(ops), wire.OnlyReads(ops), "the server and the client must agree on whether %s writes", verb)
		for key, allowed := range map[string]bool{"rw/k": true, "ro/k": slices.Contains(reads, verb), "other": verb == backend.VerbGetTree} {
			used := backend.TxnOp{Verb: verb, Session: "s", Index: 1}.WithoutUnused()
			op := fmt.Sprintf(`{"Verb":%q,"Key":%q,"Session":%q,"Index":%d}`, verb, key, used.Session, used.Index)
			for _, got := range []apitest.Response{
				n.Send("PUT", "/v1/txn", `[{"KV":`+op+`}]`, wire.HeaderToken, token),
				n.Send("POST", "/v1/chord/txn", `{"Ops":[`+op+`]}`, wire.HeaderToken, token),
			} {
				require.Equal(t, !allowed, strings.Contains(got.Body, "Permission denied"), "%s %s: %s", verb, key, got.Body)
			}
		}
	}
}

// openRequest sends a request's header and withholds its body.
func (n *node) openRequest(line, token string, length int) net.Conn {
	n.t.Helper()
	conn, err := net.Dial("tcp", n.Listener.Addr().String())
	require.NoError(n.t, err)
	n.t.Cleanup(func() { conn.Close() })
	require.NoError(n.t, conn.SetDeadline(time.Now().Add(20*time.Second)))
	_, err = fmt.Fprintf(conn, "%s HTTP/1.1\r\nHost: localhost\r\nX-Consul-Token: %s\r\nContent-Length: %d\r\n\r\n", line, token, length)
	require.NoError(n.t, err)
	return conn
}

func readAnswer(t *testing.T, conn net.Conn) (status int, body string) {
	t.Helper()
	resp, err := http.ReadResponse(bufio.NewReader(conn), nil)
	require.NoError(t, err)
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	require.NoError(t, err)
	return resp.StatusCode, string(text)
}

func TestRefusalDoesNotWaitForTheBody(t *testing.T) {
	n, _, _ := serveWithACLs(t, func(c *Config) { c.RequestTimeout = time.Hour })
	status, _ := readAnswer(t, n.openRequest("PUT /v1/kv/k", "", 10))
	require.Equal(t, 403, status)
	require.Zero(t, n.handler.Stats().InFlight)
	require.Equal(t, 403, n.Send("PUT", "/v1/kv/k", strings.Repeat("v", 4<<20)).Status, "a client that sends first sees the refusal too")
}

func TestTokenEndsWhileTheBodyIsWithheld(t *testing.T) {
	n, root, _ := serveWithACLs(t, nil)
	token := n.TokenFor(root, "admin", `acl = "write"`)
	const body = `{"Policies":[{"Name":"global-management"}]}`
	conn := n.openRequest("PUT /v1/acl/token", token, len(body))
	require.Eventually(t, func() bool { return n.handler.Stats().InFlight == 1 }, 20*time.Second, time.Millisecond)
	n.deleteToken(root, token)
	_, err := io.WriteString(conn, body)
	require.NoError(t, err)
	status, text := readAnswer(t, conn)
	require.Equal(t, 403, status, text)
}

func (n *node) setRules(root, policy, rules string) {
	n.t.Helper()
	var p wire.Policy
	require.NoError(n.t, json.Unmarshal([]byte(n.Send("GET", "/v1/acl/policy/name/"+policy, "", wire.HeaderToken, root).Body), &p))
	body, err := json.Marshal(map[string]string{"Name": policy, "Rules": rules})
	require.NoError(n.t, err)
	got := n.Send("PUT", "/v1/acl/policy/"+p.ID, string(body), wire.HeaderToken, root)
	require.Equal(n.t, 200, got.Status, got.Body)
}

func TestCommitIsCheckedAgain(t *testing.T) {
	n, root, _ := serveWithACLs(t, nil)
	for name, revoke := range map[string]func(token string){
		"deleted":  func(token string) { n.deleteToken(root, token) },
		"narrowed": func(string) { n.setRules(root, "narrowed", `key_prefix "other/" { policy = "write" }`) },
	} {
		token := n.TokenFor(root, name, `key_prefix "app/" { policy = "write" }`)
		var begun wire.TxBegun
		require.NoError(t, json.Unmarshal([]byte(n.Send("POST", "/v1/chord/tx/begin", "", wire.HeaderToken, token).Body), &begun))
		require.Equal(t, 200, n.Send("POST", "/v1/chord/tx/put?key=app/k&id="+begun.ID, "v", wire.HeaderToken, token).Status)
		revoke(token)
		require.Equal(t, 403, n.Send("POST", "/v1/chord/tx/commit?id="+begun.ID, "", wire.HeaderToken, token).Status, name)
		require.Equal(t, 404, n.Send("GET", "/v1/kv/app/k", "", wire.HeaderToken, root).Status, name)
	}
}

// A token that loses an unrelated right keeps the watch on its lock.
func TestBlockingQuerySurvivesAPolicyEdit(t *testing.T) {
	n, root, _ := serveWithACLs(t, nil)
	const keep = `key "lock" { policy = "read" }`
	token := n.TokenFor(root, "app", keep+"\n"+`key "other" { policy = "read" }`)
	index := n.Send("PUT", "/v1/kv/lock", "old", wire.HeaderToken, root).Header.Get(wire.HeaderIndex)
	answer := make(chan apitest.Response, 1)
	go func() { answer <- n.Send("GET", "/v1/kv/lock?raw&index="+index, "", wire.HeaderToken, token) }()
	require.Eventually(t, func() bool { return n.handler.Stats().Waiting == 1 }, 20*time.Second, time.Millisecond)
	n.setRules(root, "app", keep)
	require.Equal(t, 200, n.Send("PUT", "/v1/kv/lock", "new", wire.HeaderToken, root).Status)
	require.Equal(t, "new", (<-answer).Body)
}

// untouchable is a backend that fails the test when it is asked for keys or sessions.
type untouchable struct {
	*apitest.Recorder
	t *testing.T
}

func (u untouchable) List(context.Context, backend.ListQuery) (*backend.ListResult, error) {
	u.t.Error("the backend was asked for a listing")
	return &backend.ListResult{}, nil
}

func (u untouchable) Watch(context.Context, backend.WatchQuery) (uint64, error) {
	u.t.Error("the backend was asked to watch")
	return 0, nil
}

func (u untouchable) Txn(context.Context, []backend.TxnOp) (*backend.TxnResult, error) {
	u.t.Error("the backend was asked for a transaction")
	return &backend.TxnResult{}, nil
}

func TestBlindCallerCostsTheRingNothing(t *testing.T) {
	n, root, _ := serveWithACLs(t, func(c *Config) { c.Backend = untouchable{c.Backend.(*apitest.Recorder), t} })
	narrow := n.TokenFor(root, "app", `key_prefix "app/" { policy = "write" }`)
	require.Equal(t, `{"Results":[],"Errors":null}`, n.Send("PUT", "/v1/txn", `[{"KV":{"Verb":"get-tree","Key":"vault/"}}]`, wire.HeaderToken, narrow).Body)
	n.handler.data, n.handler.waiting, n.handler.listings = nil, nil, nil
	for _, token := range []string{"", narrow} {
		for path, status := range map[string]int{
			"/v1/kv/vault/?recurse": 404, "/v1/kv/vault/?keys&index=1&wait=1ms": 404, "/v1/chord/list?prefix=vault/": 200,
			"/v1/chord/watch?prefix=vault/": 200, "/v1/session/list?index=1&wait=1ms": 200, "/v1/catalog/nodes": 200,
		} {
			got := n.Send("GET", path, "", wire.HeaderToken, token)
			require.Equal(t, status, got.Status, "%s: %s", path, got.Body)
			require.Equal(t, token != "", got.Header.Get("X-Consul-Results-Filtered-By-ACLs") != "", path)
		}
	}
	require.Zero(t, n.handler.sessionList.last.version+n.handler.catalog.last.version, "nobody read the sessions or the catalog")
}

// unreadableRecords is a backend whose records cannot be read, as after a restart without a quorum.
type unreadableRecords struct {
	*apitest.Recorder
	onDisk bool
}

func (u *unreadableRecords) MayHaveRecords(context.Context) bool { return u.onDisk }

func (*unreadableRecords) Record(context.Context, string, bool) (*backend.Entry, error) {
	return nil, backend.Errorf(backend.NoQuorum, "", "no owner answers")
}

func TestUnknownTokensOpenNoStatus(t *testing.T) {
	n := serve(t, func(c *Config) {
		c.Backend, c.Guarded, c.RecoveryToken = &unreadableRecords{Recorder: apitest.NewRecorder(t, c.Backend)}, true, "the recovery token"
	})
	status := func(path, from, token string) int {
		r := httptest.NewRequest("GET", path, nil)
		r.RemoteAddr = from
		r.Header.Set(wire.HeaderToken, token)
		r.Header.Set(wire.HeaderTimeout, "50ms")
		w := httptest.NewRecorder()
		n.handler.ServeHTTP(w, r)
		return w.Code
	}
	paths := []string{"/v1/agent/self", "/v1/agent/host", "/v1/agent/members", "/v1/ring", "/v1/ring/status"}
	for _, path := range paths {
		require.Equal(t, 503, status(path, "127.0.0.1:1", ""), path)
		require.Equal(t, 200, status(path, "192.0.2.1:1", "the recovery token"), path)
	}
	n.admin.NodeStatus.RingID = "" // A node that never had a ring shows its state to its own machine.
	for _, path := range paths {
		require.Equal(t, 200, status(path, "127.0.0.1:1", ""), path)
		require.Equal(t, 403, status(path, "192.0.2.1:1", ""), path)
		require.Equal(t, 200, status(path, "192.0.2.1:1", "the recovery token"), path)
	}
	n.handler.unchecked.(*unreadableRecords).onDisk = true // A member that restarts does not.
	for _, path := range paths {
		require.Equal(t, 503, status(path, "127.0.0.1:1", ""), path)
	}
}
