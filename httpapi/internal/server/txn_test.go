package server

import (
	"context"
	"encoding/base64"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/memory"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/apitest"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/wire"
)

// session creates a session as Consul's clients do, and returns its ID.
func (n *node) session(body string) string {
	n.t.Helper()
	got := n.Send("PUT", "/v1/session/create", body)
	require.Equal(n.t, 200, got.Status, got.Body)
	id := strings.TrimSuffix(strings.TrimPrefix(got.Body, `{"ID":"`), `"}`)
	require.Len(n.t, id, 36, got.Body)
	return id
}

// TestTransactionsOfConsulsClient sends what Consul's Go client sends, including null for the other kinds
// of operation. The memory store numbers its changes from 2, and the session takes the first number.
func TestTransactionsOfConsulsClient(t *testing.T) {
	n := serve(t, nil)
	s := n.session("")
	kv := func(verb, key, more string) string {
		return fmt.Sprintf(`{"KV":{"Verb":%q,"Key":%q,"Value":null,"Flags":0,"Index":0,"Session":""%s},"Node":null,"Service":null,"Check":null}`, verb, key, more)
	}
	result := func(key string, lock, create, modify int, more string) string {
		return fmt.Sprintf(`{"KV":{"LockIndex":%d,"Key":%q,"Flags":0,"Value":null,"CreateIndex":%d,"ModifyIndex":%d%s}}`, lock, key, create, modify, more)
	}
	for _, step := range []struct {
		name   string
		ops    []string
		status int
		want   string
	}{
		{"nothing", nil, 200, `{"Results":[],"Errors":null}`},
		{"set", []string{kv("set", "a/1", `,"Value":"aGVsbG8=","Flags":18446744073709551615`), kv("set", "a/2", "")}, 200,
			`{"Results":[{"KV":{"LockIndex":0,"Key":"a/1","Flags":18446744073709551615,"Value":null,"CreateIndex":3,"ModifyIndex":3}},` + result("a/2", 0, 4, 4, "") + `],"Errors":null}`},
		{"reads", []string{kv("get", "a/1", ""), kv("get-or-empty", "none", ""), kv("get-tree", "a/", ""), kv("check-index", "a/2", `,"Index":4`), kv("check-not-exists", "none", ""), kv("check-session", "a/2", "")}, 200,
			`{"Results":[{"KV":{"LockIndex":0,"Key":"a/1","Flags":18446744073709551615,"Value":"aGVsbG8=","CreateIndex":3,"ModifyIndex":3}},` +
				result("none", 0, 0, 0, "") +
				`,{"KV":{"LockIndex":0,"Key":"a/1","Flags":18446744073709551615,"Value":"aGVsbG8=","CreateIndex":3,"ModifyIndex":3}},` + result("a/2", 0, 4, 4, "") +
				`,` + result("a/2", 0, 4, 4, "") + `,` + result("a/2", 0, 4, 4, "") + `],"Errors":null}`},
		{"all that failed", []string{kv("set", "a/1", `,"Value":"d3Jvbmc="`), kv("get", "none", ""), kv("cas", "a/2", `,"Index":9`), kv("check-not-exists", "a/1", ""), kv("delete-cas", "a/2", `,"Index":3`), kv("lock", "a/2", `,"Session":"gone"`)}, 409,
			`{"Results":null,"Errors":[{"OpIndex":1,"What":"key \"none\" doesn't exist"},` +
				`{"OpIndex":2,"What":"key \"a/2\": index is stale: the modify index is 4 and should be 9; read the key and try again"},` +
				`{"OpIndex":3,"What":"key \"a/1\" exists"},` +
				`{"OpIndex":4,"What":"key \"a/2\": index is stale: the modify index is 4 and should be 3; read the key and try again"},` +
				`{"OpIndex":5,"What":"invalid session: key \"a/2\": the session \"gone\" has ended or never existed; create a new one"}]}`},
		{"lock", []string{kv("lock", "l", `,"Value":"bWU=","Session":"`+s+`"`), kv("check-session", "l", `,"Session":"`+s+`"`)}, 200,
			`{"Results":[` + strings.Replace(result("l", 1, 5, 5, `,"LockToken":5`), `"CreateIndex"`, `"Session":"`+s+`","CreateIndex"`, 1) + `,` +
				strings.Replace(result("l", 1, 5, 5, `,"LockToken":5`), `"CreateIndex"`, `"Session":"`+s+`","CreateIndex"`, 1) + `],"Errors":null}`},
		{"unlock", []string{kv("unlock", "l", `,"Session":"`+s+`"`)}, 200, `{"Results":[` + result("l", 1, 5, 6, "") + `],"Errors":null}`},
		{"unlock again", []string{kv("unlock", "l", `,"Session":"`+s+`"`)}, 409,
			`{"Results":null,"Errors":[{"OpIndex":0,"What":"key \"l\": lock isn't held, or is held by another session"}]}`},
		{"deletes", []string{kv("delete", "l", ""), kv("delete-cas", "a/2", `,"Index":4`), kv("delete-tree", "a/", "")}, 200, `{"Results":[],"Errors":null}`},
		{"lower-case names", []string{`{"kv":{"verb":"set","key":"low","value":"dg=="}}`}, 200, `{"Results":[` + result("low", 0, 10, 10, "") + `],"Errors":null}`},
	} {
		got := n.Send("PUT", "/v1/txn?dc=dc1", "["+strings.Join(step.ops, ",")+"]", "X-Consul-Token", "secret")
		require.Equal(t, step.want, got.Body, step.name)
		require.Equal(t, step.status, got.Status, step.name)
		require.Equal(t, "application/json", got.Header.Get("Content-Type"), step.name)
		require.Equal(t, step.name == "reads" || step.name == "nothing", got.Header.Get("X-Consul-KnownLeader") == "true", step.name)
	}
	require.Equal(t, `["low"]`, n.Send("GET", "/v1/kv/?keys", "").Body)
	for _, mode := range []string{"stale", "consistent"} {
		require.Equal(t, 200, n.Send("PUT", "/v1/txn?"+mode, `[{"KV":{"Verb":"get","Key":"low"}}]`).Status)
	}
}

// A rejected transaction changes nothing, whatever is wrong with it.
func TestTransactionsThatAreRefused(t *testing.T) {
	n := serve(t, nil)
	const set = `{"KV":{"Verb":"set","Key":"k","Value":"dg=="}}`
	ops := func(op string) string { return "[" + set + "," + op + "]" }
	for _, tc := range []struct{ body, text string }{
		{"", "Invalid JSON in the request: the body is empty"},
		{"[", "Invalid JSON in the request: unexpected end of input"},
		{"null", "Invalid JSON in the request: expected an array"},
		{set, "Invalid JSON in the request: expected an array"},
		{"[" + set + "] x", "Invalid JSON in the request: unexpected data after the array"},
		{"[" + strings.Replace(set, "k", "\xff", 1) + "]", "Invalid JSON in the request: a string has invalid UTF-8 or an unpaired surrogate"},
		{"[" + strings.Replace(set, "k", `\ud800`, 1) + "]", `Invalid JSON in the request: a string has invalid UTF-8 or an unpaired surrogate`},
		{ops("{}"), "operation 1 has no KV, the only kind of operation that exists here"},
		{ops("null"), "operation 1 has no KV, the only kind of operation that exists here"},
		{ops(`{"Node":{"Verb":"get","Node":{"Node":"a"}}}`), "operation 1 is of the kind Node: this agent supports only KV operations; leave it out"},
		{ops(`{"Service":{}}`), "operation 1 is of the kind Service: this agent supports only KV operations; leave it out"},
		{ops(`{"Check":{}}`), "operation 1 is of the kind Check: this agent supports only KV operations; leave it out"},
		{ops(`{"KV":{"Verb":"get","Key":"k"},"Intention":{}}`), "operation 1 is of the kind Intention: this agent supports only KV operations; leave it out"},
		{ops(`{"KV":{"Verb":"get","Key":"k","Namespace":"n"}}`), "operation 1 has a namespace or partition, which do not exist here"},
		{ops(`{"KV":{"Verb":"get","Key":"k","Partition":"n"}}`), "operation 1 has a namespace or partition, which do not exist here"},
		{ops(`{"KV":{"Verb":7}}`), `Invalid JSON in the request: "1.KV.Verb" cannot be a JSON number`},
		{ops(`{"KV":{"Verb":"set","Key":7}}`), `Invalid JSON in the request: "1.KV.Key" cannot be a JSON number`},
		{ops(`{"KV":{"Verb":"set","Key":"k","Value":"=="}}`), "Invalid JSON in the request: illegal base64 data at input byte 0"},
		{ops(`{"KV":{"Verb":"set","Key":"k","Value":7}}`), `Invalid JSON in the request: "1.KV.Value" cannot be a JSON number`},
		{ops(`{"KV":{"Verb":"set","Key":"k","Flags":-1}}`), `Invalid JSON in the request: "1.KV.Flags" cannot be a JSON number -1`},
		{ops(`{"KV":{"Verb":"set","Key":"k","Flags":18446744073709551616}}`), `Invalid JSON in the request: "1.KV.Flags" cannot be a JSON number 18446744073709551616`},
		{ops(`{"KV":{"Verb":"cas","Key":"k","Index":"1"}}`), `Invalid JSON in the request: "1.KV.Index" cannot be a JSON string`},
		{ops(`{"KV":{"Verb":"lock","Key":"k","Session":1}}`), `Invalid JSON in the request: "1.KV.Session" cannot be a JSON number`},
		{ops(`{"KV":{"Verb":"set","Key":"/k"}}`), `invalid: key "/k": operation 1: a key must not begin with '/'; remove the slash`},
		{ops(`{"KV":{"Verb":"set","Key":"a\u0000"}}`), `invalid: key "a\x00": operation 1: a key must not contain control characters; byte 1 is U+0000`},
	} {
		got := n.Send("PUT", "/v1/txn", tc.body)
		require.Equal(t, tc.text, strings.TrimSuffix(got.Body, "\n"), tc.body)
		require.Equal(t, 400, got.Status, tc.body)
	}
	require.Equal(t, 400, n.Send("PUT", "/v1/txn?stale&consistent", "["+set+"]").Status)
	require.Equal(t, 400, n.Send("PUT", "/v1/txn?ns=team", "["+set+"]").Status)

	many := n.Send("PUT", "/v1/txn", "["+strings.Repeat(set+",", backend.MaxTxnOps)+set+"]")
	require.Equal(t, 413, many.Status)
	require.Contains(t, many.Body, "too many operations")

	// The error has the same phrases whether a value or the whole body is too large.
	large := func(size int) string {
		return ops(`{"KV":{"Verb":"set","Key":"k","Value":"` + base64.StdEncoding.EncodeToString(make([]byte, size)) + `"}}`)
	}
	for _, body := range []string{large(DefaultMaxValueSize), large(4 << 20)} {
		requireTooLarge(t, n.Send("PUT", "/v1/txn", body))
		req, err := http.NewRequestWithContext(t.Context(), "PUT", n.URL+"/v1/txn", io.MultiReader(strings.NewReader(body)))
		require.NoError(t, err)
		resp, err := n.Client().Do(req)
		require.NoError(t, err)
		text, err := io.ReadAll(resp.Body)
		require.NoError(t, err)
		require.NoError(t, resp.Body.Close())
		requireTooLarge(t, apitest.Response{Status: resp.StatusCode, Body: string(text)})
	}
	small := serve(t, func(cfg *Config) { cfg.MaxValueSize = 100 })
	requireTooLarge(t, small.Send("PUT", "/v1/txn", large(101)))
	require.Equal(t, 200, small.Send("PUT", "/v1/txn", large(100)).Status)
	wide := serve(t, func(cfg *Config) { cfg.MaxValueSize = 2 << 20 })
	require.Equal(t, 200, wide.Send("PUT", "/v1/txn", large(1<<20)).Status)
	requireTooLarge(t, wide.Send("PUT", "/v1/txn", large(2<<20)))
	require.Equal(t, `[]`, n.Send("GET", "/v1/kv/?keys", "").Body, "a refused transaction changed something")
}

// requireTooLarge checks for the phrases that Vault and Terraform look for.
func requireTooLarge(t *testing.T, got apitest.Response) {
	t.Helper()
	require.Equal(t, 413, got.Status)
	for _, text := range []string{"Value exceeds", "is too large", "too large", "put failed due to value being too large"} {
		require.Contains(t, got.Body, text)
	}
}

// A transaction that keeps conflicting returns 409, with a body that Consul's clients can parse.
func TestTransactionThatKeepsConflicting(t *testing.T) {
	n := serve(t, func(cfg *Config) { cfg.Backend = conflicting{cfg.Backend} })
	got := n.Send("PUT", "/v1/txn", `[{"KV":{"Verb":"set","Key":"k"}}]`)
	require.Equal(t, 409, got.Status)
	require.Equal(t, `{"Results":null,"Errors":[{"OpIndex":0,"What":"transaction conflict: it lost"}]}`, got.Body)
	require.Equal(t, "transaction conflict", got.Header.Get(wire.HeaderErrorCode))
	_, err := n.client().Txn(t.Context(), nil)
	require.Equal(t, &backend.Error{Code: backend.TxnConflict, Message: "it lost"}, err)
	got = n.Send("DELETE", "/v1/kv/k?recurse", "")
	require.Equal(t, 409, got.Status)
}

// conflicting is a backend whose transactions always conflict.
type conflicting struct{ backend.Backend }

func (conflicting) Txn(_ context.Context, _ []backend.TxnOp) (*backend.TxnResult, error) {
	return nil, backend.Errorf(backend.TxnConflict, "", "it lost")
}

func (conflicting) Begin(_ context.Context, _ backend.TxOptions) (backend.Tx, error) {
	return nil, backend.Errorf(backend.TxnConflict, "", "it lost")
}

// /v1/chord/txn rejects unknown fields.
func TestInvalidNativeTransactions(t *testing.T) {
	n := serve(t, nil)
	for _, tc := range []struct{ body, text string }{
		{"", "Invalid JSON in the request: the body is empty"},
		{"[]", "Invalid JSON in the request: expected an object"},
		{`{"Ops":[{"Verb":"get","Key":"k","TTL":1}]}`, `Invalid JSON in the request: unknown field "TTL"`},
		{`{"Ops":[{"Verb":"set","Key":"k","ExpiresAfter":1}]}`, `Invalid JSON in the request: "Ops.0.ExpiresAfter" cannot be a JSON number`},
		{`{"Ops":[{"Verb":"set","Key":"k","ExpiresAfter":"x"}]}`, `Invalid JSON in the request: time: invalid duration "x"`},
		{`{"Ops":[{"Verb":"set","Key":"k","FenceToken":-1}]}`, `Invalid JSON in the request: "Ops.0.FenceToken" cannot be a JSON number -1`},
	} {
		got := n.Send("POST", "/v1/chord/txn", tc.body)
		require.Equal(t, tc.text+"\n", got.Body)
		require.Equal(t, 400, got.Status)
	}
	got := n.Send("POST", "/v1/chord/txn", `{"Ops":[{"Verb":"set","Key":"k"},{"Verb":"set","Key":"/k"},{"Verb":"get","Key":""}]}`)
	require.Equal(t, 400, got.Status)
	require.Equal(t, "2", got.Header.Get(wire.HeaderErrorOps))
	require.Equal(t, `{"Ops":[{"Op":1,"Code":1,"Key":"/k","Message":"a key must not begin with '/'; remove the slash"},`+
		`{"Op":2,"Code":1,"Message":"the key is empty; give a key of 1 to 2048 bytes"}]}`, got.Body)
	got = n.Send("POST", "/v1/chord/txn", strings.Repeat(" ", maxNativeTxnBody+1))
	require.Equal(t, 413, got.Status)
	require.Equal(t, `[]`, n.Send("GET", "/v1/kv/?keys", "").Body)
}

// The server reads no more large transactions at once than its budget allows, and a waiting one times out.
func TestLargeTransactionsTakeTurns(t *testing.T) {
	n := serve(t, nil)
	require.True(t, n.handler.bodies.free.TryAcquire(maxBodyBytes))
	body := `{"Ops":[{"Verb":"set","Key":"k","Value":"` + base64.StdEncoding.EncodeToString(make([]byte, maxTxnBody)) + `"}]}`
	r, got := httptest.NewRequest("POST", "/v1/chord/txn", strings.NewReader(body)), httptest.NewRecorder()
	r.Header.Set(wire.HeaderTimeout, "20ms")
	n.handler.ServeHTTP(got, r)
	require.Equal(t, 503, got.Code)
	require.Contains(t, got.Body.String(), "too many large uploads")
	require.Equal(t, 200, n.Send("POST", "/v1/chord/txn", `{"Ops":[{"Verb":"set","Key":"small"}]}`).Status)
	n.handler.bodies.free.Release(maxBodyBytes)
	require.Equal(t, 200, n.Send("POST", "/v1/chord/txn", body).Status)
	require.Equal(t, `["k","small"]`, n.Send("GET", "/v1/kv/?keys", "").Body)
}

// TestTxnErrorsRoundTrip sends an error with operation errors.
func TestTxnErrorsRoundTrip(t *testing.T) {
	want := &backend.Error{Code: backend.Conflict, Key: "ü\n", Message: "no\n", Answered: 1, Owners: 5}
	for i := range backend.MaxTxnOps {
		want.Ops = append(want.Ops, backend.OpError{Op: i, Code: backend.Code(i%int(backend.Internal) + 1), Key: "é" + strings.Repeat("k", 2000), Message: "because \"" + strings.Repeat("m", 100)})
	}
	n := serve(t, func(cfg *Config) { cfg.Backend = failing{cfg.Backend, want} })
	_, err := n.client().Txn(t.Context(), nil)
	require.Equal(t, want, err)
}

type failing struct {
	backend.Backend
	err error
}

func (f failing) Txn(context.Context, []backend.TxnOp) (*backend.TxnResult, error) { return nil, f.err }

func (f failing) Begin(context.Context, backend.TxOptions) (backend.Tx, error) { return nil, f.err }

// The client rejects keys that JSON cannot carry, instead of altering them.
func TestKeysThatJSONCannotCarry(t *testing.T) {
	n := serve(t, nil)
	_, err := n.client().Txn(t.Context(), []backend.TxnOp{{Verb: backend.VerbSet, Key: "a"}, {Verb: backend.VerbSet, Key: "\xff"}})
	require.ErrorIs(t, err, backend.ErrInvalid)
	require.Equal(t, `[]`, n.Send("GET", "/v1/kv/?keys", "").Body)
}

// The error names the capability that the backend lacks.
func TestMissingCapabilities(t *testing.T) {
	store := memory.New(backend.DefaultLimits())
	t.Cleanup(func() { require.NoError(t, store.Close()) })
	n := serve(t, func(cfg *Config) { cfg.Backend = apitest.WatchOnly{Backend: store, Watcher: store} })
	for target, lacks := range map[string]string{
		"PUT /v1/txn": "transactions", "POST /v1/chord/txn": "transactions", "POST /v1/chord/tx/begin": "transactions", "POST /v1/chord/tx/get": "transactions",
		"POST /v1/chord/fence": "fences", "PUT /v1/session/create": "sessions", "PUT /v1/session/renew/s": "sessions", "PUT /v1/session/destroy/s": "sessions",
		"GET /v1/session/info/s": "sessions", "GET /v1/session/list": "sessions", "GET /v1/session/node/a": "sessions",
		"PUT /v1/kv/k?acquire=s": "transactions, sessions", "PUT /v1/kv/k?release=s": "transactions, sessions",
	} {
		method, path, _ := strings.Cut(target, " ")
		got := n.Send(method, path, "[]")
		require.Equal(t, 400, got.Status, target)
		require.Equal(t, "the backend of this agent has no "+lacks+"\n", got.Body, target)
	}
	_, err := n.client().CreateSession(t.Context(), backend.SessionOptions{TTL: time.Minute})
	require.ErrorIs(t, err, backend.ErrInvalid)
	require.Equal(t, backend.CanWatch, n.client().Capabilities())
}

// As in Consul, an invalid operation is reported by its position, next to the operations that fail because
// of the state of their keys. Nothing changes.
func TestInvalidOperations(t *testing.T) {
	n := serve(t, nil)
	require.Equal(t, "true", n.Send("PUT", "/v1/kv/there", "v").Body)
	const (
		set     = `{"KV":{"Verb":"set","Key":"k","Value":"dg=="}}`
		get     = `{"KV":{"Verb":"get","Key":"none"}}`
		lock    = `{"KV":{"Verb":"lock","Key":"k"}}`
		unlock  = `{"KV":{"Verb":"unlock","Key":"k"}}`
		steal   = `{"KV":{"Verb":"steal","Key":"k"}}`
		keyless = `{"KV":{"Verb":"set"}}`
	)
	verbs := fmt.Sprint(backend.Verbs())
	for _, tc := range []struct{ ops, errors string }{
		{lock, `{"OpIndex":0,"What":"missing session"}`},
		{set + "," + unlock, `{"OpIndex":1,"What":"missing session"}`},
		{set + "," + steal, `{"OpIndex":1,"What":"unknown KV verb \"steal\"; the verbs are ` + verbs + `"}`},
		{keyless + "," + set, `{"OpIndex":0,"What":"Must provide key"}`},
		{get + "," + lock + "," + set + "," + get + "," + keyless, `{"OpIndex":0,"What":"key \"none\" doesn't exist"},{"OpIndex":1,"What":"missing session"},` +
			`{"OpIndex":3,"What":"key \"none\" doesn't exist"},{"OpIndex":4,"What":"Must provide key"}`},
		{lock + `,{"KV":{"Verb":"cas","Key":"there","Index":0}},{"KV":{"Verb":"check-index","Key":"none","Index":7}}`,
			`{"OpIndex":0,"What":"missing session"},{"OpIndex":1,"What":"key \"there\": index is stale: the modify index is 2 and should be 0; read the key and try again"},` +
				`{"OpIndex":2,"What":"key \"none\" doesn't exist"}`},
	} {
		got := n.Send("PUT", "/v1/txn", "["+tc.ops+"]")
		require.Equal(t, 409, got.Status, tc.ops)
		require.Equal(t, `{"Results":null,"Errors":[`+tc.errors+`]}`, got.Body, tc.ops)
		require.Equal(t, "invalid", got.Header.Get(wire.HeaderErrorCode), tc.ops)
	}
	got := n.Send("PUT", "/v1/txn", "["+lock+`,{"KV":{"Verb":"set","Key":"/k"}}]`)
	require.Equal(t, 400, got.Status)
	require.Contains(t, got.Body, "operation 1: a key must not begin with '/'")
	require.Equal(t, 413, n.Send("PUT", "/v1/txn", "["+lock+strings.Repeat(","+set, backend.MaxTxnOps)+"]").Status)
	require.Equal(t, `["there"]`, n.Send("GET", "/v1/kv/?keys", "").Body, "a failed transaction changed something")
}

// An invalid operation is reported even if the backend fails, because no retry could succeed.
func TestInvalidOperationWithAFailingBackend(t *testing.T) {
	n := serve(t, func(cfg *Config) { cfg.Backend = conflicting{cfg.Backend} })
	got := n.Send("PUT", "/v1/txn", `[{"KV":{"Verb":"set","Key":"k"}},{"KV":{"Verb":"lock","Key":"k"}}]`)
	require.Equal(t, 409, got.Status)
	require.Equal(t, `{"Results":null,"Errors":[{"OpIndex":1,"What":"missing session"}]}`, got.Body)
}

func TestTxnNamesTheLimitOnValues(t *testing.T) {
	n := serve(t, func(c *Config) { c.MaxValueSize = 2 })
	require.Contains(t, n.Send("POST", "/v1/chord/txn", `{"Ops":[{"Verb":"set","Key":"k","Value":"AAAA"}]}`).Body, "raise http_max_value_size")
}

// Consul ignores the fields that a verb does not use, and its clients send them.
func TestOnlyConsulTxnIgnoresUnusedFields(t *testing.T) {
	n := serve(t, nil)
	op := `{"Verb":"set","Key":"k","Index":7,"Session":"s"}`
	require.Equal(t, 200, n.Send("PUT", "/v1/txn", `[{"KV":`+op+`},{"KV":{"Verb":"delete","Key":"k","Value":"dg==","Flags":1}}]`).Status)
	require.Equal(t, 400, n.Send("POST", "/v1/chord/txn", `{"Ops":[`+op+`]}`).Status)
}
