package server

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/memory"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/apitest"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/wire"
)

// TestSessionsOfConsulsClients creates sessions in every form that clients send, and reads them back.
func TestSessionsOfConsulsClients(t *testing.T) {
	n, before := serve(t, nil), 0
	for _, tc := range []struct{ name, body, want, checks string }{
		{"nothing", "", `"Name":"","Node":"a","LockDelay":15000000000,"Behavior":"release","TTL":""`, ""},
		{"an empty object", "{}", `"Name":"","Node":"a","LockDelay":15000000000,"Behavior":"release","TTL":""`, ""},
		{"Consul's Go client", `{"Behavior":"delete","LockDelay":"5000ms","Name":"Consul API Lock","NodeChecks":["serfHealth"],"TTL":"15s"}`,
			`"Name":"Consul API Lock","Node":"a","LockDelay":5000000000,"Behavior":"delete","TTL":"15s"`, ""},
		{"Patroni", `{"name":"batman-pg1","ttl":"15.0s","lockdelay":"0.001s","behavior":"delete","checks":[]}`,
			`"Name":"batman-pg1","Node":"a","LockDelay":1000000,"Behavior":"delete","TTL":"15.0s"`, "[]"},
		{"no checks", `{"NodeChecks":[]}`, `"Name":"","Node":"a","LockDelay":15000000000,"Behavior":"release","TTL":""`, "[]"},
		{"the old name of the checks", `{"checks":["serfHealth"]}`, `"Name":"","Node":"a","LockDelay":15000000000,"Behavior":"release","TTL":""`, ""},
		{"the TTL as it was sent", `{"TTL":"0h1m"}`, `"Name":"","Node":"a","LockDelay":15000000000,"Behavior":"release","TTL":"0h1m"`, ""},
		{"no TTL", `{"TTL":"0s"}`, `"Name":"","Node":"a","LockDelay":15000000000,"Behavior":"release","TTL":"0s"`, ""},
		{"a small number means seconds", `{"LockDelay":5}`, `"Name":"","Node":"a","LockDelay":5000000000,"Behavior":"release","TTL":""`, ""},
		{"a fraction means seconds", `{"LockDelay":0.5}`, `"Name":"","Node":"a","LockDelay":500000000,"Behavior":"release","TTL":""`, ""},
		{"a large number means nanoseconds", `{"LockDelay":1000}`, `"Name":"","Node":"a","LockDelay":1000,"Behavior":"release","TTL":""`, ""},
		{"no lock delay", `{"LockDelay":0}`, `"Name":"","Node":"a","LockDelay":0,"Behavior":"release","TTL":""`, ""},
		{"no lock delay, as a string", `{"LockDelay":"0s"}`, `"Name":"","Node":"a","LockDelay":0,"Behavior":"release","TTL":""`, ""},
		{"null means absent", `{"LockDelay":null,"TTL":null,"Checks":null}`, `"Name":"","Node":"a","LockDelay":15000000000,"Behavior":"release","TTL":""`, ""},
		{"the longest lock delay", `{"LockDelay":999}`, `"Name":"","Node":"a","LockDelay":60000000000,"Behavior":"release","TTL":""`, ""},
		{"a long duration is capped", `{"LockDelay":"1h"}`, `"Name":"","Node":"a","LockDelay":60000000000,"Behavior":"release","TTL":""`, ""},
		{"a huge number is capped", `{"LockDelay":1e300}`, `"Name":"","Node":"a","LockDelay":60000000000,"Behavior":"release","TTL":""`, ""},
	} {
		created := n.Send("PUT", "/v1/session/create?dc=dc1", tc.body)
		require.Equal(t, 200, created.Status, "%s: %s", tc.name, created.Body)
		var id wire.SessionCreated
		require.NoError(t, json.Unmarshal([]byte(created.Body), &id))
		require.Equal(t, `{"ID":"`+id.ID+`"}`, created.Body)
		index := created.Header.Get(wire.HeaderIndex)

		var s []wire.Session
		info := n.Send("GET", "/v1/session/info/"+id.ID, "")
		require.NoError(t, json.Unmarshal([]byte(info.Body), &s))
		data, err := json.Marshal(s[0].Data)
		require.NoError(t, err)
		want := fmt.Sprintf(`[{"ID":%q,%s,"NodeChecks":%s,"ServiceChecks":null,"Data":%s,"CreateIndex":%s,"ModifyIndex":%s}]`, id.ID, tc.want, cmp.Or(tc.checks, `["serfHealth"]`), data, index, index)
		require.Equal(t, want, info.Body, tc.name)
		require.Equal(t, "true", info.Header.Get("X-Consul-KnownLeader"))
		require.Equal(t, "0", info.Header.Get("X-Consul-LastContact"))

		renewed := n.Send("PUT", "/v1/session/renew/"+id.ID, "")
		require.Equal(t, 200, renewed.Status)
		require.Equal(t, want, renewed.Body)
		list := n.Send("GET", "/v1/session/list", "")
		require.Equal(t, want, list.Body)
		reported, err := strconv.Atoi(list.Header.Get("X-Consul-Index"))
		require.NoError(t, err)
		require.Greater(t, reported, before, "the index decreased")
		before = reported
		require.Equal(t, want, n.Send("GET", "/v1/session/node/"+s[0].Node, "").Body)
		require.Equal(t, "[]", n.Send("GET", "/v1/session/node/other", "").Body)

		for range 2 {
			destroyed := n.Send("PUT", "/v1/session/destroy/"+id.ID, "")
			require.Equal(t, 200, destroyed.Status)
			require.Equal(t, "true", destroyed.Body)
		}
		gone := n.Send("GET", "/v1/session/info/"+id.ID, "")
		require.Equal(t, 200, gone.Status)
		require.Equal(t, "[]", gone.Body)
		require.Greater(t, indexIn(t, gone), indexIn(t, info))
		require.Equal(t, "[]", n.Send("GET", "/v1/session/list", "").Body)
		require.Equal(t, 404, n.Send("PUT", "/v1/session/renew/"+id.ID, "").Status)
	}
}

func TestSessionsThatAreRefused(t *testing.T) {
	n := serve(t, nil)
	for _, tc := range []struct {
		body   string
		status int
		text   string
	}{
		{"x", 400, "Invalid JSON in the request: invalid character 'x' looking for beginning of value"},
		{"[]", 400, "Invalid JSON in the request: expected an object"},
		{`{"Name":7}`, 400, `Invalid JSON in the request: "Name" cannot be a JSON number`},
		{`{"TTL":30}`, 400, `Invalid JSON in the request: "TTL" cannot be a JSON number`},
		{`{"TTL":"30"}`, 500, `Session TTL '30' invalid: time: missing unit in duration "30"`},
		{`{"TTL":"9s"}`, 500, "Invalid Session TTL '9s', must be between [10s=24h0m0s]"},
		{`{"TTL":"25h"}`, 500, "Invalid Session TTL '25h', must be between [10s=24h0m0s]"},
		{`{"TTL":"-1s"}`, 500, "Invalid Session TTL '-1s', must be between [10s=24h0m0s]"},
		{`{"Behavior":"keep"}`, 500, "Invalid Behavior setting 'keep'"},
		{`{"LockDelay":"x"}`, 400, `Request decode failed: LockDelay "x" is not a duration of 0 or more; give "15s", or a number of seconds: time: invalid duration "x"`},
		{`{"LockDelay":"-1s"}`, 400, `Request decode failed: LockDelay "-1s" is not a duration of 0 or more; give "15s", or a number of seconds: it is negative`},
		{`{"LockDelay":-1}`, 400, `Request decode failed: LockDelay -1 is not a duration of 0 or more; give "15s", or a number of seconds: it is negative`},
		{`{"LockDelay":true}`, 400, `Request decode failed: LockDelay true is not a duration of 0 or more; give "15s", or a number of seconds: json: cannot unmarshal bool into Go value of type float64`},
		{`{"Checks":["web"]}`, 500, "Missing check 'web' registration: only the check serfHealth can end a session here; give it a TTL instead"},
		{`{"NodeChecks":["serfHealth","web"]}`, 500, "Missing check 'web' registration: only the check serfHealth can end a session here; give it a TTL instead"},
		{`{"ServiceChecks":[{"ID":"web"}]}`, 500, "Missing check 'web' registration: only the check serfHealth can end a session here; give it a TTL instead"},
		{`{"ServiceChecks":"web"}`, 400, `Invalid JSON in the request: "ServiceChecks" cannot be a JSON string`},
		{`{"Namespace":"team"}`, 400, "Invalid session: namespaces and partitions do not exist here"},
		{`{"Node":"` + strings.Repeat("n", 257) + `"}`, 400, "Invalid Node: it has 257 bytes, and the limit is 256"},
		{`{"Name":"` + strings.Repeat("n", 257) + `"}`, 413, "too large: the session's name has 257 bytes, but the limit is 256"},
		{`{"Data":"` + strings.Repeat("AAAA", 1366) + `"}`, 413, "too large: the session's data has 4098 bytes, but the limit is 4096"},
		{`{"Data":"?"}`, 400, "Invalid JSON in the request: illegal base64 data at input byte 0"},
	} {
		got := n.Send("PUT", "/v1/session/create", tc.body)
		require.Equal(t, tc.text+"\n", got.Body, tc.body)
		require.Equal(t, tc.status, got.Status, tc.body)
	}
	require.Equal(t, "[]", n.Send("GET", "/v1/session/list", "").Body)
}

// Client's sessions keep all fields of backend.Session, and coexist with those of Consul's clients.
func TestSessionsOfOurClient(t *testing.T) {
	n := serve(t, nil)
	c := n.client()
	id := n.session(`{"Node":"b","TTL":"0.5m"}`)
	s, err := c.Session(t.Context(), id)
	require.NoError(t, err)
	require.Equal(t, 30*time.Second, s.TTL)
	made, err := c.CreateSession(t.Context(), backend.SessionOptions{LockDelay: time.Nanosecond, Data: []byte(`consul:{"Node":`)})
	require.NoError(t, err)
	require.Equal(t, time.Nanosecond, made.LockDelay)
	found, err := c.Session(t.Context(), made.ID)
	require.NoError(t, err)
	require.Equal(t, made, found)
	require.Contains(t, n.Send("GET", "/v1/session/info/"+made.ID, "").Body, `"Node":"",`)
}

// TestBlockingSessions waits for a new session, for the end of a session, and for the wait to expire.
func TestBlockingSessions(t *testing.T) {
	withRestartable(t, func(l *restartable) {
		send := func(target string) (string, string) {
			rec := httptest.NewRecorder()
			l.ServeHTTP(rec, httptest.NewRequest("GET", target, nil))
			require.Equal(t, 200, rec.Code, rec.Body)
			return rec.Body.String(), rec.Header().Get("X-Consul-Index")
		}
		id := l.session("")
		number := func(index string) uint64 {
			n, err := strconv.ParseUint(index, 10, 64)
			assert.NoError(t, err)
			return n
		}
		for _, target := range []string{"/v1/session/list", "/v1/session/info/" + id, "/v1/session/node/a"} {
			before, index := send(target)
			start := time.Now()
			for _, query := range []string{"?index=1", "?index=0", ""} {
				body, _ := send(target + query)
				require.Equal(t, before, body)
				require.Zero(t, time.Since(start), query)
			}
			for query, wait := range map[string]time.Duration{"?index=" + index: defaultWait, "?wait=3s&index=" + index: 3 * time.Second} {
				start = time.Now()
				body, again := send(target + query)
				require.Equal(t, before, body)
				require.Equal(t, index, again)
				require.Equal(t, wait, time.Since(start), query)
			}
			// Another agent has issued this index for a different state.
			start = time.Now()
			body, again := send(fmt.Sprint(target, "?index=", number(index)+1))
			require.Equal(t, before, body)
			require.Greater(t, number(again), number(index)+1)
			require.Equal(t, pollInterval, time.Since(start))
		}
		waiting := func(target string, change func()) string {
			_, index := send(target)
			start := time.Now()
			done := make(chan string)
			for range 3 {
				go func() {
					body, reported := send(target + "?index=" + index)
					assert.Greater(t, number(reported), number(index), target)
					done <- body
				}()
			}
			synctest.Wait()
			require.Equal(t, 3, l.Stats().Waiting)
			require.Zero(t, l.Stats().InFlight, "a waiting query holds a data slot")
			change()
			body := <-done
			require.Equal(t, body, <-done)
			require.Equal(t, body, <-done)
			require.Equal(t, pollInterval, time.Since(start))
			return body
		}
		require.Equal(t, 2, strings.Count(waiting("/v1/session/list", func() { l.session("") }), `"ID"`))
		end := func() { require.NoError(t, l.store.DestroySession(t.Context(), id)) }
		require.Equal(t, "[]", waiting("/v1/session/info/"+id, end))
	})
}

// racingStore is a backend that runs a hook while it lists sessions.
type racingStore struct {
	*memory.Store
	meanwhile atomic.Pointer[func()]
}

func (b *racingStore) Sessions(ctx context.Context) ([]*backend.Session, error) {
	all, err := b.Store.Sessions(ctx)
	if meanwhile := b.meanwhile.Swap(nil); meanwhile != nil {
		(*meanwhile)()
	}
	return all, err
}

// A listing that misses a concurrently created session must not have that session's index.
func TestSessionMadeWhileListing(t *testing.T) {
	store := memory.New(backend.DefaultLimits())
	t.Cleanup(func() { require.NoError(t, store.Close()) })
	b := &racingStore{Store: store}
	n := serve(t, func(cfg *Config) { cfg.Backend = b })
	n.session("")
	another := func() { n.session("") }
	b.meanwhile.Store(&another)
	first := n.Send("GET", "/v1/session/list", "")
	require.Equal(t, 1, strings.Count(first.Body, `"ID"`))
	got := n.Send("GET", "/v1/session/list?wait=60s&index="+first.Header.Get("X-Consul-Index"), "")
	require.Equal(t, 2, strings.Count(got.Body, `"ID"`))
	require.NotEqual(t, first.Header.Get("X-Consul-Index"), got.Header.Get("X-Consul-Index"))
}

// A blocking query for sessions ends when its client disconnects or the backend fails.
func TestBlockingSessionsEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := memory.New(backend.DefaultLimits())
		h := New(Config{Backend: store, Admin: apitest.NewAdmin(), NodeName: "a"})
		ctx, cancel := context.WithCancel(t.Context())
		codes := make(chan int, 2)
		for _, ctx := range []context.Context{ctx, t.Context()} {
			go func() {
				rec := httptest.NewRecorder()
				h.ServeHTTP(rec, httptest.NewRequestWithContext(ctx, "GET", "/v1/session/list?index=5", nil))
				codes <- rec.Code
			}()
		}
		synctest.Wait()
		cancel()
		require.Equal(t, 503, <-codes)
		require.NoError(t, store.Close())
		require.Equal(t, 503, <-codes)
	})
}
