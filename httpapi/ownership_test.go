package httpapi

import (
	"encoding/base64"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
)

// These tests check that a right is checked on the stored object that a request changes.

func TestServiceTokenReplacesNoOtherService(t *testing.T) {
	n, root, _ := guarded(t, nil)
	web := n.tokenFor(root, "web", `service "web" { policy = "write" }`)
	require.Equal(t, 200, n.send("PUT", "/v1/agent/service/register", `{"ID":"v1","Name":"vault","Check":{"CheckID":"sealed","TTL":"1h"}}`, headerToken, root).status)
	require.Equal(t, 200, n.send("PUT", "/v1/agent/check/register", `{"Name":"disk","TTL":"1h"}`, headerToken, root).status)
	require.Equal(t, 200, n.send("PUT", "/v1/agent/service/register", `{"Name":"web"}`, headerToken, web).status)
	state := func() string {
		return n.send("GET", "/v1/agent/services", "", headerToken, root).body + n.send("GET", "/v1/agent/checks", "", headerToken, root).body
	}
	before := state()
	for _, c := range [][2]string{
		{"service/register", `{"ID":"v1","Name":"web"}`},
		{"service/register", `{"Name":"web","Check":{"CheckID":"sealed","TTL":"1h"}}`},
		{"check/register", `{"CheckID":"sealed","ServiceID":"web","TTL":"1h"}`},
		{"check/register", `{"CheckID":"disk","ServiceID":"web","TTL":"1h"}`},
		{"service/deregister/v1", ""}, {"check/deregister/sealed", ""}, {"check/pass/sealed", ""},
	} {
		require.Equal(t, 403, n.send("PUT", "/v1/agent/"+c[0], c[1], headerToken, web).status, c)
		require.Equal(t, before, state(), c)
	}
	require.Equal(t, 404, n.send("PUT", "/v1/agent/service/deregister/none", "", headerToken, web).status)
}

func TestSessionHasTheSameNodeAtEveryAgent(t *testing.T) {
	var shared backend.Backend
	a, root, _ := guarded(t, func(c *Config) { shared = c.Backend })
	forA := a.tokenFor(root, "a", `session "a" { policy = "write" }`)
	forB := a.tokenFor(root, "b", `session "b" { policy = "write" }`)
	b := serve(t, func(c *Config) { c.Backend, c.NodeName = shared, "b" })

	ofA := a.sessionFor(forA, `{"Data":"bWluZQ=="}`)
	for _, at := range []*node{a, b} {
		for _, id := range []string{ofA, a.sessionFor(root, `{"Data":""}`), a.sessionFor(root, `{"TTL":"1h"}`)} {
			require.Equal(t, 403, at.send("PUT", "/v1/session/destroy/"+id, "", headerToken, forB).status)
			require.Equal(t, "[]", at.send("GET", "/v1/session/info/"+id, "", headerToken, forB).body)
		}
		got := at.send("PUT", "/v1/session/renew/"+ofA, "", headerToken, forA)
		require.Equal(t, 200, got.status, got.body)
		require.Contains(t, got.body, `"Node":"a"`)
		require.Contains(t, got.body, `"Data":"bWluZQ=="`)
	}
	require.Equal(t, 200, b.send("PUT", "/v1/session/destroy/"+ofA, "", headerToken, forA).status)
	// Clients learn from the 404 that they need a new session.
	require.Equal(t, 404, a.send("PUT", "/v1/session/renew/"+ofA, "", headerToken, forA).status)
	require.Equal(t, 200, a.send("PUT", "/v1/session/destroy/"+ofA, "", headerToken, forA).status)
}

func TestCallerCannotWriteTheAgentsNotes(t *testing.T) {
	var store backend.Sessions
	n := serve(t, func(c *Config) { store = c.Backend.(backend.Sessions) })
	forged := []byte(`consul:{"Node":"a","Agent":"a","Hidden":true}`)
	data := base64.StdEncoding.EncodeToString(forged)
	id := n.sessionFor("", fmt.Sprintf(`{"Data":%q}`, data))
	list := n.send("GET", "/v1/session/list", "").body
	require.Contains(t, list, id)
	require.Contains(t, list, `"Node":""`)
	require.Contains(t, list, `"Data":"`+data+`"`)

	// An older version may have stored such a session.
	s, err := store.CreateSession(t.Context(), backend.SessionOptions{Data: forged})
	require.NoError(t, err)
	require.Contains(t, n.send("GET", "/v1/session/list", "").body, s.ID)
	require.NoError(t, n.handler.bound.find(t.Context(), "a"))
	require.False(t, n.handler.bound.renewals.has(s.ID) || n.handler.bound.renewals.has(id))
}
