package webui

import (
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"
	"uuid"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/httpapi"
)

// pageTokens is the number of tokens per page.
const pageTokens = 50

// tokensView lists tokens, the newest first. If Form, Created or Revoke is set, it shows that instead.
type tokensView struct {
	Tokens []httpapi.Token
	All    int    // the number of tokens on all pages
	Policy string // the policy that the list is restricted to
	// Previous and Next are page numbers, or 0 if there is no such page.
	Previous, Next int
	Own            string // the accessor of the user's token
	Notice         string

	Form *tokenForm
	// Created is the token that this request has created. It is the only one that has its secret.
	Created *httpapi.Token
	Revoke  *httpapi.Token
}

// tokenForm is the form for a new token.
type tokenForm struct {
	// Accessor is chosen when the form is shown, so that submitting it twice creates only one token.
	Accessor              string
	Description, Lifetime string
	Policies, Roles       []choice
	Problem               string
}

// choice is a checkbox.
type choice struct {
	Field, Name, Description string
	Checked                  bool
}

func (v *request) tokens() error {
	if v.q.Has("new") {
		return v.showTokenForm(http.StatusOK, &tokenForm{Accessor: uuid.NewV4().String()})
	}
	all, err := v.agent.Tokens(v.ctx)
	if err != nil {
		return err
	}
	view := &tokensView{Policy: v.q.Get("policy"), Own: v.ownAccessor()}
	if v.q.Has("revoked") {
		view.Notice = "The token is revoked. Every agent rejects it within seconds."
	}
	if accessor := v.q.Get("revoke"); accessor != "" {
		if view.Revoke = findToken(all, accessor); view.Revoke == nil {
			view.Notice = "This token no longer exists."
		}
	}
	if view.Policy != "" {
		all = withPolicy(all, view.Policy)
	}
	slices.Reverse(all)
	page, _ := strconv.Atoi(v.q.Get("page")) // the first page unless it is a number
	pages := max(1, (len(all)+pageTokens-1)/pageTokens)
	page = min(max(page, 1), pages)
	view.Tokens, view.All, view.Previous = all[(page-1)*pageTokens:min(page*pageTokens, len(all))], len(all), page-1
	if page < pages {
		view.Next = page + 1
	}
	return v.show(http.StatusOK, "tokens", "Tokens", view)
}

// ownAccessor returns the accessor of the user's token, or "" if it has none, like a recovery token.
func (v *request) ownAccessor() string {
	own, err := v.agent.Token(v.ctx, "self")
	if err != nil {
		return ""
	}
	return own.AccessorID
}

// findToken returns a copy of the token with the given accessor, or nil.
func findToken(all []httpapi.Token, accessor string) *httpapi.Token {
	for _, t := range all {
		if t.AccessorID == accessor {
			return &t
		}
	}
	return nil
}

// withPolicy returns the tokens to which the named policy is attached. It reuses the memory of all.
func withPolicy(all []httpapi.Token, name string) []httpapi.Token {
	return slices.DeleteFunc(all, func(t httpapi.Token) bool { return !hasPolicy(t.Policies, name) })
}

func hasPolicy(links []httpapi.PolicyLink, name string) bool {
	return slices.ContainsFunc(links, func(p httpapi.PolicyLink) bool { return p.Name == name })
}

// showTokenForm adds the ring's policies and roles to form and renders it.
func (v *request) showTokenForm(status int, form *tokenForm) error {
	policies, err := v.agent.Policies(v.ctx)
	if err != nil {
		return err
	}
	roles, err := v.agent.Roles(v.ctx)
	if err != nil {
		return err
	}
	checkbox := func(field, name, description string) choice {
		return choice{field, name, description, slices.Contains(v.r.PostForm[field], name)}
	}
	for _, p := range policies {
		form.Policies = append(form.Policies, checkbox("policy", p.Name, p.Description))
	}
	for _, r := range roles {
		form.Roles = append(form.Roles, checkbox("role", r.Name, r.Description))
	}
	return v.show(status, "tokens", "New token", &tokensView{Form: form})
}

// submitTokens handles the forms of the tokens view.
func (v *request) submitTokens() error {
	if accessor := v.r.PostFormValue("revoke"); accessor != "" {
		return v.revokeToken(accessor)
	}
	return v.createToken()
}

// createToken shows the new token's secret in its response and does not redirect, so that the agent need not
// keep the secret, and no URL leads to it.
func (v *request) createToken() error {
	form := &tokenForm{Accessor: v.r.PostFormValue("accessor"), Description: v.r.PostFormValue("description"), Lifetime: strings.TrimSpace(v.r.PostFormValue("lifetime"))}
	req := httpapi.TokenRequest{AccessorID: form.Accessor, Description: form.Description, Policies: v.r.PostForm["policy"], Roles: v.r.PostForm["role"]}
	if form.Accessor == "" {
		return backend.Errorf(backend.Invalid, "", "The form is incomplete, so no token was created. Open it again.")
	}
	if len(req.Policies)+len(req.Roles) == 0 {
		form.Problem = "Choose at least one policy or role. A token without one has no permissions."
	}
	if form.Lifetime != "" {
		var err error
		if req.ExpiresAfter, err = time.ParseDuration(form.Lifetime); err != nil || req.ExpiresAfter <= 0 {
			form.Problem = "The TTL must be a duration such as 30m, 24h or 720h. Leave it empty for no expiry."
		}
	}
	if form.Problem != "" {
		return v.showTokenForm(http.StatusBadRequest, form)
	}
	f, err := v.frame("Token created", "tokens") // first, because a later failure would lose the secret
	if err != nil {
		return err
	}
	created, err := v.agent.CreateToken(v.ctx, req)
	if err == nil {
		f.Body = &tokensView{Created: created}
		return v.render(http.StatusOK, "tokens", f)
	}
	if form.Problem = inputProblem(err); form.Problem == "" {
		return err
	}
	all, err := v.agent.Tokens(v.ctx)
	if err != nil {
		return err
	}
	if earlier := findToken(all, form.Accessor); earlier != nil {
		f.Body = &tokensView{Created: earlier}
		return v.render(http.StatusConflict, "tokens", f)
	}
	return v.showTokenForm(http.StatusBadRequest, form)
}

func (v *request) revokeToken(accessor string) error {
	all, err := v.agent.Tokens(v.ctx)
	if err != nil {
		return err
	}
	own := v.ownAccessor()
	if findToken(all, accessor) == nil {
		return v.redirect("tokens?revoke=gone") // not the accessor, which may be a secret given by mistake
	}
	if err := v.agent.DeleteToken(v.ctx, accessor); err != nil {
		return err
	}
	if accessor == own {
		return v.logout()
	}
	return v.redirect("tokens?revoked")
}

// formatExpiry says when a token expires.
func formatExpiry(at *time.Time) string {
	switch {
	case at == nil:
		return "never"
	case time.Until(*at) <= 0:
		return "expired " + formatDuration(time.Since(*at)) + " ago"
	}
	return at.UTC().Format("2006-01-02 15:04 UTC")
}

// formatAge says how long ago a token was created.
func formatAge(at time.Time) string { return formatDuration(time.Since(at)) + " ago" }
