package httpapi

import (
	"context"
	"net/http"
	"net/url"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/wire"
)

// Token is an ACL token in Consul's format.
type Token struct {
	AccessorID string
	// SecretID is the secret that the holder sends with requests. It is returned when the token is created,
	// and cannot be retrieved later.
	SecretID          string `json:",omitempty"`
	Description       string
	Policies          []PolicyLink
	Roles             []RoleLink        `json:",omitempty"`
	ServiceIdentities []ServiceIdentity `json:",omitempty"`
	NodeIdentities    []NodeIdentity    `json:",omitempty"`
	Local             bool
	CreateTime        time.Time
	// ExpirationTime is when the token expires, or nil if it never does.
	ExpirationTime           *time.Time `json:",omitempty"`
	Hash                     string
	CreateIndex, ModifyIndex uint64
}

// PolicyLink refers to a policy by its ID or its name.
type PolicyLink struct{ ID, Name string }

// Policy is an ACL policy in Consul's format. Rules are written in Consul's rule language.
type Policy struct {
	ID, Name, Description    string
	Rules                    string `json:",omitempty"`
	Datacenters              []string
	Hash                     string
	CreateIndex, ModifyIndex uint64
}

// TokenRequest describes a token to create or update.
type TokenRequest struct {
	Description string
	// Policies lists the token's policies by ID or name.
	Policies []string
	// Roles lists the token's roles by ID or name. ChangeToken keeps the existing roles if it is nil, and
	// removes them if it is empty but not nil. The same applies to the identities.
	Roles             []string
	ServiceIdentities []ServiceIdentity
	NodeIdentities    []NodeIdentity
	// AccessorID is the token's accessor, a UUID. If it is empty, the agent generates one. Choosing it makes
	// a repeated CreateToken fail instead of creating a second token. ChangeToken ignores it.
	AccessorID string
	// SecretID is the token's secret, a UUID. If it is empty, the agent generates one. ChangeToken ignores
	// it.
	SecretID string
	// ExpiresAfter is the token's lifetime; 0 means that it never expires. ChangeToken ignores it.
	ExpiresAfter time.Duration
}

// wire returns the body of the request.
func (r *TokenRequest) wire() any {
	links := make([]PolicyLink, len(r.Policies))
	for i, name := range r.Policies {
		links[i].Name = name
	}
	var roles []RoleLink
	for _, name := range r.Roles {
		roles = append(roles, RoleLink{Name: name})
	}
	ttl := ""
	if r.ExpiresAfter > 0 {
		ttl = r.ExpiresAfter.String()
	}
	return struct {
		Description       string
		AccessorID        string `json:",omitempty"`
		SecretID          string `json:",omitempty"`
		Policies          []PolicyLink
		ExpirationTTL     string            `json:",omitempty"`
		Roles             []RoleLink        `json:",omitempty"`
		ServiceIdentities []ServiceIdentity `json:",omitempty"`
		NodeIdentities    []NodeIdentity    `json:",omitempty"`
	}{r.Description, r.AccessorID, r.SecretID, links, ttl, roles, r.ServiceIdentities, r.NodeIdentities}
}

// keep fills in the roles and identities that an update does not replace.
func (r *TokenRequest) keep(before *Token) {
	if r.Roles == nil {
		for _, role := range before.Roles {
			r.Roles = append(r.Roles, role.ID)
		}
	}
	if r.ServiceIdentities == nil {
		r.ServiceIdentities = before.ServiceIdentities
	}
	if r.NodeIdentities == nil {
		r.NodeIdentities = before.NodeIdentities
	}
}

// adviceACL is the advice after a change to a token, policy or role with an unknown outcome.
const adviceACL = "list the tokens, policies or roles to check the outcome"

func aclCall(method, path, name string) call {
	return call{method: method, path: "/v1/acl/" + path + name, secretName: name, advice: adviceACL}
}

// Bootstrap enables ACLs for the whole ring with PUT /v1/acl/bootstrap. It returns the first token, which
// has all permissions, with its secret.
func (c *Client) Bootstrap(ctx context.Context) (*Token, error) {
	return c.token(ctx, aclCall(http.MethodPut, "bootstrap", ""))
}

// CreateToken creates a token with PUT /v1/acl/token, and returns it with its secret.
func (c *Client) CreateToken(ctx context.Context, req TokenRequest) (*Token, error) {
	var t Token
	return &t, c.exchangeJSON(ctx, aclCall(http.MethodPut, "token", ""), req.wire(), &t)
}

// CloneToken creates a token with the policies, roles, identities and expiration time of another, with
// PUT /v1/acl/token/ACCESSOR/clone, and returns it with its secret. An empty description is copied too.
func (c *Client) CloneToken(ctx context.Context, accessor, description string) (*Token, error) {
	spec := aclCall(http.MethodPut, "token/", accessor)
	spec.path += "/clone"
	var t Token
	return &t, c.exchangeJSON(ctx, spec, struct{ Description string }{description}, &t)
}

// ChangeToken replaces a token's description and policies with PUT /v1/acl/token/ACCESSOR. It replaces the
// roles and identities only if req has them, and otherwise reads the token first to keep them.
func (c *Client) ChangeToken(ctx context.Context, accessor string, req TokenRequest) (*Token, error) {
	req.AccessorID, req.SecretID, req.ExpiresAfter = "", "", 0
	if req.Roles == nil || req.ServiceIdentities == nil || req.NodeIdentities == nil {
		before, err := c.Token(ctx, accessor)
		if err != nil {
			return &Token{}, err
		}
		req.keep(before)
	}
	var t Token
	err := c.exchangeJSON(ctx, aclCall(http.MethodPut, "token/", accessor), req.wire(), &t)
	return &t, err
}

// Token returns a token without its secret, from /v1/acl/token/ACCESSOR. The accessor "self" refers to the
// client's own token.
func (c *Client) Token(ctx context.Context, accessor string) (*Token, error) {
	return c.token(ctx, aclCall(http.MethodGet, "token/", accessor))
}

func (c *Client) token(ctx context.Context, spec call) (*Token, error) {
	var t Token
	err := c.fetchJSON(ctx, spec, &t)
	return &t, err
}

// Tokens lists the tokens, from /v1/acl/tokens.
func (c *Client) Tokens(ctx context.Context) (all []Token, err error) {
	err = c.fetchJSON(ctx, aclCall(http.MethodGet, "tokens", ""), &all)
	return all, err
}

// DeleteToken deletes a token, with DELETE /v1/acl/token/ACCESSOR.
func (c *Client) DeleteToken(ctx context.Context, accessor string) error {
	_, err := c.doChange(ctx, aclCall(http.MethodDelete, "token/", accessor))
	return err
}

// PutPolicy creates a policy with PUT /v1/acl/policy. If p has an ID, it replaces that policy.
func (c *Client) PutPolicy(ctx context.Context, p Policy) (*Policy, error) {
	path := "policy"
	if p.ID != "" {
		path += "/"
	}
	var made Policy
	return &made, c.exchangeJSON(ctx, aclCall(http.MethodPut, path, p.ID), p, &made)
}

// ReplacePolicy replaces the policy with p's ID if that is still at p.ModifyIndex, and otherwise fails with Conflict.
func (c *Client) ReplacePolicy(ctx context.Context, p Policy) (*Policy, error) {
	spec := aclCall(http.MethodPut, "policy/", p.ID)
	spec.query = url.Values{}
	wire.SetCondition(spec.query, backend.IfIndex(p.ModifyIndex))
	var made Policy
	return &made, c.exchangeJSON(ctx, spec, p, &made)
}

// Policy returns the policy with the given name or ID, from /v1/acl/policy/name/NAME.
func (c *Client) Policy(ctx context.Context, name string) (*Policy, error) {
	var p Policy
	return &p, c.fetchJSON(ctx, aclCall(http.MethodGet, "policy/name/", name), &p)
}

// Policies lists the policies without their rules, from /v1/acl/policies.
func (c *Client) Policies(ctx context.Context) (all []Policy, err error) {
	err = c.fetchJSON(ctx, aclCall(http.MethodGet, "policies", ""), &all)
	return all, err
}

// DeletePolicy deletes a policy, with DELETE /v1/acl/policy/ID.
func (c *Client) DeletePolicy(ctx context.Context, name string) error {
	_, err := c.doChange(ctx, aclCall(http.MethodDelete, "policy/", name))
	return err
}

// Check returns an error unless the server is a chord-plugin agent. It uses a route that needs no token.
func (c *Client) Check(ctx context.Context) error {
	var limits wire.Limits
	return c.fetchJSON(ctx, call{method: http.MethodGet, path: "/v1/chord/limits"}, &limits)
}

// Hidden indicates whether ACLs may have removed something from the responses that a client received.
type Hidden uint32

// The values of Hidden.
const (
	// HiddenNothing means that no response was filtered.
	HiddenNothing Hidden = iota
	// HiddenByRules means that the client's token may not read everything that the client requested.
	HiddenByRules
	// HiddenUntold means that the ring has ACLs and the client has no token. Agents do not tell such a
	// caller whether a response was filtered.
	HiddenUntold
)

// Hidden reports whether ACLs may have filtered any response that the client has received so far.
func (c *Client) Hidden() Hidden { return Hidden(c.hidden.Load()) }

func (c *Client) noteHidden(header http.Header) {
	switch {
	case header.Get("X-Consul-Results-Filtered-By-ACLs") == "true":
		c.hidden.Store(uint32(HiddenByRules))
	case header.Get("X-Consul-Default-ACL-Policy") == "deny" && (c.secret == "" || c.secret == "anonymous"):
		c.hidden.Store(uint32(HiddenUntold))
	}
}
