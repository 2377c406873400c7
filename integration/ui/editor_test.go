package ui

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/httpapi"
)

func (r *ring) value(t *testing.T, key string) string {
	t.Helper()
	e, err := r.api.Get(t.Context(), key, backend.GetOptions{})
	require.NoError(t, err)
	return string(e.Value)
}

func (b *browser) typed() string { return eval[string](b, `document.querySelector("textarea").value`) }

// back goes back in the history. The page is loaded again, because openBrowser turns off the cache that would keep it.
func (b *browser) back() { b.navigate(200, chromedp.NavigateBack()) }

// backInTheEditor leaves an editor with unsaved text, and returns after someone else has changed the key.
func backInTheEditor(t *testing.T, r *ring, b *browser) {
	for name, leaveAndReturn := range map[string]func(){
		"back":   func() { b.press(200, "Members"); b.back() },
		"reload": func() { b.navigate(200, chromedp.Reload()) },
	} {
		r.put(t, name, "first")
		b.open("/ui/keys?key=" + name)
		b.fill("textarea", "mine")
		r.put(t, name, "theirs")
		leaveAndReturn()
		b.waitText("These are your unsaved changes. The stored version has changed")
		b.onPhone("draft", func() {})
		require.Equal(t, "mine", b.typed())
		b.press(409, "Save")
		require.Equal(t, "theirs", r.value(t, name))
		b.press(200, "Overwrite")
		b.waitText("Saved to a quorum of owners.")
		require.Equal(t, "mine", r.value(t, name))

		r.put(t, name, "later")
		b.navigate(200, chromedp.Reload())
		b.waitNoText("Saved", "unsaved")
		require.Equal(t, "later", b.typed(), "a saved draft is forgotten")
	}

	b.emulate("light", false)
	defer b.emulate("light", true)
	b.open("/ui/keys?key=back")
	b.do(chromedp.SendKeys(chromedp.CSS("textarea"), " and mine"))
	r.put(t, "back", "theirs")
	b.press(200, "Members")
	b.back()
	b.waitText("Download")
	require.Equal(t, "theirs", b.typed(), "without scripts, the text belongs to the version in the form")
}

func uploadThroughAConflict(t *testing.T, r *ring, b *browser) {
	const upload = "\x00\x01\x02\xff\xfe\r\nA\rB\x80"
	file := filepath.Join(t.TempDir(), "upload")
	require.NoError(t, os.WriteFile(file, []byte(upload), 0o600))
	r.put(t, "binary", "\xff")
	b.open("/ui/keys?key=binary")
	b.do(chromedp.SetUploadFiles(chromedp.CSS("input[type=file]"), []string{file}), chromedp.Click(chromedp.CSS("summary")))
	b.fill("input[name=lifetime]", "1d")
	b.press(400, "Save")
	b.waitText("Your new value of 11 bytes is not saved yet.")
	b.onPhone("upload", func() {})
	b.fill("input[name=lifetime]", "24h")
	r.put(t, "binary", "\xfe")
	b.press(409, "Save")
	b.navigate(200, chromedp.DoubleClick(chromedp.CSS("button.do")))
	b.waitText("Saved to a quorum of owners.", "TTL 24h")
	require.Equal(t, upload, r.value(t, "binary"))
}

// revokedWhileTyping checks that text survives the theme button, a revocation and a new login.
func revokedWhileTyping(t *testing.T, r *ring, b *browser) {
	admin, err := httpapi.NewClient(httpapi.ClientConfig{Addr: r.Members[0].HTTPAddr, Token: r.secret})
	require.NoError(t, err)
	defer admin.Close()
	logInWith := func(policy string) *httpapi.Token {
		token, err := admin.CreateToken(t.Context(), httpapi.TokenRequest{Policies: []string{policy}})
		require.NoError(t, err)
		b.fill("input[name=token]", token.SecretID)
		b.press(200, "Log in")
		return token
	}
	b.press(403, "Log out")
	first := logInWith("global-management")
	b.open(views["keys"])
	b.fill("textarea", "typed")
	b.click("Dark")
	b.waitUntil(`performance.getEntriesByName(new URL(".", location).href).length > 0`) // only the header was refreshed
	require.NoError(t, admin.DeleteToken(t.Context(), first.AccessorID))
	b.waitText("This page is out of date.", "Your token is no longer valid.", eval[string](b, "new Date(performance.timeOrigin).toLocaleTimeString()"))
	b.press(403, "Save")

	logInWith("payments") // It may not read the agent's status.
	require.Equal(t, "typed", b.typed())
	require.Equal(t, "dark", eval[string](b, "document.documentElement.dataset.theme"))
	b.press(200, "Save")
	b.waitText("Saved to a quorum of owners.")
	b.screenshot("narrow-token")
}
