package webui

import (
	"cmp"
	"net/http"
	"net/url"
	"strings"

	"github.com/chord-plugin/chord-plugin/backend"
)

func (v *request) currentTheme() string {
	if c, err := v.r.Cookie(themeCookie); err == nil && (c.Value == "dark" || c.Value == "light") {
		return c.Value
	}
	return ""
}

func (v *request) setTheme() error {
	if t := v.r.PostFormValue("theme"); t == "dark" || t == "light" {
		v.setCookie(themeCookie, t, 365*24*3600)
	}
	return v.redirect(v.back())
}

// setCookie sets a cookie that scripts and other sites cannot access. A lifetime of zero seconds makes it a
// session cookie, and a negative one deletes it. Without a path, it applies to the directory of the views.
func (v *request) setCookie(name, value string, seconds int) {
	http.SetCookie(v.w, &http.Cookie{
		Name: name, Value: value, MaxAge: seconds,
		HttpOnly: true, Secure: v.r.TLS != nil, SameSite: http.SameSiteStrictMode,
	})
}

func (v *request) login() error {
	token := strings.TrimSpace(v.r.PostFormValue("token"))
	if strings.ContainsFunc(token, func(r rune) bool { return r <= ' ' || r > '~' || r == ';' || r == '"' || r == ',' || r == '\\' }) || len(token) > 256 {
		return backend.Errorf(backend.Unauthorized, "", "malformed token")
	}
	var refusal error
	for _, view := range append([]string{v.back()}, dataViews...) {
		err := v.mayOpen(token, view)
		if err == nil {
			v.setCookie(tokenCookie, token, 0)
			return v.redirect(view)
		}
		refusal = cmp.Or(refusal, err)
	}
	return refusal
}

// mayOpen returns an error unless token gives access to the view at a relative address.
func (v *request) mayOpen(token, address string) (err error) {
	r := v.r.Clone(v.ctx)
	r.Method, r.ContentLength = http.MethodGet, 0
	if r.URL, err = (&url.URL{Path: root}).Parse(address); err != nil {
		return err
	}
	return v.h.preflight(r, token)
}

func (v *request) logout() error {
	v.setCookie(tokenCookie, "", -1)
	return v.redirect(startPage)
}
