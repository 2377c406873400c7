package ui

import (
	"context"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/harness/cluster"
)

// TestDrafts checks when unsaved text comes back, and when it does not. It goes through a proxy that serves the agent
// below any path prefix.
func TestDrafts(t *testing.T) {
	c, err := cluster.New(cluster.Config{Binary: agentBinary, Dir: t.TempDir(), Members: 1, Patience: limit})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	require.NoError(t, c.Start(t.Context()))
	r := &ring{Cluster: c}
	r.api, err = c.Members[0].Client()
	require.NoError(t, err)
	forward := &httputil.ReverseProxy{Rewrite: func(p *httputil.ProxyRequest) {
		_, p.Out.URL.Path, _ = strings.Cut(p.In.URL.Path[1:], "/")
		p.SetURL(&url.URL{Scheme: "http", Host: c.Members[0].HTTPAddr})
		p.Out.Host = p.In.Host
	}}
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		// Otherwise a quick response closes the request's body before the proxy has found its end, and the proxy drops the response.
		_ = http.NewResponseController(w).EnableFullDuplex()
		forward.ServeHTTP(w, r)
	}))
	t.Cleanup(proxy.Close)
	b := openBrowser(t, proxy.Listener.Addr().String()+"/first", chromedp.Flag("disable-back-forward-cache", false))
	for _, one := range []struct {
		name string
		do   func(t *testing.T, r *ring, b *browser)
	}{
		{"another save", anotherSave}, {"reload of an answer", reloadOfAnAnswer}, {"deleted key", draftOfADeletedKey},
		{"refused save", refusedSave}, {"back after a save", backAfterASave}, {"logout", logoutOfOneRing},
		{"anonymous", anonymous},
	} {
		require.True(t, t.Run(one.name, func(t *testing.T) {
			b.t = t
			one.do(t, r, b)
		}))
	}
}

// anotherSave checks that a save ends the draft of its own key, and no other.
func anotherSave(t *testing.T, r *ring, b *browser) {
	r.put(t, "left", "first")
	b.open("/ui/keys?key=left")
	b.fill("textarea", "mine")
	r.put(t, "left", "theirs")
	b.press(409, "Save")

	file := filepath.Join(t.TempDir(), "upload")
	require.NoError(t, os.WriteFile(file, []byte("uploaded"), 0o600))
	r.put(t, "replaced", "first")
	b.open("/ui/keys?key=replaced")
	b.press(200, "Bytes")
	b.do(chromedp.SetUploadFiles(chromedp.CSS("input[type=file]"), []string{file}))
	b.press(200, "Save")
	b.open("/ui/keys?key=left")
	require.Equal(t, "mine", b.typed())

	b.press(200, "Bytes")
	b.do(chromedp.SetUploadFiles(chromedp.CSS("input[type=file]"), []string{file}))
	b.press(200, "Save")
	require.Equal(t, "uploaded", b.typed())
	b.waitText("Saved to a quorum of owners.")
}

// reloadOfAnAnswer goes on typing on a page that has answered a form.
func reloadOfAnAnswer(t *testing.T, r *ring, b *browser) {
	b.open("/ui/keys?under=new/")
	b.fill("input[name=key]", "/slash")
	b.fill("textarea", "early")
	b.press(400, "Create")
	b.fill("input[name=key]", "new/key")
	b.fill("textarea", "late")
	b.navigate(200, chromedp.Reload())
	require.Equal(t, "late", b.typed())

	r.put(t, "new/key", "theirs")
	b.press(409, "Create")
	b.navigate(200, chromedp.Reload())
	require.Equal(t, "late", b.typed())
	b.press(409, "Create")
	b.press(200, "Overwrite")
	b.open("/ui/keys?under=new/")
	require.Empty(t, b.typed())
}

func draftOfADeletedKey(t *testing.T, r *ring, b *browser) {
	r.put(t, "gone", "first")
	b.open("/ui/keys?key=gone")
	b.fill("textarea", "mine")
	b.press(200, "Delete…")
	b.press(200, "Delete key")
	b.open("/ui/keys?key=gone")
	require.Empty(t, b.typed(), "the user has deleted the key")

	r.put(t, "gone", "second")
	b.open("/ui/keys?key=gone")
	b.fill("textarea", "mine")
	require.NoError(t, r.api.Delete(t.Context(), "gone", backend.DeleteOptions{}))
	b.navigate(200, chromedp.Reload())
	require.Equal(t, "mine", b.typed(), "someone else has deleted the key")
	b.waitText("The key has been deleted since you began them.")
	b.onPhone("draft-of-deleted", func() {})
	b.press(409, "Create")
	b.press(200, "Overwrite")
	require.Equal(t, "mine", r.value(t, "gone"))
}

// refusedSave goes on typing on the page that asks for a token. It leaves the browser logged in.
func refusedSave(t *testing.T, r *ring, b *browser) {
	r.put(t, "refused", "first")
	first, err := r.api.Bootstrap(t.Context())
	require.NoError(t, err)
	r.secret = first.SecretID
	b.navigate(403, chromedp.Navigate(b.url+"/ui/keys?key=refused"))
	b.fill("input[name=token]", r.token(t, "reader", `key_prefix "" { policy = "read" } key "other" { policy = "write" }`))
	b.press(200, "Log in")
	b.fill("textarea", "early")
	b.press(403, "Save")
	b.fill("textarea", "late")
	b.onPhone("refused", func() {})
	b.fill("input[name=token]", r.secret)
	b.press(200, "Log in")
	require.Equal(t, "late", b.typed())
	b.press(200, "Save")
}

// backAfterASave returns to a form that has created a token, and creates another.
func backAfterASave(t *testing.T, r *ring, b *browser) {
	b.open("/ui/tokens?new")
	for _, description := range []string{"one", "two"} {
		b.fill("input[name=description]", description)
		b.do(chromedp.Click(chromedp.CSS("input[value=reader]")))
		b.press(200, "Create token")
		b.waitText("Copy the secret now.", description)
		eval[bool](b, "history.back(), true")
		b.waitUntil(`document.readyState === "complete" && document.querySelector("input[name=description]")?.value === ""`)
	}

	// Chromium does not cache a page that a form has left, so stand in for a browser that does.
	const accessor = `document.querySelector("input[name=accessor]").value`
	used := eval[string](b, accessor)
	eval[bool](b, `document.querySelector("main form").dispatchEvent(new Event("submit"))`)
	b.navigate(200, func(ctx context.Context, target *chromedp.Target) (none chromedp.Void, err error) {
		_, err = chromedp.Evaluate[bool](`dispatchEvent(new PageTransitionEvent("pageshow", { persisted: true }))`)(ctx, target)
		return none, err
	})
	require.NotEqual(t, used, eval[string](b, accessor))
}

func logoutOfOneRing(t *testing.T, r *ring, b *browser) {
	first := b.url
	second := strings.TrimSuffix(first, "first") + "second"
	logInAt := func(prefix string) {
		b.url = prefix
		b.navigate(403, chromedp.Navigate(b.url+"/ui/keys?key=out"))
		b.fill("input[name=token]", r.secret)
		b.press(200, "Log in")
	}
	b.open("/ui/keys?key=out")
	b.fill("textarea", "first")
	logInAt(second)
	b.fill("textarea", "second")
	b.press(403, "Log out")
	logInAt(second)
	require.Empty(t, b.typed())
	b.url = first
	b.open("/ui/keys?key=out")
	require.Equal(t, "first", b.typed())
}
