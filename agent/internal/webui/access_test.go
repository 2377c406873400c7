package webui

import (
	"context"
	"fmt"
	"html"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/memory"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/httpapi"
)

// recordStore is a store that can also hold tokens and policies.
type recordStore struct {
	*memory.Store
	records *memory.Store
}

func (s recordStore) Record(ctx context.Context, name string, _ bool) (*backend.Entry, error) {
	return s.records.Get(ctx, name, backend.GetOptions{})
}

func (s recordStore) Records(ctx context.Context, prefix string) (*backend.ListResult, error) {
	return s.records.List(ctx, backend.ListQuery{Prefix: prefix, Values: true})
}

func (s recordStore) ChangeRecords(ctx context.Context, ops []backend.TxnOp) error {
	_, err := s.records.Txn(ctx, ops)
	return err
}

// upgraded is a ring whose level allows ACLs.
type upgraded struct{ three }

func (a upgraded) Status(ctx context.Context) (*ringadmin.Status, error) {
	s, err := a.three.Status(ctx)
	s.Level = 3
	return s, err
}

func openWithRecords(t *testing.T) *browser {
	store, records := memory.New(backend.DefaultLimits()), memory.New(backend.DefaultLimits())
	t.Cleanup(func() { require.NoError(t, records.Close()) })
	return serve(t, upgraded{}, store, recordStore{store, records})
}

// api returns a client of the browser's agent.
func (b *browser) api(secret string) *httpapi.Client {
	c, err := httpapi.NewClient(httpapi.ClientConfig{Addr: b.URL, Token: secret})
	require.NoError(b.t, err)
	b.t.Cleanup(func() { require.NoError(b.t, c.Close()) })
	return c
}

// openAsAdmin enables ACLs, and logs in with the first token.
func openAsAdmin(t *testing.T) (*browser, *httpapi.Token) {
	b := openWithRecords(t)
	first, err := b.api("").Bootstrap(t.Context())
	require.NoError(t, err)
	b.post("/ui/login", 200, "token", first.SecretID)
	return b, first
}

// capture returns what the group in pattern matches in page.
func capture(t *testing.T, pattern, page string) string {
	t.Helper()
	m := regexp.MustCompile(pattern).FindStringSubmatch(page)
	require.NotNil(t, m, "%s in %s", pattern, page)
	return html.UnescapeString(m[1])
}

func TestLogin(t *testing.T) {
	b := openWithRecords(t)
	first, err := b.api("").Bootstrap(t.Context())
	require.NoError(t, err)
	page := b.get("/ui/keys", 403)
	require.Contains(t, page, loginTitle)
	require.NotContains(t, page, "denied")
	require.NotContains(t, page, `role="alert"`)
	require.Contains(t, b.post("/ui/login", 403, "token", "wrong"), "The token was not accepted.")
	require.Contains(t, b.post("/ui/login", 200, "token", first.SecretID, "back", "/ui/keys"), "No keys yet.")
	require.NoError(t, b.api(first.SecretID).DeleteToken(t.Context(), first.AccessorID))
	require.Contains(t, b.get("/ui/keys", 403), "Your token is no longer valid.")
}

func TestAccessWithoutACLs(t *testing.T) {
	b := openWithRecords(t)
	for _, path := range []string{"/ui/tokens", "/ui/tokens?new", "/ui/policies", "/ui/policies?new"} {
		require.Contains(t, b.get(path, 200), "ACLs are not enabled.", path)
	}
	require.Contains(t, b.post("/ui/policies", 409, "name", "app"), "ACLs are not enabled.")
}

func TestTokens(t *testing.T) {
	b, first := openAsAdmin(t)
	accessor := capture(t, `name="accessor" value="(.*?)"`, b.get("/ui/tokens?new", 200))
	submit := func(status int, fields ...string) string {
		return b.post("/ui/tokens", status, append([]string{"accessor", accessor, "description", "<b>ci", "policy", "global-management"}, fields...)...)
	}
	page := submit(400, "lifetime", "30d")
	require.Contains(t, page, "The TTL must be a duration")
	require.Contains(t, page, `value="global-management" checked`, "the input is preserved")
	require.Contains(t, submit(400, "policy", "missing"), "No such ACL policy")
	require.Contains(t, b.post("/ui/tokens", 400, "accessor", accessor), "Choose at least one policy")
	submit(400, "accessor", "")

	secret := capture(t, `data-secret><code>(.*?)<`, submit(200, "lifetime", "24h"))
	own, err := b.api(secret).Token(t.Context(), "self")
	require.NoError(t, err)
	require.Equal(t, "<b>ci", own.Description)
	require.NotNil(t, own.ExpirationTime)

	again, list, ask := submit(409, "lifetime", "24h"), b.get("/ui/tokens", 200), b.get("/ui/tokens?revoke="+accessor, 200)
	require.Contains(t, again, "no second token was created")
	require.Contains(t, list, "Three tokens.", "including the anonymous one")
	require.Contains(t, ask, "Revoke this token?")
	for _, page := range []string{again, list, ask} {
		require.Contains(t, page, "&lt;b&gt;ci")
		require.NotContains(t, page, secret)
		require.NotContains(t, page, first.SecretID)
		require.NotContains(t, page, "logged out")
	}

	require.Equal(t, accessor, capture(t, `name="revoke" value="(.*?)"`, ask))
	require.Contains(t, b.post("/ui/tokens", 200, "revoke", accessor), "The token is revoked.")
	_, err = b.api(secret).Token(t.Context(), "self")
	require.Equal(t, backend.Unauthorized, backend.CodeOf(err))
	require.Contains(t, b.post("/ui/tokens", 200, "revoke", accessor), "This token no longer exists.")

	require.Contains(t, b.get("/ui/tokens?revoke="+first.AccessorID, 200), "You are logged in with this token")
	require.Contains(t, b.post("/ui/tokens", 403, "revoke", first.AccessorID), loginTitle)
}

// The response with the secret must not be cached, and another site must not be able to request it.
func TestSecretIsProtected(t *testing.T) {
	b, first := openAsAdmin(t)
	for _, c := range []struct {
		site   string
		status int
	}{{"cross-site", 403}, {"same-origin", 200}} {
		r := httptest.NewRequestWithContext(t.Context(), http.MethodPost, "/ui/tokens", strings.NewReader("policy=global-management&accessor=11111111-1111-4111-8111-111111111111"))
		r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
		r.Header.Set("Sec-Fetch-Site", c.site)
		r.AddCookie(&http.Cookie{Name: tokenCookie, Value: first.SecretID})
		w := httptest.NewRecorder()
		b.Config.Handler.ServeHTTP(w, r)
		require.Equal(t, c.status, w.Code, w.Body.String())
		require.Equal(t, "no-store", w.Header().Get("Cache-Control"))
	}
}

func TestRolesAndIdentities(t *testing.T) {
	b, first := openAsAdmin(t)
	api := b.api(first.SecretID)
	_, err := api.PutRole(t.Context(), httpapi.Role{Name: "ops", Policies: []httpapi.PolicyLink{{Name: "global-management"}}})
	require.NoError(t, err)
	_, err = api.CreateToken(t.Context(), httpapi.TokenRequest{
		ServiceIdentities: []httpapi.ServiceIdentity{{ServiceName: "web"}},
		NodeIdentities:    []httpapi.NodeIdentity{{NodeName: "a", Datacenter: "dc1"}},
	})
	require.NoError(t, err)
	form := b.get("/ui/tokens?new", 200)
	b.post("/ui/tokens", 200, "accessor", capture(t, `name="accessor" value="(.*?)"`, form), "role", capture(t, `name="role" value="(.*?)"`, form))
	list := b.get("/ui/tokens", 200)
	for _, want := range []string{"role</span> ops", "service</span> web", "node</span> a in dc1"} {
		require.Contains(t, list, want)
	}
	require.Contains(t, b.get("/ui/policies?name=global-management", 200), "one token</a> and the role ops")
}

func TestTokenPaging(t *testing.T) {
	b, first := openAsAdmin(t)
	api := b.api(first.SecretID)
	for i := range pageTokens {
		_, err := api.CreateToken(t.Context(), httpapi.TokenRequest{Description: fmt.Sprint("client ", i)})
		require.NoError(t, err)
	}
	page := b.get("/ui/tokens", 200)
	require.Equal(t, pageTokens, strings.Count(page, "<bdi>client "))
	page = b.get(root+capture(t, `rel="next" href="(.*?)"`, page), 200)
	require.Contains(t, page, "your token")
	require.NotContains(t, page, "<bdi>client ")
	require.NotContains(t, page, `rel="next"`)
	require.Contains(t, b.get("/ui/tokens?policy=global-management&page=99", 200), "One token with the policy")
	require.Contains(t, b.get("/ui/tokens?policy=none&page=-1", 200), "No tokens with the policy")
}

func TestPolicies(t *testing.T) {
	b, first := openAsAdmin(t)
	require.Contains(t, b.post("/ui/policies", 400, "name", "app", "rules", "key_prefix {{"), "key_prefix {{</textarea>")
	rules := "key_prefix \"app/\" {\r\n  policy = \"write\"\r\n}\r\n#" + strings.Repeat("=", smallForm/2)
	require.Contains(t, b.post("/ui/policies", 200, "name", "app", "rules", rules), "no tokens")
	p, err := b.api(first.SecretID).Policy(t.Context(), "app")
	require.NoError(t, err)
	require.Equal(t, strings.ReplaceAll(rules, "\r", ""), p.Rules)
	require.Contains(t, b.post("/ui/policies", 400, "name", "app", "rules", `acl = "write"`), "already exists")
	require.NotContains(t, b.get("/ui/policies?name=global-management", 200), "Delete…")

	id := capture(t, `name="delete" value="(.*?)"`, b.get("/ui/policies?name=app&ask=delete", 200))
	require.Contains(t, b.post("/ui/policies", 200, "delete", id), "The policy is deleted.")
	require.Contains(t, b.post("/ui/policies", 409, "delete", id), "already been deleted")
	require.Contains(t, b.get("/ui/policies?name=app", 200), "There is no policy with this name.")
}

// The views grant nothing beyond the permissions of the user's token.
func TestAccessNeedsPermission(t *testing.T) {
	b, first := openAsAdmin(t)
	api := b.api(first.SecretID)
	for level, status := range map[string]int{"deny": 403, "read": 200} {
		p, err := api.PutPolicy(t.Context(), httpapi.Policy{Name: level, Rules: fmt.Sprintf("agent_prefix \"\" { policy = \"read\" }\nacl = %q", level)})
		require.NoError(t, err)
		user, err := api.CreateToken(t.Context(), httpapi.TokenRequest{Policies: []string{level}})
		require.NoError(t, err)
		b.post("/ui/login", 200, "token", user.SecretID)
		for _, path := range []string{"/ui/tokens", "/ui/policies"} {
			require.Equal(t, status == 403, strings.Contains(b.get(path, status), "acl:read"))
			require.Contains(t, b.post(path, 403, "revoke", first.AccessorID, "delete", p.ID), "acl:write")
		}
	}
}

// logInWith logs in with a new token that has the given rules.
func (b *browser) logInWith(admin *httpapi.Token, name, rules string) string {
	api := b.api(admin.SecretID)
	_, err := api.PutPolicy(b.t.Context(), httpapi.Policy{Name: name, Rules: rules})
	require.NoError(b.t, err)
	user, err := api.CreateToken(b.t.Context(), httpapi.TokenRequest{Policies: []string{name}})
	require.NoError(b.t, err)
	return b.post("/ui/login", 200, "token", user.SecretID, "back", "./")
}

func TestHiddenDataIsNotReportedAsAbsent(t *testing.T) {
	b, first := openAsAdmin(t)
	api := b.api(first.SecretID)
	lock, err := api.Lock(t.Context(), backend.LockOptions{Key: "other/lock"})
	require.NoError(t, err)
	_, err = api.Put(t.Context(), "app/a", nil, backend.PutOptions{})
	require.NoError(t, err)
	require.Contains(t, b.get("/ui/keys?key=other/lock&ask=delete", 200), "Its holder will lose the lock")

	require.Contains(t, b.logInWith(first, "app", `key_prefix "app/" { policy = "write" }`), "There may be other keys here")
	require.Contains(t, b.get("/ui/keys?under=other/", 200), "This token cannot see any keys here.")
	require.NotContains(t, b.get("/ui/keys?under=app/", 200), "cannot see")
	require.Contains(t, b.get("/ui/keys?under=app/none/", 200), "Nothing here yet.")
	require.Contains(t, b.get("/ui/sessions", 200), "This token cannot see any sessions.")
	require.Contains(t, b.get("/ui/sessions?end="+lock.Session(), 200), "This token cannot see the session")
	require.Contains(t, b.post("/ui/keys?key=app/b", 200, "cas", "0", "value", "v"), "Saved")

	refusal := b.post("/ui/keys?key=other/b", 403, "cas", "0", "value", "typed")
	require.Contains(t, refusal, "typed</textarea>")
	_, body, _ := strings.Cut(refusal, "<main")
	require.Equal(t, 1, strings.Count(body, "Permission denied"))
	require.Contains(t, b.get("/ui/members", 403), "agent:read")
}

func TestEditPolicy(t *testing.T) {
	b, first := openAsAdmin(t)
	api := b.api(first.SecretID)
	p, err := api.PutPolicy(t.Context(), httpapi.Policy{Name: "app", Rules: `acl = "read"`, Datacenters: []string{"dc1"}})
	require.NoError(t, err)
	save := func(status int, form string) string {
		return b.post("/ui/policies", status, "id", p.ID, "cas", version(t, form), "name", "app", "rules", `operator = "read"`,
			"datacenter", capture(t, `name="datacenter" value="(.*?)"`, form))
	}
	form := b.get("/ui/policies?name=app&edit", 200)
	p.Rules = `acl = "deny"`
	_, err = api.PutPolicy(t.Context(), *p)
	require.NoError(t, err)

	form = save(409, form)
	require.Equal(t, p.Rules, capture(t, `<pre>(.*?)</pre>`, form))
	require.Equal(t, `operator = "read"`, capture(t, `\n(.*?)</textarea>`, form))
	require.Contains(t, save(200, form), "Saved.")
	require.Contains(t, save(200, form), "Saved.", "saving twice is no conflict")
	stored, err := api.Policy(t.Context(), "app")
	require.NoError(t, err)
	require.Equal(t, []any{p.ID, `operator = "read"`, p.Datacenters}, []any{stored.ID, stored.Rules, stored.Datacenters})

	require.NoError(t, api.DeletePolicy(t.Context(), p.ID))
	require.Contains(t, save(409, form), "The policy was deleted after you opened it.")
}
