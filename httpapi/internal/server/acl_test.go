package server

import (
	"encoding/json"
	"reflect"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/httpapi/internal/apitest"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/wire"
)

// manager sends token and policy requests with the management token.
type manager struct {
	*node
	root string
}

func managing(t *testing.T) manager {
	n, root, _ := serveWithACLs(t, func(*Config) {})
	return manager{n, root}
}

// ok sends a request that must succeed, and returns the decoded response.
func (m manager) ok(method, path, body string) (answer map[string]any) {
	m.t.Helper()
	got := m.Send(method, "/v1/acl/"+path, body, wire.HeaderToken, m.root)
	require.Equal(m.t, 200, got.Status, got.Body)
	require.NoError(m.t, json.Unmarshal([]byte(got.Body), &answer))
	return answer
}

func (m manager) refused(status int, text, method, path, body string) {
	m.t.Helper()
	got := m.Send(method, "/v1/acl/"+path, body, wire.HeaderToken, m.root)
	require.Equal(m.t, status, got.Status, "%s %s %s: %s", method, path, body, got.Body)
	require.Contains(m.t, got.Body, text)
	require.NotContains(m.t, got.Body, m.root[:8])
}

const (
	chosenAccessor = "7d0c2a55-1e7b-4b0e-8d36-52f0a1c9e4b7"
	chosenSecret   = "C41F9B02-6A3D-4E58-B7C1-0D9E2F8A6B34"
)

func TestACLObjectsReadBackAsWritten(t *testing.T) {
	m := managing(t)
	for _, one := range []struct{ kind, id, body string }{
		{"policy", "ID", `{"Name": "app", "Description": "d", "Datacenters": ["west", "dc1"], "Rules": "key_prefix \"a\" { policy = \"read\", } # why\r\n"}`},
		{"role", "ID", `{"Name": "web", "Description": "d", "Policies": [{"ID": "00000000-0000-0000-0000-000000000002", "Name": "global-read-only"}],
			"ServiceIdentities": [{"ServiceName": "web", "Datacenters": ["west"]}], "NodeIdentities": [{"NodeName": "a", "Datacenter": "dc1"}]}`},
		{"token", "AccessorID", `{"AccessorID": "` + chosenAccessor + `", "Description": "d", "Local": true, "ExpirationTime": "2200-01-02T03:04:05+02:00",
			"Policies": [{"ID": "00000000-0000-0000-0000-000000000002", "Name": "global-read-only"}]}`},
	} {
		var written map[string]any
		require.NoError(t, json.Unmarshal([]byte(one.body), &written))
		path := one.kind + "/" + m.ok("PUT", one.kind, one.body)[one.id].(string)
		for range 2 { // The second round follows an update with the object as it was read.
			read := m.ok("GET", path, "")
			require.Subset(t, read, written)
			back, err := json.Marshal(read)
			require.NoError(t, err)
			m.ok("PUT", path, string(back))
		}
	}
	updated := m.ok("PUT", "token/"+chosenAccessor[:8], `{"Policies": [{"Name": "app"}], "Roles": [ ], "Namespace": ""}`)
	require.Subset(t, updated, map[string]any{"Local": true, "ExpirationTime": "2200-01-02T03:04:05+02:00"})
	require.NotContains(t, updated, "SecretID")
	expanded := m.ok("GET", "token/"+chosenAccessor+"?expanded=true", "")
	require.Equal(t, []any{m.ok("GET", "policy/name/app", "")}, expanded["ExpandedPolicies"])
}

// TestNoACLFieldIsDropped walks the input types. A field that is declared only so that it may be empty must
// be rejected when it is set, and so must an undeclared field.
func TestNoACLFieldIsDropped(t *testing.T) {
	m := managing(t)
	for path, input := range map[string]reflect.Type{"token": reflect.TypeFor[tokenInput](), "policy": reflect.TypeFor[policyInput](), "role": reflect.TypeFor[roleInput](), "bootstrap": reflect.TypeFor[bootstrapInput]()} {
		m.refused(400, "NextField", "PUT", path, `{"NextField": 1}`)
		for field := range input.Fields() {
			if field.Type == reflect.TypeFor[json.RawMessage]() {
				m.refused(400, field.Name, "PUT", path, `{"`+field.Name+`": [{"Name": "x"}]}`)
			}
		}
	}
}

func TestInvalidACLRequests(t *testing.T) {
	m := managing(t)
	m.ok("PUT", "token", `{"AccessorID": "`+chosenAccessor+`", "SecretID": "`+chosenSecret+`"}`)
	token, policy := "token/"+chosenAccessor, "policy/"+m.ok("PUT", "policy", `{"Name": "app"}`)["ID"].(string)
	m.ok("PUT", token, `{"SecretID": "`+chosenSecret+`"}`)
	for _, one := range []struct {
		status             int
		text               string
		method, path, body string
	}{
		{400, "SecretID", "PUT", token, `{"SecretID": "` + m.root + `"}`},
		{400, "expiration time", "PUT", token, `{"ExpirationTTL": "1h"}`},
		{400, "expiration time", "PUT", token, `{"ExpirationTime": "2200-01-01T00:00:00Z"}`},
		{400, "local mode", "PUT", token, `{"Local": true}`},
		{400, "AccessorID", "PUT", token, `{"AccessorID": "` + m.root + `"}`},
		{400, "a clone can only", "PUT", token + "/clone", `{"Policies": [{"Name": "app"}]}`},
		{404, "ACL not found", "PUT", "token/" + m.root + "/clone", `{}`},
		{400, "Invalid Role: invalid Name", "PUT", "role", `{}`},
		{400, "cannot have an ID", "PUT", "role", `{"ID": "` + m.root + `", "Name": "b"}`},
		{400, "No such ACL policy", "PUT", "role", `{"Name": "b", "Policies": [{"Name": "none"}]}`},
		{400, "No such ACL role", "PUT", "token", `{"Roles": [{"ID": "` + m.root + `"}]}`},
		{400, "invalid name", "PUT", "token", `{"ServiceIdentities": [{"ServiceName": ""}]}`},
		{400, "needs a Datacenter", "PUT", "role", `{"Name": "b", "NodeIdentities": [{"NodeName": "a"}]}`},
		{404, "ACL not found", "GET", "role/name/x", ""},
		{404, "ACL not found", "PUT", "role/" + m.root, `{"Name": "b"}`},
		{404, "ACL not found", "DELETE", "role/" + m.root, ""},
		{400, "auth methods are not supported", "PUT", "auth-method", `{}`},
		{400, "auth methods are not supported", "GET", "auth-method/x", ""},
		{400, "auth methods are not supported", "GET", "auth-methods", ""},
		{400, "auth methods are not supported", "POST", "login", `{}`},
		{400, "auth methods are not supported", "POST", "logout", ""},
		{400, "auth methods are not supported", "POST", "oidc/auth-url", `{}`},
		{400, "binding rules are not supported", "GET", "binding-rules?authmethod=x", ""},
		{400, "binding rules are not supported", "DELETE", "binding-rule/x", ""},
		{400, "templated policies are not supported", "GET", "templated-policy/name/x", ""},
		{400, "cannot both be set", "PUT", "token", `{"ExpirationTTL": 1000000000, "ExpirationTime": "2200-01-01T00:00:00Z"}`},
		{400, "ExpirationTTL", "PUT", "token", `{"ExpirationTTL": "-1h"}`},
		{400, "No such ACL policy", "PUT", "token", `{"Policies": [{"ID": "` + m.root + `"}]}`},
		{400, "cannot have an ID", "PUT", "policy", `{"ID": "` + m.root + `", "Name": "b"}`},
		{400, "do not match", "PUT", policy, `{"ID": "` + m.root + `", "Name": "app"}`},
		{400, "line 1", "PUT", policy, `{"Name": "app", "Rules": "acl = \"` + m.root + `\""}`},
		{400, `"authmethod"`, "GET", "tokens?authmethod=x", ""},
		{400, `"filter"`, "GET", "tokens?filter=x", ""},
		{400, `"policy" is empty`, "GET", "tokens?policy=", ""},
		{400, "more than once", "GET", "tokens?policy=a&policy=b", ""},
		{400, `"policy"`, "GET", "policies?policy=a", ""},
		{400, `"index"`, "GET", token + "?index=5", ""},
		{400, `"expanded"`, "GET", "token/self?expanded", ""},
		{400, `"cas"`, "DELETE", token + "?cas=5", ""},
		{400, "not supported", "GET", "tokens?" + m.root, ""},
		{403, "ACL not found", "GET", "token/" + m.root, ""},
		{404, "ACL not found", "PUT", "token/" + m.root, `{}`},
		{404, "ACL not found", "DELETE", "token/" + m.root, ""},
		{404, "ACL not found", "GET", "policy/" + m.root, ""},
		{404, "ACL not found", "GET", "policy/name/none", ""},
		{404, "ACL not found", "PUT", "policy/" + m.root, `{"Name": "b"}`},
		{404, "ACL not found", "DELETE", "policy/" + m.root, ""},
	} {
		m.refused(one.status, one.text, one.method, one.path, one.body)
	}
	got := m.Send("GET", "/v1/acl/policy/name/none", "", wire.HeaderToken, chosenSecret)
	require.Equal(t, 403, got.Status, "a token without acl:read must not learn what exists")
	require.True(t, strings.HasPrefix(got.Body, "Permission denied"), got.Body)
}

func TestTokensByPolicy(t *testing.T) {
	m := managing(t)
	m.TokenFor(m.root, "leaver", "")
	m.TokenFor(m.root, "other", "")
	id := m.ok("GET", "policy/name/leaver", "")["ID"].(string)
	for policy, want := range map[string][]string{id: {"leaver"}, "other": {"other"}, "none": nil} {
		var listed []wire.Token
		require.NoError(t, json.Unmarshal([]byte(m.Send("GET", "/v1/acl/tokens?stale&dc=dc1&policy="+policy, "", wire.HeaderToken, m.root).Body), &listed))
		var got []string
		for _, one := range listed {
			got = append(got, one.Description)
		}
		require.Equal(t, want, got)
	}
}

func TestPolicyOfAnotherDatacenter(t *testing.T) {
	m := managing(t)
	const rules = `key_prefix "" { policy = "write" }`
	secret := m.TokenFor(m.root, "app", rules)
	path := "policy/" + m.ok("GET", "policy/name/app", "")["ID"].(string)
	for _, one := range []struct {
		datacenters []string
		status      int
	}{{[]string{"staging"}, 403}, {[]string{"staging", wire.Datacenter}, 200}, {[]string{"staging"}, 403}, {nil, 200}} {
		body, err := json.Marshal(wire.Policy{Name: "app", Rules: rules, Datacenters: one.datacenters})
		require.NoError(t, err)
		m.ok("PUT", path, string(body))
		require.Equal(t, one.status, m.Send("PUT", "/v1/kv/k", "v", wire.HeaderToken, secret).Status, "%v", one.datacenters)
	}
}

func TestBootstrapSecret(t *testing.T) {
	n := serve(t, func(c *Config) {
		c.Backend = apitest.NewRecorder(t, c.Backend)
	})
	m := manager{n, chosenSecret}
	m.refused(400, "BootstrapSecret", "PUT", "bootstrap", `{"BootstrapSecret": "root"}`)
	require.Subset(t, m.ok("PUT", "bootstrap", `{"BootstrapSecret": "`+chosenSecret+`"}`), map[string]any{"SecretID": chosenSecret, "ID": chosenSecret})
	require.Equal(t, 200, n.Send("PUT", "/v1/kv/k", "v", wire.HeaderToken, chosenSecret).Status)
	require.Equal(t, 403, n.Send("PUT", "/v1/kv/k", "v").Status)
}

func TestAuditNamesACLObjects(t *testing.T) {
	n, root, changes := serveWithACLs(t, nil)
	m := manager{n, root}
	changes()
	id := m.ok("PUT", "policy", `{"Name": "app"}`)["ID"].(string)
	m.ok("PUT", "token", `{"AccessorID": "`+chosenAccessor+`", "SecretID": "`+chosenSecret+`"}`)
	for _, path := range []string{"token/" + chosenSecret, "token/" + chosenAccessor[:8], "policy/app"} {
		n.Send("DELETE", "/v1/acl/"+path, "", wire.HeaderToken, root)
	}
	var objects []string
	for _, line := range changes() {
		require.NotContains(t, line.What+line.Error, chosenSecret)
		objects = append(objects, line.Object)
	}
	require.Equal(t, []string{id, chosenAccessor, "", chosenAccessor, id}, objects)
}
