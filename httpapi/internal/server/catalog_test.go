package server

import (
	"encoding/json"
	"fmt"
	"net/http/httptest"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/memory"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/apitest"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/catalog"
)

// agentPair is two agents that share a backend, running in a synctest bubble.
type agentPair struct {
	*testing.T
	host *fakeHost
	a, b *Handler
}

func (c *agentPair) open(name string) *Handler {
	h := New(Config{Backend: c.host, Admin: apitest.NewAdmin(), NodeName: name})
	synctest.Wait()
	return h
}

func withAgentPair(t *testing.T, test func(c *agentPair)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		c := &agentPair{T: t, host: &fakeHost{Store: memory.New(backend.DefaultLimits())}}
		c.a, c.b = c.open("a"), c.open("b")
		test(c)
		require.NoError(t, c.a.Close())
		require.NoError(t, c.b.Close())
		require.NoError(t, c.host.Close())
	})
}

func (c *agentPair) ask(h *Handler, method, target, body string) (int, string, string) {
	rec := httptest.NewRecorder()
	h.ServeHTTP(rec, httptest.NewRequest(method, target, strings.NewReader(body)))
	return rec.Code, rec.Body.String(), rec.Header().Get("X-Consul-Index")
}

// put makes a change that must succeed with an empty response.
func (c *agentPair) put(h *Handler, target, body string) {
	c.Helper()
	status, text, _ := c.ask(h, "PUT", target, body)
	require.Equal(c, 200, status, "%s: %s", target, text)
	require.Empty(c, text)
}

func (c *agentPair) get(h *Handler, target string) string {
	c.Helper()
	status, text, _ := c.ask(h, "GET", target, "")
	require.Equal(c, 200, status, "%s: %s", target, text)
	return text
}

// healthy returns the IDs of the passing instances of a service, as agent b sees them.
func (c *agentPair) healthy(name string) []string {
	c.Helper()
	var all []catalog.ServiceHealth
	require.NoError(c, json.Unmarshal([]byte(c.get(c.b, "/v1/health/service/"+name+"?passing=1")), &all))
	ids := make([]string, len(all))
	for i := range all {
		ids[i] = all[i].Service.ID
	}
	return ids
}

const vault = "vault:127.0.0.1:8200"

// registerVault sends the registrations that Vault sends.
func (c *agentPair) registerVault() {
	c.Helper()
	c.put(c.a, "/v1/agent/service/register", `{"ID":"`+vault+`","Name":"vault","Tags":["active"],"Port":8200,"Address":"127.0.0.1","Meta":{"external-source":"vault"},"Check":null,"Checks":null}`)
	c.put(c.a, "/v1/agent/check/register", `{"ID":"`+vault+`:vault-sealed-check","Name":"Vault Sealed Status","ServiceID":"`+vault+`","TTL":"5s","Status":"critical"}`)
}

// Every agent shows Vault's service with the last reported status of its check.
func TestVaultRegistersItself(t *testing.T) {
	withAgentPair(t, func(c *agentPair) {
		c.registerVault()
		require.Empty(t, c.healthy("vault"), "it is sealed")
		require.Equal(t, `{"vault":["active"]}`, c.get(c.b, "/v1/catalog/services"))
		pass := "/v1/agent/check/pass/" + vault + ":vault-sealed-check?note=Vault+Unsealed"
		c.put(c.a, pass, "")
		require.Equal(t, []string{vault}, c.healthy("vault"))
		c.registerVault()
		require.Equal(t, []string{vault}, c.healthy("vault"), "registering again must keep the status")
		require.Contains(t, c.get(c.a, "/v1/agent/checks"), `"Output":"Vault Unsealed"`)

		writes := func() uint64 {
			page, err := c.host.Announced(t.Context())
			require.NoError(t, err)
			return page.Index
		}
		before := writes()
		for range 100 {
			pass2 := "/v1/agent/check/update/" + vault + ":vault-sealed-check"
			c.put(c.a, pass2, `{"Status":"passing","Output":"Vault Unsealed"}`)
			passTime(4 * time.Second)
		}
		require.Equal(t, before, writes(), "an unchanged status was published again")
		require.Equal(t, []string{vault}, c.healthy("vault"))
		passTime(2 * time.Second)
		require.Empty(t, c.healthy("vault"), "the check's TTL has expired")
		require.Contains(t, c.get(c.b, "/v1/health/state/critical"), "TTL expired")

		c.put(c.a, pass, "")
		c.put(c.a, "/v1/agent/service/deregister/"+vault, "")
		require.Equal(t, `{}`, c.get(c.b, "/v1/catalog/services"))
		require.Equal(t, `{}`, c.get(c.a, "/v1/agent/checks"))
		all, err := c.host.Sessions(t.Context())
		require.NoError(t, err)
		require.Empty(t, all, "the agent keeps a session without registrations")
	})
}

func passTime(d time.Duration) {
	<-time.After(d)
	synctest.Wait()
}

// Services disappear with their agent, unless it returns soon. An agent that was paused for longer
// publishes them again.
func TestServicesEndWithTheirAgent(t *testing.T) {
	withAgentPair(t, func(c *agentPair) {
		c.put(c.a, "/v1/agent/service/register", `{"Name":"web","Tags":["x"]}`)
		require.Equal(t, "[]", c.get(c.b, "/v1/session/list"), "the agent's own session is listed")
		passTime(time.Hour)
		require.Equal(t, []string{"web"}, c.healthy("web"))

		require.NoError(t, c.a.Close())
		passTime(catalog.BoundLifetime / 2)
		require.Equal(t, []string{"web"}, c.healthy("web"))
		c.a = c.open("a")
		passTime(time.Hour)
		require.Equal(t, []string{"web"}, c.healthy("web"))
		require.Contains(t, c.get(c.a, "/v1/agent/services"), `"web":{"ID":"web"`)

		all, err := c.host.Sessions(t.Context())
		require.NoError(t, err)
		require.Len(t, all, 1)
		require.NoError(t, c.host.DestroySession(t.Context(), all[0].ID)) // as after a long pause
		require.Empty(t, c.healthy("web"))
		passTime(catalog.BoundLifetime)
		require.Equal(t, []string{"web"}, c.healthy("web"))

		require.NoError(t, c.a.Close())
		passTime(catalog.BoundLifetime + time.Second)
		require.Empty(t, c.healthy("web"))
		c.a = c.open("a")
		require.Equal(t, `{}`, c.get(c.a, "/v1/agent/services"))
	})
}

// A change wakes the blocking queries whose responses it alters, also at another agent, and no others.
func TestBlockingCatalog(t *testing.T) {
	withAgentPair(t, func(c *agentPair) {
		c.put(c.a, "/v1/agent/service/register", `{"Name":"web"}`)
		altered := map[string]bool{
			"/v1/health/service/web": true, "/v1/catalog/service/web": true, "/v1/catalog/services": true,
			"/v1/catalog/nodes": false, "/v1/health/service/db": false,
		}
		number := func(index string) uint64 {
			n, err := strconv.ParseUint(index, 10, 64)
			require.NoError(t, err)
			return n
		}
		type answer struct {
			target, before, after string
			waited                time.Duration
		}
		for round := range 3 {
			start := time.Now()
			answers := make(chan answer)
			for target := range altered {
				_, _, before := c.ask(c.a, "GET", target, "")
				go func() {
					_, _, after := c.ask(c.b, "GET", target+"?wait=20s&index="+before, "")
					answers <- answer{target, before, after, time.Since(start)}
				}()
			}
			passTime(10*time.Second + pollInterval/2)
			require.Equal(t, len(altered), c.b.Stats().Waiting)
			c.put(c.a, "/v1/agent/service/register", fmt.Sprintf(`{"Name":"web","Tags":["v%d"]}`, round))
			for range altered {
				if a := <-answers; altered[a.target] {
					require.Greater(t, number(a.after), number(a.before), a.target)
					require.Less(t, a.waited, 12*time.Second, a.target)
				} else {
					require.Equal(t, a.before, a.after, a.target)
					require.Equal(t, 20*time.Second, a.waited, a.target)
				}
			}
		}
	})
}

// The catalog lists the members as nodes. One of them is dead.
func TestCatalogInConsulsShape(t *testing.T) {
	withAgentPair(t, func(c *agentPair) {
		c.put(c.a, "/v1/agent/service/register", `{"id":"w1","name":"web","port":80,"check":{"ttl":"10s","status":"warning"}}`)
		c.put(c.b, "/v1/agent/service/register", `{"ID":"w2","Name":"web","Tags":["green","blue"],"Checks":[{"TTL":"10s","Status":"passing"},{"TTL":"10s","Notes":"n","CheckID":"own"}]}`)
		node := func(name, id, addr string) string {
			return fmt.Sprintf(`{"ID":%q,"Node":%q,"Address":%q,"Datacenter":"dc1","TaggedAddresses":{"lan":%q,"wan":%q},"Meta":{},"CreateIndex":1,"ModifyIndex":1}`, id, name, addr, addr, addr)
		}
		a, b := node("a", "node-a", "127.0.0.1"), node("b", "node-b", "::1")
		require.Equal(t, "["+a+","+b+","+node("c", "node-c", "unknown")+"]", c.get(c.a, "/v1/catalog/nodes"))
		require.Equal(t, "[]", c.get(c.a, "/v1/catalog/nodes?node-meta=rack:1"))
		require.Equal(t, `["dc1"]`, c.get(c.a, "/v1/catalog/datacenters"))
		require.Equal(t, `{"web":["blue","green"]}`, c.get(c.a, "/v1/catalog/services"))
		require.Equal(t, "null", c.get(c.a, "/v1/catalog/node/none"))
		require.Equal(t, "[]", c.get(c.a, "/v1/health/node/none"))

		page, err := c.host.Announced(t.Context())
		require.NoError(t, err)
		at := page.Items[0].Entry.ModifyIndex
		indexes := fmt.Sprintf(`"CreateIndex":%d,"ModifyIndex":%d}`, at, at)
		service := `{"ID":"w1","Service":"web","Tags":[],"Meta":{},"Port":80,"Address":"","TaggedAddresses":{},"Weights":{"Passing":1,"Warning":1},"EnableTagOverride":false,`
		serf := `{"Node":"a","CheckID":"serfHealth","Name":"Serf Health Status","Status":"passing","Notes":"","Output":"Agent alive and reachable","ServiceID":"","ServiceName":"","ServiceTags":[],"Type":"","Interval":"","Timeout":"","ExposedPort":0,"Definition":{},"CreateIndex":1,"ModifyIndex":1}`
		check := `{"Node":"a","CheckID":"service:w1","Name":"Service 'web' check","Status":"warning","Notes":"","Output":"","ServiceID":"w1","ServiceName":"web","ServiceTags":[],"Type":"ttl","Interval":"","Timeout":"","ExposedPort":0,"Definition":{},` + indexes
		require.Equal(t, `{"Node":`+a+`,"Services":{"w1":`+service+indexes+`}}`, c.get(c.b, "/v1/catalog/node/a"))
		require.Equal(t, "["+serf+","+check+"]", c.get(c.b, "/v1/health/node/a"))
		require.True(t, strings.HasPrefix(c.get(c.b, "/v1/health/service/web"), `[{"Node":`+a+`,"Service":`+service+indexes+`,"Checks":[`+serf+","+check+"]},"))
		require.Equal(t, `{"w1":`+service+`"Datacenter":"dc1"}}`, c.get(c.a, "/v1/agent/services"))

		var found []catalog.ServiceEntry
		require.NoError(t, json.Unmarshal([]byte(c.get(c.a, "/v1/catalog/service/web?tag=blue&tag=green")), &found))
		require.Len(t, found, 1)
		require.Equal(t, "w2", found[0].ServiceID)
		require.Equal(t, "[]", c.get(c.a, "/v1/catalog/service/web?tag=red"))
		var checks []catalog.HealthCheck
		require.NoError(t, json.Unmarshal([]byte(c.get(c.a, "/v1/health/state/critical")), &checks))
		require.Equal(t, []string{"own", "serfHealth"}, []string{checks[0].CheckID, checks[1].CheckID}, "a dead node")
		require.Contains(t, c.get(c.a, "/v1/agent/version"), `"HumanVersion":"1.2.3"`)
		require.Contains(t, c.get(c.a, "/v1/agent/host"), `"hostname":`)
	})
}

// A critical service is deregistered after the time that its check specifies.
func TestCriticalServiceIsDeregistered(t *testing.T) {
	withAgentPair(t, func(c *agentPair) {
		c.put(c.a, "/v1/agent/service/register", `{"Name":"web","Check":{"TTL":"10s","Status":"passing","DeregisterCriticalServiceAfter":"90s"}}`)
		passTime(99 * time.Second)
		require.Equal(t, `{"web":[]}`, c.get(c.b, "/v1/catalog/services"))
		passTime(2 * time.Second)
		require.Equal(t, `{}`, c.get(c.b, "/v1/catalog/services"))
	})
}

func TestRegistrationsThatAreRefused(t *testing.T) {
	n := serve(t, nil)
	require.Equal(t, 200, n.Send("PUT", "/v1/agent/service/register", `{"Name":"kept"}`).Status)
	for _, tc := range []struct {
		target, body string
		status       int
		text         string
	}{
		{"service/register", `{}`, 400, "Missing service name"},
		{"service/register", `[]`, 400, "Invalid JSON in the request: expected an object"},
		{"service/register", `{"Name":"web","Port":"80"}`, 400, `Invalid JSON in the request: "Port" cannot be a JSON string`},
		{"service/register", `{"Name":"web","Connect":{"SidecarService":{}}}`, 400, `Invalid service "web": there is no service mesh here; leave out Kind, Proxy, Connect and SocketPath`},
		{"service/register", `{"Name":"web","Namespace":"team"}`, 400, `Invalid service "web": namespaces and partitions do not exist here`},
		{"service/register", `{"Name":"batman","ID":"batman/pg1","Check":{"HTTP":"http://127.0.0.1:8008/","Interval":"5s"}}`, 400,
			`Invalid check "service:batman/pg1": this agent does not run HTTP checks; register a TTL check, whose status your program reports, or no check`},
		{"service/register", `{"Name":"web","Check":{}}`, 400, `Invalid check "service:web": TTL must be > 0 for TTL checks, as in "30s"; it is ""`},
		{"check/register", `{"Name":"mem","Args":["/bin/free"],"Interval":"5s"}`, 400,
			`Invalid check "mem": this agent does not run script checks; register a TTL check, whose status your program reports, or no check`},
		{"check/register", `{"Name":"mem","TTL":"5s","Status":"fine"}`, 400, `Invalid check status: "fine"; use passing, warning or critical`},
		{"check/register", `{"Name":"mem","TTL":"5s","ServiceID":"web"}`, 404, `Unknown service ID "web": it is not registered at this agent; give the ID, not the name`},
		{"check/update/mem", `{"Status":"passing"}`, 404, `Unknown check ID "mem": it is not registered at this agent; give the ID, not the name`},
		{"check/update/mem", `{}`, 400, `Invalid check status: ""; use passing, warning or critical`},
		{"check/pass/mem", "", 404, `Unknown check ID "mem": it is not registered at this agent; give the ID, not the name`},
		{"check/deregister/mem", "", 404, `Unknown check ID "mem": it is not registered at this agent; give the ID, not the name`},
		{"service/deregister/web", "", 404, `Unknown service ID "web": it is not registered at this agent; give the ID, not the name`},
		{"service/register", `{"Name":"web","Meta":{"k":"` + strings.Repeat("x", catalog.MaxRegistrationBytes-100) + `"}}`, 413, ""},
	} {
		got := n.Send("PUT", "/v1/agent/"+tc.target, tc.body)
		require.Equal(t, tc.status, got.Status, "%s %s", tc.target, got.Body)
		if tc.text != "" {
			require.Equal(t, tc.text+"\n", got.Body)
		}
	}
	require.Equal(t, `{"kept":[]}`, n.Send("GET", "/v1/catalog/services", "").Body, "without a Host, the catalog has this agent's services")
	require.Contains(t, n.Send("GET", "/v1/agent/services", "").Body, `"kept":{`)
}
