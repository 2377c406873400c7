package webui

import (
	"html"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"net/url"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
)

// TestPathPrefix follows every link through a proxy that serves the UI below a prefix, and nothing outside it.
func TestPathPrefix(t *testing.T) {
	b := open(t, three{})
	proxy := httptest.NewServer(http.StripPrefix("/prod", b.Config.Handler))
	defer proxy.Close()
	b.Server.URL = proxy.URL + "/prod"
	_, err := b.store.Put(t.Context(), "app/a", []byte("{}"), backend.PutOptions{})
	require.NoError(t, err)

	require.Contains(t, b.get("/", 200), "Locate a key")
	require.Contains(t, b.get("/ui", 200), "Locate a key")
	require.Contains(t, b.post("/ui/theme", 200, "theme", "dark", "back", "keys"), `data-theme="dark"`)
	require.Contains(t, b.post("/ui/keys?key=b", 200, "cas", "0", "do", "save", "value", "x"), "Saved")

	link := regexp.MustCompile(`(href|src|action)="([^"#][^"]*)"`)
	seen := map[string]bool{startPage: true, "tokens": true} // This API has no ACLs.
	for queue := []string{startPage}; len(queue) > 0; queue = queue[1:] {
		for _, m := range link.FindAllStringSubmatch(b.get(root+cleanStart(queue[0]), 200), -1) {
			address := html.UnescapeString(m[2])
			require.NotEqual(t, "/", address[:1], "%s links to %s", queue[0], address)
			u, err := url.Parse(address)
			require.NoError(t, err)
			if m[1] != "action" && !u.IsAbs() && !seen[address] {
				seen[address] = true
				queue = append(queue, address)
			}
		}
	}
	require.Subset(t, seen, map[string]bool{"page.css": true, "page.js": true, "keys?under=app%2f": true})
}

// TestNoTemplateHasAnAbsolutePath covers the views that TestPathPrefix does not reach.
func TestNoTemplateHasAnAbsolutePath(t *testing.T) {
	names, err := fs.Glob(assets, "assets/*.html")
	require.NoError(t, err)
	require.NotEmpty(t, names)
	for _, name := range names {
		text, err := assets.ReadFile(name)
		require.NoError(t, err)
		require.NotContains(t, string(text), `="/`, name)
	}
}

// cleanStart removes the leading "./" of an address, as a browser does.
func cleanStart(address string) string { return strings.TrimPrefix(address, startPage) }
