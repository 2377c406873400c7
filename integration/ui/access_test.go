package ui

import (
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/httpapi"
)

// token returns the secret of a new token with a new policy.
func (r *ring) token(t *testing.T, policy, rules string) string {
	t.Helper()
	admin, err := httpapi.NewClient(httpapi.ClientConfig{Addr: r.Members[0].HTTPAddr, Token: r.secret})
	require.NoError(t, err)
	defer admin.Close()
	_, err = admin.PutPolicy(t.Context(), httpapi.Policy{Name: policy, Rules: rules})
	require.NoError(t, err)
	token, err := admin.CreateToken(t.Context(), httpapi.TokenRequest{Policies: []string{policy}})
	require.NoError(t, err)
	return token.SecretID
}

// access creates a policy and a token, checks that the secret is shown once, and revokes the token.
func access(t *testing.T, r *ring, b *browser) {
	inspect := func(name string) {
		require.Empty(t, eval[[]string](b, lowContrast), "%s: text that is hard to read", name)
		b.screenshot(name)
		b.onPhone(name, func() {})
	}
	b.fill("input[name=token]", r.secret)
	b.press(200, "Log in")
	b.press(200, "Access")
	b.press(200, "Policies")
	b.press(200, "New policy")
	b.fill("input[name=name]", "payments")
	b.fill("textarea", `key_prefix "config/" { policy = "read" }`)
	b.screenshot("new-policy")
	b.press(200, "Create policy")
	b.press(200, "Edit")
	b.fill("textarea", `key_prefix "config/" { policy = "write" }`)
	inspect("edit-policy")
	b.press(200, "Save policy")
	b.waitText("Saved.", `policy = "write"`)
	b.screenshot("policy")
	b.press(200, "All policies")
	inspect("policies")

	b.press(200, "Tokens")
	b.press(200, "New token")
	b.fill("input[name=description]", "payment service")
	b.fill("input[name=lifetime]", "720h")
	b.do(chromedp.Click(chromedp.CSS("input[value=payments]")))
	inspect("new-token")
	b.navigate(200, chromedp.DoubleClick(chromedp.CSS("main button.do")))
	b.waitText("Copy the secret now.")
	b.click("Dark")
	b.click("Light")
	inspect("secret")
	secret := eval[string](b, `document.querySelector("[data-secret] code").textContent`)
	client, err := httpapi.NewClient(httpapi.ClientConfig{Addr: r.Members[0].HTTPAddr, Token: secret})
	require.NoError(t, err)
	defer client.Close()
	own, err := client.Token(t.Context(), "self")
	require.NoError(t, err)
	require.Equal(t, "payment service", own.Description)

	b.navigate(200, chromedp.Reload())
	b.waitText("Three tokens.", "Anonymous Token")
	b.waitNoText(secret)
	inspect("tokens")
	b.press(200, "Revoke…")
	b.waitText("Revoke this token?", "payment service")
	b.screenshot("revoke")
	b.press(200, "Revoke token")
	b.waitText("Two tokens.", "The token is revoked.")
}

// anonymous logs in from the pages that show only what the anonymous token may see.
func anonymous(t *testing.T, r *ring, b *browser) {
	admin, err := httpapi.NewClient(httpapi.ClientConfig{Addr: r.Members[0].HTTPAddr, Token: r.secret})
	require.NoError(t, err)
	defer admin.Close()
	_, err = admin.PutPolicy(t.Context(), httpapi.Policy{Name: "status", Rules: `agent_prefix "" { policy = "read" }`})
	require.NoError(t, err)
	_, err = admin.ChangeToken(t.Context(), "00000000-0000-0000-0000-000000000002", httpapi.TokenRequest{Policies: []string{"status"}})
	require.NoError(t, err)
	for _, view := range []string{"Keys", "Sessions"} {
		b.press(200, "Log out")
		b.press(200, view)
		b.waitText("This token cannot see any")
		b.do(chromedp.Click(chromedp.Search(`//summary[.="Log in to see more"]`)))
		b.onPhone("anonymous-"+view, func() {})
		b.fill("input[name=token]", r.secret)
		b.press(200, "Log in")
		b.waitNoText("cannot see", "Log in")
	}
}
