package webui

import (
	"bytes"
	"cmp"
	"context"
	"embed"
	"html/template"
	"net/http"
	"net/url"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/httpapi"
	"github.com/chord-plugin/chord-plugin/internal/base/connlimit"
	"github.com/chord-plugin/chord-plugin/internal/base/preflight"
)

//go:embed assets
var assets embed.FS

// assetTypes maps the extensions of the assets that browsers load to their content types.
var assetTypes = map[string]string{".css": "text/css; charset=utf-8", ".js": "text/javascript; charset=utf-8", ".svg": "image/svg+xml"}

const (
	// root is the path of all views. Links, redirects and cookies never name it, so that the UI also works
	// below a proxy's path prefix.
	root      = "/ui/"
	startPage = "./"
	// apiTimeout bounds the API calls for one page, and connTimeout bounds the browser's I/O.
	apiTimeout  = 10 * time.Second
	connTimeout = time.Minute
	// rejectedFormTimeout is how long the rest of a rejected form may take to arrive before the connection
	// closes.
	rejectedFormTimeout = 2 * time.Second
	// maxKeyPages is how many pages with keys and values are rendered at once, and maxPages how many others.
	// Each holds several copies of the API's responses, which the API's own budget no longer covers.
	maxKeyPages = 4
	maxPages    = 16

	tokenCookie = "chord_token"
	themeCookie = "chord_theme"

	loginTitle = "This ring requires a token."
)

// Handler serves the web UI under /ui/, and passes all other requests to the API.
type Handler struct {
	api    http.Handler
	origin *http.CrossOriginProtection
	views  *template.Template
	forms  forms
	// keyPages and pages are pools of slots.
	keyPages, pages chan struct{}
}

// New returns a Handler that wraps an agent's API.
func New(api http.Handler) *Handler {
	views := template.Must(template.New("").Funcs(functions).ParseFS(assets, "assets/*.html"))
	return &Handler{api: api, origin: http.NewCrossOriginProtection(), views: views, forms: newForms(), keyPages: make(chan struct{}, maxKeyPages), pages: make(chan struct{}, maxPages)}
}

// request is one request to the web UI.
type request struct {
	h     *Handler
	w     http.ResponseWriter
	r     *http.Request
	q     url.Values
	ctx   context.Context
	agent *httpapi.Client
	token string
	// unsaved is the user's input if saving it may have failed.
	unsaved *draft
	// slot is the pool in which the request holds a slot, or nil.
	slot chan struct{}
}

// ServeHTTP implements http.Handler.
func (h *Handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	path := r.URL.Path
	if path == "/" || path == strings.TrimSuffix(root, "/") {
		redirect(w, strings.TrimPrefix(root, "/"), http.StatusTemporaryRedirect)
		return
	}
	name, ok := strings.CutPrefix(path, root)
	if !ok {
		h.api.ServeHTTP(w, r)
		return
	}
	setSecurityHeaders(w.Header())
	conn := http.NewResponseController(w)
	_ = conn.SetWriteDeadline(time.Now().Add(connTimeout)) // fails only if w is not backed by a connection
	if r.ContentLength != 0 {
		_ = conn.SetReadDeadline(time.Now().Add(connTimeout))
	}
	if kind := assetTypes[filepath.Ext(name)]; kind != "" {
		text, err := assets.ReadFile("assets/" + name)
		if err != nil {
			http.NotFound(w, r)
			return
		}
		w.Header().Set("Content-Type", kind)
		w.Header().Set("Cache-Control", "no-cache")
		_, _ = w.Write(text) // fails only if the browser has disconnected
		return
	}
	h.serveView(w, r, name)
}

// setSecurityHeaders sets the headers that protect the UI against framing, script injection and caching.
func setSecurityHeaders(header http.Header) {
	header.Set("Content-Security-Policy", "default-src 'none'; style-src 'self'; script-src 'self'; connect-src 'self'; img-src 'self'; form-action 'self'; base-uri 'none'; frame-ancestors 'none'")
	header.Set("X-Content-Type-Options", "nosniff")
	header.Set("Referrer-Policy", "no-referrer")
	header.Set("Cache-Control", "no-store")
}

func (h *Handler) serveView(w http.ResponseWriter, r *http.Request, name string) {
	v := &request{h: h, w: w, r: r, q: r.URL.Query()}
	if c, err := r.Cookie(tokenCookie); err == nil {
		v.token = c.Value
	}
	if h.origin.Check(r) != nil {
		_ = h.preflight(r, v.token) // The API rejects it too, and writes that to the audit log.
		http.Error(w, "cross-origin form submission rejected; nothing was changed", http.StatusForbidden)
		return
	}
	var err error
	if v.agent, err = v.client(v.token); err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	defer v.agent.Close() // always nil
	views := map[string]func() error{
		"": v.ring, "keys": v.keys, "value": v.download, "sessions": v.sessions, "members": v.members, "now": v.now, "backups": v.backups,
		"tokens": v.withACLs(v.tokens), "policies": v.withACLs(v.policies),
	}
	if r.Method == http.MethodPost {
		views = map[string]func() error{
			"keys": v.submitKeys, "sessions": v.destroySession, "members": v.remove, "login": v.login, "logout": v.logout, "theme": v.setTheme,
			"tokens": v.withACLs(v.submitTokens), "policies": v.withACLs(v.submitPolicies),
		}
	}
	view := views[name]
	switch {
	case view == nil:
		http.NotFound(w, r)
		return
	case r.Method != http.MethodGet && r.Method != http.MethodHead && r.Method != http.MethodPost:
		w.Header().Set("Allow", "GET, HEAD, POST")
		http.Error(w, http.StatusText(http.StatusMethodNotAllowed), http.StatusMethodNotAllowed)
		return
	}
	if err := h.preflight(r, v.token); err != nil {
		v.reject(err)
		return
	}
	if r.Method == http.MethodPost {
		done, err := v.receive(name)
		if err != nil {
			v.fail(err)
			return
		}
		defer done()
	}
	if err := v.takeSlot(name); err != nil {
		v.fail(err)
		return
	}
	defer v.releaseSlot()
	ctx, cancel := context.WithTimeout(r.Context(), apiTimeout)
	defer cancel()
	v.ctx = ctx
	if err := view(); err != nil {
		v.fail(err)
	}
}

// takeSlot waits for a slot in which to render the named view. The forms that need no token take none.
func (v *request) takeSlot(name string) error {
	pool := v.h.pages
	switch {
	case slices.Contains(publicForms, name):
		return nil
	case name == "keys" || name == "value":
		pool = v.h.keyPages
	}
	select {
	case pool <- struct{}{}:
		v.slot = pool
		return nil
	case <-v.r.Context().Done():
	case <-time.After(apiTimeout):
	}
	return backend.Errorf(backend.NotReady, "", "The agent is busy with other pages, so nothing was changed. Try again.")
}

func (v *request) releaseSlot() {
	if v.slot != nil {
		<-v.slot
		v.slot = nil
	}
}

// send writes a finished response. A browser that stalls holds its bytes, but no slot.
func (v *request) send(body []byte) {
	v.releaseSlot()
	connlimit.Send(v.w, v.r, body)
}

// preflight asks the API whether token authorizes r, without executing the request.
func (h *Handler) preflight(r *http.Request, token string) error {
	var decision preflight.Decision
	question := r.Clone(preflight.NewContext(r.Context(), &decision))
	question.Body, question.ContentLength = http.NoBody, 0
	// The web UI accepts a token only from its cookie.
	query := r.URL.Query()
	query.Del("token")
	question.URL.RawQuery, question.Header = query.Encode(), http.Header{"X-Consul-Token": {token}, "Origin": r.Header["Origin"], "Sec-Fetch-Site": r.Header["Sec-Fetch-Site"]}
	h.api.ServeHTTP(&responseRecorder{header: http.Header{}}, question)
	if !decision.Admitted && decision.Err == nil {
		return backend.Errorf(backend.Internal, "", "the API declares no permission for %s %s", r.Method, r.URL.Path)
	}
	return decision.Err
}

// reject shows why a request was denied, without waiting for its body.
func (v *request) reject(err error) {
	if v.r.ContentLength != 0 && v.r.ProtoMajor == 1 {
		v.w.Header().Set("Connection", "close")
		_ = http.NewResponseController(v.w).SetReadDeadline(time.Now().Add(rejectedFormTimeout))
	}
	v.fail(err)
}

// client returns an in-process API client that presents token.
func (v *request) client(token string) (*httpapi.Client, error) {
	return httpapi.NewClient(httpapi.ClientConfig{Addr: "127.0.0.1", From: "this agent", Token: token, Transport: localTransport{v.h.api, v.r}})
}

// filtered calls read with a client of its own, and reports whether ACLs may have hidden a part of what it has read.
func (v *request) filtered(read func(agent *httpapi.Client) error) (bool, error) {
	agent, err := v.client(v.token)
	if err != nil {
		return false, err
	}
	defer agent.Close() // always nil
	err = read(agent)
	return agent.Hidden() != httpapi.HiddenNothing, err
}

// show renders a view inside the layout.
func (v *request) show(status int, view, title string, body any) error {
	f, err := v.frame(title, view)
	if err != nil {
		return err
	}
	f.Body = body
	return v.render(status, view, f)
}

func (v *request) render(status int, view string, f *frame) error {
	var page bytes.Buffer
	if err := v.h.views.ExecuteTemplate(&page, view+".html", f); err != nil {
		return err
	}
	v.w.Header().Set("Content-Type", "text/html; charset=utf-8")
	v.w.WriteHeader(status)
	v.send(page.Bytes())
	return nil
}

// back returns the relative URL of the current view, for forms and links that return to it.
func (v *request) back() string {
	if v.r.Method == http.MethodPost && slices.Contains(publicForms, strings.TrimPrefix(v.r.URL.Path, root)) {
		return localURL(v.r.PostForm.Get("back")) // PostForm is nil until the form has been parsed
	}
	return localURL(v.r.URL.RequestURI())
}

// viewPath matches the path of a view, whether it is relative or begins with root.
var viewPath = regexp.MustCompile(`^(?:\./|` + root + `)?([a-z]*)$`)

// localURL returns address as a relative URL if it names a view, and the start page otherwise.
func localURL(address string) string {
	u, err := url.Parse(address)
	if err != nil || u.IsAbs() || u.Host != "" {
		return startPage
	}
	match := viewPath.FindStringSubmatch(u.Path)
	if match == nil {
		return startPage
	}
	local := url.URL{Path: cmp.Or(match[1], startPage), RawQuery: u.RawQuery}
	return local.String()
}

// redirect sends the browser to a relative address after a change.
func (v *request) redirect(address string) error {
	redirect(v.w, address, http.StatusSeeOther)
	return nil
}

// redirect is like http.Redirect, but leaves a relative address for the browser to resolve.
func redirect(w http.ResponseWriter, address string, status int) {
	w.Header().Set("Location", address)
	w.WriteHeader(status)
}
