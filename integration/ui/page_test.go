package ui

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/httpapi"
	"github.com/chord-plugin/chord-plugin/internal/harness/cluster"
)

const key = "config/payments"

var memberNames = []string{"oslo", "lima", "quito", "kyoto", "accra", "delhi"}

// views maps every view to its URL.
var views = map[string]string{"ring": "/ui/?key=" + key, "keys": "/ui/keys?key=" + key, "sessions": "/ui/sessions", "members": "/ui/members", "now": "/ui/now", "backups": "/ui/backups"}

// ring is the ring under test: five members, and a sixth that joins at the end.
type ring struct {
	*cluster.Cluster
	api *httpapi.Client
	// secret belongs to the first token, once ACLs are enabled.
	secret string
}

func startRing(t *testing.T) *ring {
	c, err := cluster.New(cluster.Config{Binary: agentBinary, Dir: t.TempDir(), Members: 6, Founders: 5, Patience: limit})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	for i, name := range memberNames {
		c.Members[i].Name = name
	}
	require.NoError(t, c.Start(t.Context()))
	api, err := c.Members[0].Client()
	require.NoError(t, err)
	return &ring{Cluster: c, api: api}
}

func (r *ring) put(t *testing.T, key, value string) {
	t.Helper()
	_, err := r.api.Put(t.Context(), key, []byte(value), backend.PutOptions{})
	require.NoError(t, err)
}

// TestPage walks through the web UI as a user would, starting from an empty ring.
func TestPage(t *testing.T) {
	r := startRing(t)
	b := openBrowser(t, r.Members[0].HTTPAddr)
	for _, one := range []struct {
		name string
		do   func(t *testing.T, r *ring, b *browser)
	}{
		{"write and find a key", writeAndFind}, {"conflict", conflict}, {"back in the editor", backInTheEditor}, {"upload", uploadThroughAConflict},
		{"invalid JSON", invalidJSON}, {"hostile text", hostileText}, {"delete", deleteFolder}, {"sessions", sessions},
		{"now", now}, {"members", members}, {"without scripts", withoutScripts}, {"themes", themes}, {"phone", phone}, {"a member fails", memberFails}, {"a member joins", memberJoins}, {"log in", logIn}, {"tokens and policies", access},
		{"revoked while typing", revokedWhileTyping},
	} {
		require.True(t, t.Run(one.name, func(t *testing.T) {
			b.t = t
			one.do(t, r, b)
		}))
	}
}

func writeAndFind(t *testing.T, r *ring, b *browser) {
	b.open("/")
	b.waitText("The ring can tolerate two failures.")
	b.press(200, "Keys")
	b.waitText("No keys yet.")
	b.screenshot("empty")
	b.fill("input[name=key]", key)
	b.fill("textarea", `{"currency": "EUR", "retries": 3}`)
	b.press(200, "Create")
	b.waitText(key, "Saved to a quorum of owners.")
	b.press(200, "JSON")
	b.waitText(`"currency": "EUR",`)
	b.press(200, "Ring")
	b.fill("input[name=key]", key)
	b.press(200, "Find")
	b.waitText("Open "+key, "one circle per member")
	b.do(chromedp.WaitReady(chromedp.CSS(".disc .note:not(.open)"))) // an owner is up to date
	require.Equal(t, 5, eval[int](b, `document.querySelectorAll(".disc .note").length`), "each owner is shown")
	b.screenshot("ring")
	b.press(200, "Open "+key)
	e, err := r.api.Get(t.Context(), key, backend.GetOptions{})
	require.NoError(t, err)
	require.Equal(t, `{"currency": "EUR", "retries": 3}`, string(e.Value))
}

func conflict(t *testing.T, r *ring, b *browser) {
	b.open("/ui/keys?key=" + key)
	b.fill("textarea", `{"currency": "EUR", "retries": 5}`)
	r.put(t, key, `{"currency": "USD", "retries": 3}`)
	b.press(409, "Save")
	b.waitText("Edit conflict", `"currency": "USD"`, `"retries": 5`)
	b.screenshot("conflict")
	b.press(200, "Overwrite")
	b.waitText("Saved to a quorum of owners.")
	e, err := r.api.Get(t.Context(), key, backend.GetOptions{})
	require.NoError(t, err)
	require.Equal(t, `{"currency": "EUR", "retries": 5}`, string(e.Value))
}

// invalidJSON checks that the editor marks broken JSON while it is typed, and no other text.
func invalidJSON(t *testing.T, r *ring, b *browser) {
	const mark = "This is not valid JSON"
	b.open("/ui/keys?key=" + key)
	b.waitNoText(mark)
	b.fill("textarea", `"retries": 5}`)
	b.waitText(mark)
	b.screenshot("invalid-json")

	b.open("/ui/keys?key=settings")
	for text, marked := range map[string]bool{`{"a": 1,}`: true, `[1, 2`: true, `{"a": 1}`: false, "[main]": false, "{{ .Name }}": false, "text": false} {
		b.fill("textarea", text)
		require.Equal(t, marked, strings.Contains(eval[string](b, "document.body.innerText"), mark), text)
	}
	b.fill("textarea", "{")
	b.press(200, "Create")
	b.waitText("Saved to a quorum of owners.", mark)
	require.NoError(t, r.api.Delete(t.Context(), "settings", backend.DeleteOptions{}))
}

// hostileText checks that markup in names and values is shown as text, and that its links work.
func hostileText(t *testing.T, r *ring, b *browser) {
	for _, name := range []string{`<script>alert(1)</script>`, `"><img src=x onerror=alert(2)>`, `javascript:alert(3)`} {
		value := `</textarea><script>alert("` + name + `")</script><svg onload=alert(4)>`
		r.put(t, "hostile-"+name, value)
		b.open("/ui/keys?starts=hostile-")
		b.waitText("hostile-" + name[:strings.IndexByte(name+"/", '/')])
		b.open("/ui/keys")
		b.fill("input[name=starts]", "hostile-"+name)
		b.press(200, "List")
		b.do(chromedp.WaitVisible(chromedp.CSS(".list a")))
		b.navigate(200, chromedp.Click(chromedp.CSS(".list a")))
		if strings.Contains(name, "</") { // the slash puts it in a folder
			b.navigate(200, chromedp.Click(chromedp.CSS(".list a")))
		}
		b.waitText("hostile-" + name)
		require.Equal(t, value, eval[string](b, `document.querySelector("textarea").value`))
		require.Equal(t, 1, eval[int](b, `document.scripts.length`))
		require.Zero(t, eval[int](b, `document.querySelectorAll("img, svg[onload]").length`))
		b.screenshot("hostile")
		b.press(200, "Show owners")
		b.waitText("Open hostile-" + name)
	}
}

func deleteFolder(t *testing.T, r *ring, b *browser) {
	for i := range 60 {
		r.put(t, fmt.Sprintf("old/%02d", i), "x")
	}
	b.open("/ui/keys")
	b.screenshot("folders")
	b.open("/ui/keys?under=old/")
	b.press(200, "Next page")
	b.waitText("59")
	b.press(200, "Delete folder…")
	b.waitText("Delete 60 keys?")
	b.screenshot("delete-folder")
	b.fill("input[name=confirm]", "old/")
	b.press(200, "Delete")
	b.waitText("New key")
	left, err := r.api.List(t.Context(), backend.ListQuery{Prefix: "old/"})
	require.NoError(t, err)
	require.Empty(t, left.Items)
}

func sessions(t *testing.T, r *ring, b *browser) {
	b.open("/ui/sessions")
	b.waitText("No sessions or locks.")
	for _, name := range []string{"jobs/nightly", "leader"} {
		_, err := r.api.Lock(t.Context(), backend.LockOptions{Key: name, Value: []byte("v")})
		require.NoError(t, err)
	}
	b.waitText("Two locks are held.", "jobs/nightly", "leader")
	b.screenshot("sessions")
	b.press(200, "Destroy…")
	b.waitText("These locks will be released:")
	b.screenshot("end-session")
	b.press(200, "Destroy session")
	b.waitText("One lock is held.")
}

func now(t *testing.T, r *ring, b *browser) {
	b.open("/ui/now")
	ctx, stop := context.WithCancel(t.Context())
	busy := make(chan error, 1)
	go func() {
		for i := 0; ; i++ {
			if _, err := r.api.Put(ctx, fmt.Sprintf("busy/%03d", i%1000), []byte("x"), backend.PutOptions{}); err != nil {
				busy <- err
				return
			}
		}
	}()
	b.waitText("requests per second, no errors.")
	b.do(chromedp.WaitReady(chromedp.CSS(`.graphs path[d*="L"]`)))
	b.screenshot("now")
	stop()
	require.ErrorIs(t, <-busy, context.Canceled)
}

func members(_ *testing.T, _ *ring, b *browser) {
	b.open("/ui/members")
	for _, name := range []string{"oslo", "lima", "quito", "kyoto", "accra"} {
		b.waitText(name)
	}
	b.waitNoText("No status available.", "not measured", "estimate")
	b.screenshot("members")
}

// withoutScripts checks that everything except auto-refresh works without JavaScript.
func withoutScripts(_ *testing.T, _ *ring, b *browser) {
	b.emulate("light", false)
	defer b.emulate("light", true)
	for _, path := range views {
		b.open(path)
	}
	b.open("/ui/keys?under=plain/")
	b.fill("input[name=key]", "plain/key")
	b.fill("textarea", "written without a script")
	b.press(200, "Create")
	b.waitText("Saved to a quorum of owners.")
	b.press(200, "Delete…")
	b.press(200, "Delete key")
	b.open("/ui/keys?key=plain/key")
	b.waitText("Key not found.")
}

func themes(t *testing.T, _ *ring, b *browser) {
	paper := func() string { return eval[string](b, "getComputedStyle(document.body).backgroundColor") }
	const light, dark = "rgb(230, 239, 235)", "rgb(12, 25, 24)"
	for scheme, want := range map[string]string{"dark": dark, "light": light} {
		b.emulate(scheme, true)
		for name, path := range views {
			b.open(path)
			require.Equal(t, want, paper())
			require.Empty(t, eval[[]string](b, lowContrast), "%s, %s: text that is hard to read", name, scheme)
			b.screenshot(name + "-" + scheme)
		}
	}
	b.emulate("light", true)
	b.click("Dark")
	require.Equal(t, dark, paper(), "the user's choice overrides the system's")
	b.click("Light")
	require.Equal(t, light, paper())
}

func phone(t *testing.T, _ *ring, b *browser) {
	for name, path := range views {
		b.onPhone(name, func() { b.open(path) })
	}
	onScreen := func(selector string) {
		require.Less(t, eval[float64](b, `document.querySelector("`+selector+`").getBoundingClientRect().bottom`), 844.0, selector)
	}
	b.onPhone("owners", func() {
		b.open(views["keys"])
		b.press(200, "Show owners")
		onScreen(".owners")
	})
	b.onPhone("delete-folder", func() {
		b.open("/ui/keys?under=busy/")
		b.press(200, "Delete folder…")
		onScreen("input[name=confirm]")
	})
}

// memberFails checks that the UI shows a member failing and returning.
func memberFails(t *testing.T, r *ring, b *browser) {
	b.open(views["ring"])
	b.waitText("The ring can tolerate two failures.")
	require.NoError(t, r.Members[2].Kill())
	b.waitText("quito is down. The ring can tolerate one more failure.", "Down for ")
	b.screenshot("dead")
	b.press(200, "Members")
	b.waitText("Four of five members are alive.", "Remove…", "No status available.")
	b.screenshot("members-dead")
	b.press(200, "Remove…")
	b.waitText("Remove quito from the ring?")
	b.press(200, "Cancel")
	require.NoError(t, r.Members[2].Restart(t.Context()))
	b.waitText("Five members, all alive.")
	b.press(200, "Activity")
	b.waitText("quito failed.", "quito rejoined.")
	b.screenshot("now-events")
	b.onPhone("now-events", func() {})
}

// memberJoins checks that the UI shows the progress of a ring change.
func memberJoins(t *testing.T, r *ring, b *browser) {
	for i := range 40 {
		r.put(t, fmt.Sprintf("large/%02d", i), strings.Repeat("x", 100<<10))
	}
	b.open(views["ring"])
	r.Members[5].ExtraArgs = []string{"-sync-rate", "100KiB"}
	require.NoError(t, r.Members[5].Start())
	b.waitText("delhi is joining. It has ")
	b.screenshot("joining")
}

// logIn checks that the UI requires a token once ACLs are enabled, and forgets it on logout.
func logIn(t *testing.T, r *ring, b *browser) {
	b.press(200, "Access")
	b.waitText("ACLs are not enabled.")
	b.screenshot("no-acls")
	first, err := r.api.Bootstrap(t.Context())
	require.NoError(t, err)
	r.secret = first.SecretID
	b.navigate(403, chromedp.Navigate(b.url+views["keys"]))
	b.waitText("This ring requires a token.")
	b.waitNoText("denied")
	b.screenshot("log-in")
	b.fill("input[name=token]", "wrong")
	b.press(403, "Log in")
	b.waitText("The token was not accepted.")
	b.screenshot("log-in-failed")
	b.fill("input[name=token]", first.SecretID)
	b.press(200, "Log in")
	b.waitText(key, "modified")
	require.True(t, eval[bool](b, `(() => {
		const header = document.querySelector("header");
		header.style.fontFamily = header.querySelector(".brand").style.fontFamily = "DejaVu Sans";
		header.querySelector(".brand span").textContent = "production-eu-west-1 chord-plugin-0";
		header.querySelector(".pulse").append(" or a zone");
		return header.querySelector(".logout").offsetTop < header.querySelector(".brand").getBoundingClientRect().bottom;
	})()`), "with a wide font and long names, the logout button stays in the first row")
	require.Empty(t, eval[string](b, "document.cookie"), "scripts cannot read the token")
	b.press(403, "Log out")
}
