package server

import (
	"encoding/json"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/httpapi/internal/wire"
)

func TestRolesAndClones(t *testing.T) {
	m := managing(t)
	m.ok("PUT", "policy", `{"Name": "app", "Rules": "key_prefix \"app/\" { policy = \"write\" }"}`)
	role := m.ok("PUT", "role", `{"Name": "web", "Policies": [{"Name": "app"}]}`)["ID"].(string)
	m.refused(400, "already exists", "PUT", "role", `{"Name": "web"}`)
	original := m.ok("PUT", "token", `{"Description": "original", "Roles": [{"Name": "web"}], "ServiceIdentities": [{"ServiceName": "web"}], "ExpirationTTL": "1h"}`)
	clone := m.ok("PUT", "token/"+original["AccessorID"].(string)+"/clone", `{"Description": "clone"}`)
	for _, field := range []string{"Roles", "ServiceIdentities", "ExpirationTime"} {
		require.Equal(t, original[field], clone[field])
	}
	require.NotEqual(t, original["SecretID"], clone["SecretID"])

	path, secret := "token/"+clone["AccessorID"].(string), clone["SecretID"].(string)
	expanded := m.ok("GET", path+"?expanded", "")
	require.Equal(t, []any{m.ok("GET", "role/"+role, "")}, expanded["ExpandedRoles"])
	require.Equal(t, []any{m.ok("GET", "policy/name/app", "")}, expanded["ExpandedPolicies"])
	require.NotContains(t, expanded, "SecretID")
	for list, want := range map[string]int{"tokens?role=" + role: 2, "tokens?role=none": 0, "tokens?servicename=web": 2, "roles?policy=app": 1, "roles?policy=none": 0} {
		var listed []any
		require.NoError(t, json.Unmarshal([]byte(m.Send("GET", "/v1/acl/"+list, "", wire.HeaderToken, m.root).Body), &listed))
		require.Len(t, listed, want, list)
	}

	require.Equal(t, 200, m.Send("PUT", "/v1/kv/app/k", "v", wire.HeaderToken, secret).Status)
	require.Equal(t, 200, m.Send("DELETE", "/v1/acl/role/"+role, "", wire.HeaderToken, m.root).Status)
	require.Equal(t, 403, m.Send("PUT", "/v1/kv/app/k", "v", wire.HeaderToken, secret).Status)
	require.NotContains(t, m.ok("GET", path, ""), "Roles")
	require.Equal(t, 200, m.Send("PUT", "/v1/agent/service/register", `{"Name": "web"}`, wire.HeaderToken, secret).Status)
	require.Equal(t, 403, m.Send("PUT", "/v1/agent/service/register", `{"Name": "db"}`, wire.HeaderToken, secret).Status)
}

func TestPolicyNameInPlaceOfItsID(t *testing.T) {
	m := managing(t)
	app := m.ok("PUT", "policy", `{"Name": "app"}`)
	other := m.ok("PUT", "policy", `{"Name": "other"}`)
	require.Equal(t, app, m.ok("GET", "policy/app", ""))

	// Terraform now takes the name for an ID. Once the role exists, it must learn that it is a name.
	m.ok("PUT", "role", `{"Name": "web", "Policies": [{"ID": "app"}]}`)
	m.refused(404, "/v1/acl/policy/name/NAME", "GET", "policy/app", "")
	require.Equal(t, 200, m.Send("GET", "/v1/acl/policy/app", "", wire.HeaderToken, m.root, "User-Agent", "curl/8").Status)
	require.Equal(t, app, m.ok("GET", "policy/name/app", ""))
	require.Equal(t, app, m.ok("GET", "policy/"+app["ID"].(string), ""))
	require.Equal(t, other, m.ok("GET", "policy/other", ""))
}

func TestDefaultToken(t *testing.T) {
	n, root, changes := serveWithACLs(t, func(c *Config) { c.DefaultToken = chosenSecret })
	m := manager{n, root}
	got := n.Send("PUT", "/v1/kv/app/k", "v")
	require.Equal(t, 403, got.Status)
	require.Contains(t, got.Body, "default_token does not exist")

	m.ok("PUT", "policy", `{"Name": "app", "Rules": "key_prefix \"app/\" { policy = \"write\" }"}`)
	m.ok("PUT", "token", `{"AccessorID": "`+chosenAccessor+`", "SecretID": "`+chosenSecret+`", "Policies": [{"Name": "app"}]}`)
	changes()
	require.Equal(t, 200, n.Send("PUT", "/v1/kv/app/k", "v").Status)
	require.Equal(t, chosenAccessor, changes()[0].Token)
	require.Equal(t, 403, n.Send("PUT", "/v1/kv/other", "v").Status)
	for _, presented := range []string{"anonymous", "wrong", "<hidden>"} {
		require.Equal(t, 403, n.Send("PUT", "/v1/kv/app/k", "v", wire.HeaderToken, presented).Status, presented)
	}
	require.Empty(t, n.Send("GET", "/v1/kv/app/?keys", "").Header.Get("X-Consul-Default-ACL-Policy"), "nothing is hidden")
	require.Equal(t, "true", n.Send("GET", "/v1/kv/?keys", "").Header.Get("X-Consul-Results-Filtered-By-ACLs"))
	self := n.Send("GET", "/v1/acl/token/self", "").Body
	require.Contains(t, self, chosenAccessor)
	require.NotContains(t, self, chosenSecret)
}

func TestDatacenterSetting(t *testing.T) {
	n := serve(t, func(c *Config) { c.Datacenter = "east" })
	require.Equal(t, 200, n.Send("PUT", "/v1/kv/k?dc=east", "v").Status)
	require.Equal(t, 500, n.Send("PUT", "/v1/kv/k?dc=dc1", "v").Status)
	require.Equal(t, 200, n.Send("PUT", "/v1/agent/service/register", `{"Name": "web"}`).Status)
	for _, path := range []string{"agent/self", "agent/services", "catalog/datacenters", "catalog/nodes", "catalog/service/web", "health/service/web"} {
		got := n.Send("GET", "/v1/"+path+"?dc=east", "").Body
		require.Contains(t, got, `"east"`, path)
		require.NotContains(t, got, "dc1", path)
	}
}

func TestSessionNeedsAKnownNode(t *testing.T) {
	n := serve(t, nil)
	for name, want := range map[string]int{"a": 200, "b": 200, "c": 200, "d": 500, "unknown": 500} { // c has failed, and d has left.
		got := n.Send("PUT", "/v1/session/create", `{"TTL": "10s", "Node": "`+name+`"}`)
		require.Equal(t, want, got.Status, name)
		if want != 200 {
			require.Contains(t, got.Body, "Missing node registration")
		}
	}
}

func TestConsulsACLObjects(t *testing.T) {
	m := managing(t)
	require.Contains(t, m.ok("GET", "policy/name/global-management", "")["Rules"], `acl = "write"`)
	require.Equal(t, m.ok("GET", "policy/name/global-read-only", ""), m.ok("GET", "policy/name/builtin/global-read-only", ""))
	require.Equal(t, m.ok("PUT", "policy", `{"Name": "team/app"}`), m.ok("GET", "policy/name/team/app", ""))
	for _, name := range []string{"builtin/mine", "a/b/c", "/a", "a/"} {
		m.refused(400, "Invalid Policy", "PUT", "policy", `{"Name": "`+name+`"}`)
	}
	listed := m.Send("GET", "/v1/acl/tokens", "", wire.HeaderToken, m.root).Body
	require.Contains(t, listed, "Anonymous Token")
	require.NotContains(t, listed, "0001-01-01")

	for _, one := range [][3]string{{"policy", "ID", `"Name": "a"`}, {"role", "ID", `"Name": "a"`}, {"token", "AccessorID", `"Local": true`}} {
		made := m.ok("PUT", one[0], "{"+one[2]+"}")
		path := one[0] + "/" + made[one[1]].(string)
		require.Equal(t, made["Hash"], m.ok("PUT", path, "{"+one[2]+"}")["Hash"])
		require.NotEqual(t, made["Hash"], m.ok("PUT", path, `{"Description": "d", `+one[2]+"}")["Hash"])
	}

	original := m.ok("PUT", "token", `{"Policies": [{"Name": "a"}], "Roles": [{"Name": "a"}], "ExpirationTTL": "1h"}`)
	whole, err := json.Marshal(original)
	require.NoError(t, err)
	require.NotEqual(t, original["SecretID"], m.ok("PUT", "token/"+original["AccessorID"].(string)+"/clone", string(whole))["SecretID"])
}

func TestServiceNamesNeedNoNodePermission(t *testing.T) {
	m := managing(t)
	for _, name := range []string{"web", "db"} {
		require.Equal(t, 200, m.Send("PUT", "/v1/agent/service/register", `{"Name": "`+name+`"}`, wire.HeaderToken, m.root).Status)
	}
	secret := m.TokenFor(m.root, "web", `service "web" { policy = "read" }`)
	require.JSONEq(t, `{"web": []}`, m.Send("GET", "/v1/catalog/services", "", wire.HeaderToken, secret).Body)
}
