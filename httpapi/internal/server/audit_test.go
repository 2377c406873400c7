package server

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/wire"
)

// summaries returns audit lines as "what key object name options", with "!" after those that have an error.
func summaries(lines []wire.Change) []string {
	all := []string{}
	for _, c := range lines {
		text := strings.Join(strings.Fields(c.What+" "+c.Key+" "+c.Object+" "+c.Name+" "+c.Options), " ")
		if c.Error != "" {
			text += " !"
		}
		all = append(all, text)
	}
	return all
}

func (n *node) sessionFor(token, body string) string {
	n.t.Helper()
	got := n.Send("PUT", "/v1/session/create", body, wire.HeaderToken, token)
	require.Equal(n.t, 200, got.Status, got.Body)
	var made wire.SessionCreated
	require.NoError(n.t, json.Unmarshal([]byte(got.Body), &made))
	return made.ID
}

func TestAuditLines(t *testing.T) {
	n, root, changes := serveWithACLs(t, nil)
	changes()
	id := n.sessionFor(root, `{"TTL":"1h"}`)
	require.Equal(t, []string{"PUT /v1/session/create " + id}, summaries(changes()))
	for _, c := range []struct {
		request, body string
		want          []string
	}{
		{"PUT /v1/kv/k", "v", []string{"put k"}},
		{"PUT /v1/kv/k?cas=0", "v", []string{"put k cas=0 !"}},
		{"GET /v1/kv/k", "", nil},
		{"PUT /v1/kv/k?acquire=" + id, "v", []string{"txn lock k"}},
		{"PUT /v1/session/renew/" + id, "", nil},
		{"PUT /v1/session/destroy/" + id, "", []string{"PUT /v1/session/destroy/" + id + " " + id}},
		{"POST /v1/chord/popitem", "", []string{"pop k"}},
		{"DELETE /v1/kv/t/?recurse", "", []string{"txn delete-tree t/"}},
		{"PUT /v1/txn", `[{"KV":{"Verb":"get-or-empty","Key":"k"}}]`, nil},
		{"PUT /v1/txn", `[{"KV":{"Verb":"set","Key":"a"}},{"KV":{"Verb":"delete","Key":"b"}}]`, []string{"txn set a", "txn delete b"}},
		{"PUT /v1/agent/service/register", `{"Name":"web","Check":{"TTL":"1h"}}`, []string{"PUT /v1/agent/service/register web"}},
		{"PUT /v1/agent/check/pass/service:web", "", []string{"PUT /v1/agent/check/pass/service:web service:web"}},
		{"PUT /v1/agent/check/pass/service:web", "", nil},
		{"PUT /v1/agent/service/deregister/web", "", []string{"PUT /v1/agent/service/deregister/web web"}},
		{"POST /v1/ring/verify", `{}`, nil},
		{"POST /v1/ring/verify", `{"repair":true}`, []string{"POST /v1/ring/verify repair"}},
		{"POST /v1/ring/remove", `{"names":["b"],"force":true}`, []string{"POST /v1/ring/remove b dry-run force"}},
		{"POST /v1/ring/remove", `{"names":["b"],"force":true,"confirm":true}`, []string{"POST /v1/ring/remove b force"}},
		{"POST /v1/ring/remove", `{"names":["b"]}`, []string{"POST /v1/ring/remove b"}},
	} {
		method, path := split(c.request)
		got := n.Send(method, path, c.body, wire.HeaderToken, root)
		require.Equal(t, 200, got.Status, "%s: %s", c.request, got.Body)
		require.Equal(t, append([]string{}, c.want...), summaries(changes()), c.request)
	}
}

func TestAuditTellsRequestsApart(t *testing.T) {
	const uuid, secret = "11111111-2222-3333-4444-555555555555", "66666666-2222-3333-4444-555555555555"
	n, root, changes := serveWithACLs(t, func(c *Config) { c.Admin = oneMemberAdmin{c.Admin, uuid} })
	original := n.accessorOf(n.TokenFor(root, "app", `key "k" { policy = "read" }`))
	var tx wire.TxBegun
	require.NoError(t, json.Unmarshal([]byte(n.Send("POST", "/v1/chord/tx/begin", "", wire.HeaderToken, root).Body), &tx))
	changes()
	for _, c := range []struct{ request, body, want string }{
		{"POST /v1/ring/remove", `{"names":["` + uuid + `"]}`, "remove " + uuid + "$"},
		{"POST /v1/ring/remove", `{"names":["` + secret + `"]}`, "remove <hidden>$"},
		{"PUT /v1/agent/force-leave/" + uuid, "", "force-leave/" + uuid},
		{"PUT /v1/acl/policy", `{"Name":"tenant-` + uuid + `"}`, " tenant-" + uuid + "$"},
		{"PUT /v1/acl/token", `{"Description":"` + secret + `","Policies":[{"Name":"tenant-` + uuid + `"}]}`, " <hidden> policy=tenant-" + uuid + "$"},
		{"DELETE /v1/kv/t/?recurse&fence_token=1&fence_key=" + uuid, "", "^txn delete-tree t/ fence_key=" + uuid},
		{"POST /v1/chord/fence?fence_key=k&fence_token=" + secret, "", "fence_token=<hidden> !$"},
		{"POST /v1/chord/txn", `{"Ops":[{"Verb":"set","Key":"a","ExpiresAfter":"1m"},{"Verb":"set","Key":"b"}]}`, "^txn set a expires_after=1m0s\ntxn set b$"},
		{"POST /v1/chord/tx/put?key=c&expires_after=1m&id=" + tx.ID, "v", "^$"},
		{"POST /v1/chord/tx/commit?id=" + tx.ID, "", "^tx put c expires_after=1m0s$"},
		{"PUT /v1/acl/token/" + original + "/clone", `{"Description":"copy"}`, "^PUT /v1/acl/token/" + original + `/clone \S+ copy policy=app$`},
		{"PUT /v1/acl/token/" + root + "/clone", "", `^PUT /v1/acl/token/\.\.\./clone !$`},
		{"DELETE /v1/acl/policy/app", "", " app$"},
		{"GET /v1/snapshot?prefix=app/", "", "^export app/"},
		{"PUT /v1/snapshot?abandon&replace", "", "^PUT /v1/snapshot abandon replace"},
		{"PUT /v1/txn", "[", "^PUT /v1/txn !$"},
		{"POST /v1/chord/txn", "{", "^POST /v1/chord/txn !$"},
	} {
		method, path := split(c.request)
		n.Send(method, path, c.body, wire.HeaderToken, root)
		lines := changes()
		require.Regexp(t, c.want, strings.Join(summaries(lines), "\n"))
		require.NotContains(t, fmt.Sprint(lines), secret)
	}
}

// oneMemberAdmin is an Admin whose ring has one member with the given name.
type oneMemberAdmin struct {
	ringadmin.Admin
	name string
}

func (a oneMemberAdmin) Ring(context.Context) (*ringadmin.Ring, error) {
	return &ringadmin.Ring{Members: []ringadmin.RingMember{{Name: a.name}}}, nil
}

func TestAuditNamesATokenThatDeletesItself(t *testing.T) {
	n, root, changes := serveWithACLs(t, nil)
	token := n.TokenFor(root, "admin", `acl = "write"`)
	accessor := n.accessorOf(token)
	changes()
	n.deleteToken(token, token)
	require.Equal(t, accessor, changes()[0].Token)
}

func TestAuditGrowsWithTheRequest(t *testing.T) {
	n, root, changes := serveWithACLs(t, nil)
	token := n.TokenFor(root, "app", `key "mine" { policy = "write" }`)
	long := strings.Repeat("x", 2048)
	changes()
	body := fmt.Sprintf(`[{"KV":{"Verb":"delete","Key":%q}}%s]`, long, strings.Repeat(`,{"KV":{"Verb":"delete","Key":"mine"}}`, 127))
	require.Equal(t, 409, n.Send("PUT", "/v1/txn", body, wire.HeaderToken, token).Status)
	lines := changes()
	require.Len(t, lines, 128)
	require.Contains(t, lines[0].Error, "Permission denied")
	require.Less(t, len(lines[0].Error), 600)
	require.Equal(t, "the transaction failed: unauthorized", lines[1].Error)

	require.Equal(t, 403, n.Send("PUT", "/v1/kv/"+strings.Repeat(long, 20), "").Status)
	line := changes()[0]
	require.Less(t, len(line.Key)+len(line.Error), 3000)
}

// TestMisplacedSecretIsNotLogged puts a secret where each route expects an ID.
func TestMisplacedSecretIsNotLogged(t *testing.T) {
	var log lineBuffer
	n, root, changes := serveWithACLs(t, func(c *Config) { c.Logger = hclog.New(&hclog.LoggerOptions{Output: &log, Level: hclog.Debug}) })
	requests := []string{"GET /v1/acl/info/", "PUT /v1/acl/destroy/"}
	for _, r := range routeTable() {
		if e := parseRoute(r); e.named && e.audit.key == nil && e.path != "/v1/kv/" {
			requests = append(requests, e.method+" "+e.path)
		}
	}
	for _, request := range requests {
		method, path := split(request)
		for _, token := range []string{"", root} {
			n.Send(method, path+root+"?token="+token, "{}")
		}
	}
	n.Send("PUT", "/v1/kv/k?cas=1&acquire=x&token="+root, "")
	n.Close()
	lines, err := json.Marshal(changes())
	require.NoError(t, err)
	require.Contains(t, string(lines), "DELETE /v1/acl/token/...")
	require.NotContains(t, string(lines), root)
	require.Contains(t, log.String(), "/v1/acl/info/...")
	require.NotContains(t, log.String(), root)
}
