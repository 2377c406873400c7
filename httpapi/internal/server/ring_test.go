package server

import (
	"context"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/wire"
)

// The response to a leave is empty, and the request gets the maximum timeout unless the client specifies
// one.
func TestLeaveInConsulsShape(t *testing.T) {
	n := serve(t, func(cfg *Config) { cfg.RequestTimeout, cfg.MaxTimeout = time.Minute, time.Hour })
	var within time.Duration
	n.admin.OnLeave = func(ctx context.Context) error {
		deadline, _ := ctx.Deadline()
		within = time.Until(deadline)
		return nil
	}
	got := n.Send("PUT", "/v1/agent/leave", "")
	require.Greater(t, within, 59*time.Minute)
	require.Equal(t, 200, got.Status)
	require.Empty(t, got.Body)
	require.Equal(t, "1h0m0s", got.Header.Get(wire.HeaderTimeout))
	require.Equal(t, "1m0s", n.Send("GET", "/v1/ring", "").Header.Get(wire.HeaderTimeout))
	require.NoError(t, n.client().Leave(t.Context()))

	n.admin.OnLeave = func(context.Context) error {
		return backend.Errorf(backend.Invalid, "", "this is the last member")
	}
	got = n.Send("PUT", "/v1/agent/leave", "")
	require.Equal(t, 400, got.Status)
	require.Equal(t, "this is the last member\n", got.Body)
}

// Leave waits as long as the caller's context allows, and no longer.
func TestLeaveOutlastsTheAgentsTimeout(t *testing.T) {
	calls := make(chan struct{}, 100)
	n := serve(t, func(cfg *Config) { cfg.MaxTimeout = 20 * time.Millisecond })
	n.admin.OnLeave = func(ctx context.Context) error {
		calls <- struct{}{}
		if len(calls) == 3 {
			return nil
		}
		<-ctx.Done()
		return ctx.Err()
	}
	require.NoError(t, n.client().Leave(context.Background()))
	require.Len(t, calls, 3)

	n.admin.OnLeave = func(ctx context.Context) error {
		<-ctx.Done()
		return ctx.Err()
	}
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	err := n.client().Leave(ctx)
	require.Contains(t, []backend.Code{backend.UnknownOutcome, backend.NoQuorum}, backend.CodeOf(err), "%v", err)
	require.ErrorIs(t, ctxErr(ctx), context.DeadlineExceeded)

	// A call that is not idempotent is not repeated.
	n.admin.OnRemove = func(ctx context.Context, _ ringadmin.RemoveRequest) (*ringadmin.RemoveReport, error) {
		calls <- struct{}{}
		<-ctx.Done()
		return nil, ctx.Err()
	}
	_, err = n.client().Remove(t.Context(), ringadmin.RemoveRequest{Names: []string{"b"}})
	require.ErrorIs(t, err, backend.ErrUnknownOutcome)
	require.Len(t, calls, 4)
}

// ctxErr waits until ctx is done, and returns its error.
func ctxErr(ctx context.Context) error {
	<-ctx.Done()
	return ctx.Err()
}

func TestForceLeaveIsRemove(t *testing.T) {
	n := serve(t, nil)
	var asked []ringadmin.RemoveRequest
	n.admin.OnRemove = func(_ context.Context, req ringadmin.RemoveRequest) (*ringadmin.RemoveReport, error) {
		asked = append(asked, req)
		if req.Names[0] == "alive" {
			return nil, backend.Errorf(backend.Invalid, "", `"alive" is alive; ask it to leave`)
		}
		return &ringadmin.RemoveReport{Epoch: 8}, nil
	}
	for _, target := range []string{"b", "b?prune", "two%20words", "a%2Fb", "../b"} {
		got := n.Send("PUT", "/v1/agent/force-leave/"+target, "")
		require.Equal(t, 200, got.Status, target)
		require.Empty(t, got.Body)
	}
	require.Equal(t, []ringadmin.RemoveRequest{
		{Names: []string{"b"}}, {Names: []string{"b"}}, {Names: []string{"two words"}}, {Names: []string{"a/b"}}, {Names: []string{"../b"}},
	}, asked)
	got := n.Send("PUT", "/v1/agent/force-leave/alive", "")
	require.Equal(t, 400, got.Status)
	require.Equal(t, "\"alive\" is alive; ask it to leave\n", got.Body)
	for _, target := range []string{"/v1/agent/force-leave/", "/v1/agent/force-leave"} {
		got := n.Send("PUT", target, "")
		require.Equal(t, 400, got.Status)
		require.Equal(t, "Missing node name\n", got.Body)
	}
	require.Len(t, asked, 6)
}

func TestRemoveRoundTrip(t *testing.T) {
	n := serve(t, nil)
	var asked ringadmin.RemoveRequest
	report := &ringadmin.RemoveReport{Epoch: 1<<53 + 1, Survivors: []string{"a", "\"d\" \u00e9"}, AtRisk: 0.125, Missing: []string{"d"}}
	n.admin.OnRemove = func(_ context.Context, req ringadmin.RemoveRequest) (*ringadmin.RemoveReport, error) {
		asked = req
		return report, nil
	}
	want := ringadmin.RemoveRequest{Names: []string{"b", "c\" d"}, Force: true, Confirm: true}
	got, err := n.client().Remove(t.Context(), want)
	require.NoError(t, err)
	require.Equal(t, report, got)
	require.Equal(t, want, asked)

	plain := n.Send("POST", "/v1/ring/remove", `{"names":["b"]}`)
	require.Equal(t, 200, plain.Status)
	require.Equal(t, `{"epoch":9007199254740993,"survivors":["a","\"d\" é"],"at_risk":0.125,"missing":["d"]}`, plain.Body)
	require.Equal(t, ringadmin.RemoveRequest{Names: []string{"b"}}, asked)
}

func TestVerifyRoundTrip(t *testing.T) {
	n := serve(t, nil)
	var asked ringadmin.VerifyQuery
	page := &ringadmin.VerifyPage{
		Keys: 10, Repaired: 1, Silent: []string{"d"}, Next: "k\u00e9\x00", More: true, Problems: []ringadmin.KeyProblem{
			{Key: "a\n<b>", Missing: []string{"b"}, Behind: []string{"c"}, Copies: 1, Owners: 3},
			{Key: "c", Behind: []string{"c"}, Copies: 2, Owners: 3, Error: "no quorum"},
		},
	}
	n.admin.OnVerify = func(_ context.Context, q ringadmin.VerifyQuery) (*ringadmin.VerifyPage, error) {
		asked = q
		return page, nil
	}
	want := ringadmin.VerifyQuery{After: "\x00\u00fc/", Limit: maxVerify, Repair: true}
	got, err := n.client().Verify(t.Context(), want)
	require.NoError(t, err)
	require.Equal(t, page, got)
	require.Equal(t, want, asked)
	require.Equal(t, 200, n.Send("POST", "/v1/ring/verify", "{}").Status)
	require.Zero(t, asked)
}

// A comparison that times out has changed nothing, but a repair may have.
func TestVerifyThatEndsEarly(t *testing.T) {
	n := serve(t, func(cfg *Config) { cfg.RequestTimeout = time.Millisecond })
	n.admin.OnVerify = func(ctx context.Context, _ ringadmin.VerifyQuery) (*ringadmin.VerifyPage, error) {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	for body, code := range map[string]backend.Code{`{}`: backend.NoQuorum, `{"repair":true}`: backend.UnknownOutcome} {
		require.Equal(t, code.String(), n.Send("POST", "/v1/ring/verify", body).Header.Get(wire.HeaderErrorCode))
	}
}

func TestDocumentsThatAreRefused(t *testing.T) {
	n := serve(t, nil)
	n.admin.OnRemove = func(context.Context, ringadmin.RemoveRequest) (*ringadmin.RemoveReport, error) {
		panic("a refused request was passed on")
	}
	n.admin.OnVerify = func(context.Context, ringadmin.VerifyQuery) (*ringadmin.VerifyPage, error) {
		panic("a refused request was passed on")
	}
	const remove, verify = "/v1/ring/remove", "/v1/ring/verify"
	for _, tc := range []struct{ target, body, text string }{
		{remove, ``, "Invalid JSON in the request: the body is empty"},
		{remove, " \n", "Invalid JSON in the request: the body is empty"},
		{remove, `{"names":["b"]`, "Invalid JSON in the request: unexpected end of input"},
		{remove, `{"names":["b"],"forse":true}`, `Invalid JSON in the request: unknown field "forse"`},
		{remove, `{"names":"b"}`, `Invalid JSON in the request: "names" cannot be a JSON string`},
		{remove, `["b"]`, "Invalid JSON in the request: expected an object"},
		{remove, `null`, "Invalid JSON in the request: expected an object"},
		{remove, `{"names":["b"]} {}`, "Invalid JSON in the request: unexpected data after the object"},
		{remove, `{"names":["b"]} x`, "Invalid JSON in the request: unexpected data after the object"},
		{remove, `names=b`, "Invalid JSON in the request: invalid character 'a' in literal null (expecting 'u')"},
		{remove, `{}`, `names is empty: say which members to remove, as in {"names":["a"]}`},
		{remove, `{"names":[]}`, `names is empty: say which members to remove, as in {"names":["a"]}`},
		{verify, `{"limit":"10"}`, `Invalid JSON in the request: "limit" cannot be a JSON string`},
		{verify, `{"limit":1.5}`, `Invalid JSON in the request: "limit" cannot be a JSON number 1.5`},
		{verify, `{"limit":-1}`, "limit is -1: give 1 to 10000 keys, or 0 for the default"},
		{verify, `{"limit":10001}`, "limit is 10001: give 1 to 10000 keys, or 0 for the default"},
	} {
		got := n.Send("POST", tc.target, tc.body)
		require.Equal(t, tc.text+"\n", got.Body, "%s %s", tc.target, tc.body)
		require.Equal(t, 400, got.Status)
		require.Equal(t, "invalid", got.Header.Get(wire.HeaderErrorCode))
	}

	fits := `{"names":["b"],"forse":"` + strings.Repeat("x", wire.MaxDocument-len(`{"names":["b"],"forse":""}`)) + `"}`
	require.Len(t, fits, wire.MaxDocument)
	require.Equal(t, 400, n.Send("POST", remove, fits).Status)
	for _, more := range []string{" ", strings.Repeat(" ", 4<<20)} {
		got := n.Send("POST", remove, fits+more)
		require.Equal(t, 413, got.Status)
		require.Equal(t, "too large: the request's JSON is too large: the limit is 524288 bytes\n", got.Body)
	}
	rec := httptest.NewRecorder()
	n.handler.ServeHTTP(rec, httptest.NewRequest("POST", verify, failingReader{}))
	require.Equal(t, 400, rec.Code)
	require.Contains(t, rec.Body.String(), "could not read the whole request")
}

// A foreign web page must not be able to make a browser change the ring.
func TestCrossSiteRingChanges(t *testing.T) {
	n := serve(t, nil)
	n.admin.OnLeave = func(context.Context) error { panic("left") }
	for target, method := range map[string]string{"/v1/agent/leave": "PUT", "/v1/agent/force-leave/b": "PUT", "/v1/ring/remove": "POST", "/v1/ring/verify": "POST"} {
		require.Equal(t, 403, n.Send(method, target, `{"names":["b"]}`, "Sec-Fetch-Site", "cross-site").Status, target)
	}
}
