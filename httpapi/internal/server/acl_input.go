package server

import (
	"cmp"
	"encoding/json"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/chord-plugin/chord-plugin/httpapi/internal/acl"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/wire"
)

// Token and policy requests are parsed strictly. A field or parameter that is not listed here is rejected
// by name, so that nothing that affects access is silently dropped.

// commonParameters are allowed in every request under /v1/acl/, and in the change feed. Reads are always
// consistent, which also satisfies stale, and wait only bounds a blocking query.
var commonParameters = []string{"token", "pretty", "dc", "datacenter", "ns", "partition", "stale", "consistent", "wait"}

// checkACLParameters rejects the query parameters that the endpoint of r would not honor.
func checkACLParameters(r *http.Request) error {
	q, err := wire.ParseQuery(r)
	if err != nil {
		return err
	}
	lists := wire.IsRead(r.Method) && r.URL.Path == "/v1/acl/tokens"
	readsToken := wire.IsRead(r.Method) && strings.HasPrefix(r.URL.Path, "/v1/acl/token/")
	for _, name := range slices.Sorted(maps.Keys(q.Values)) {
		switch {
		case len(q.Values[name]) > 1:
			return wire.Invalidf("Invalid query parameter: %.40q is given more than once", name)
		case slices.Contains(commonParameters, name), name == "expanded" && readsToken:
		case name == "index" && q.Index == 0:
		case name == "index":
			return wire.Invalidf(`Invalid query parameter: "index" - tokens and policies do not support blocking queries; poll instead`)
		case name == "policy" && lists && q.Get(name) == "":
			return wire.Invalidf(`Invalid query parameter: "policy" is empty; give the ID or name of a policy, or leave it out to list all tokens`)
		case name == "policy" && lists:
		case lists && slices.Contains([]string{"role", "authmethod", "servicename"}, name):
			return wire.Invalidf("Invalid query parameter: %q - roles, auth methods and service identities do not exist here; filter by policy", name)
		default:
			return wire.Invalidf("Invalid query parameter: %.40q is not supported at this endpoint", acl.WithoutSecrets(name))
		}
	}
	return nil
}

// readOnly holds the fields that the agent sets. Clients send them back in an update.
type readOnly struct {
	Hash                     string
	CreateIndex, ModifyIndex uint64
}

// unsupportedField is a field for a Consul feature that does not exist here. It must be empty.
type unsupportedField struct {
	name  string
	value json.RawMessage
}

func rejectUnsupported(object, advice string, fields ...unsupportedField) error {
	for _, f := range fields {
		var v any
		if len(f.value) > 0 {
			if err := json.Unmarshal(f.value, &v); err != nil {
				return wire.Invalidf("Invalid %s: %s: %w", object, f.name, err)
			}
		}
		if list, isList := v.([]any); v != nil && v != "" && v != false && (!isList || len(list) > 0) {
			return wire.Invalidf("Invalid %s: %s is not supported here; %s", object, f.name, advice)
		}
	}
	return nil
}

// bootstrapInput is the optional body of a bootstrap.
type bootstrapInput struct{ BootstrapSecret string }

// tokenInput creates or updates a token.
type tokenInput struct {
	AccessorID, SecretID, Description string
	Policies                          []wire.PolicyLink
	Local                             *bool
	ExpirationTime                    time.Time
	ExpirationTTL                     json.RawMessage

	readOnly
	CreateTime time.Time

	Roles, ServiceIdentities, NodeIdentities, TemplatedPolicies, Rules, Type, Legacy json.RawMessage
	Name, AuthMethod, AuthMethodNamespace, IDPLogoutURL, Namespace, Partition        json.RawMessage
}

// ttl returns ExpirationTTL, which is a duration in a string or a number of nanoseconds.
func (in *tokenInput) ttl() (ttl time.Duration, err error) {
	if len(in.ExpirationTTL) > 0 && json.Unmarshal(in.ExpirationTTL, &ttl) != nil {
		var text string
		if err = json.Unmarshal(in.ExpirationTTL, &text); err == nil && text != "" {
			ttl, err = time.ParseDuration(text)
		}
	}
	if err != nil || ttl < 0 {
		return 0, wire.Invalidf(`Invalid ExpirationTTL: give a duration above 0, for example "24h"`)
	}
	return ttl, nil
}

// token returns the requested token: a new one, or the next version of before.
func (in *tokenInput) token(before *acl.Token) (acl.Token, error) {
	t := acl.Token{Accessor: in.AccessorID, Description: in.Description, Expires: in.ExpirationTime}
	ttl, err := in.ttl()
	err = cmp.Or(err,
		rejectUnsupported("Token", "give the token Policies", unsupportedField{"Roles", in.Roles}, unsupportedField{"ServiceIdentities", in.ServiceIdentities}, unsupportedField{"NodeIdentities", in.NodeIdentities},
			unsupportedField{"TemplatedPolicies", in.TemplatedPolicies}, unsupportedField{"Rules", in.Rules}, unsupportedField{"Type", in.Type}, unsupportedField{"Legacy", in.Legacy}),
		rejectUnsupported("Token", "leave it out", unsupportedField{"Name", in.Name}, unsupportedField{"AuthMethod", in.AuthMethod}, unsupportedField{"AuthMethodNamespace", in.AuthMethodNamespace},
			unsupportedField{"IDPLogoutURL", in.IDPLogoutURL}, unsupportedField{"Namespace", in.Namespace}, unsupportedField{"Partition", in.Partition}))
	switch {
	case err != nil:
		return t, err
	case ttl != 0 && before != nil:
		return t, wire.Invalidf("Cannot change expiration time of %s; leave ExpirationTTL out, or create a new token", before.Accessor)
	case ttl != 0 && !t.Expires.IsZero():
		return t, wire.Invalidf("Invalid Token: ExpirationTTL and ExpirationTime cannot both be set")
	case ttl != 0:
		t.Expires = time.Now().Add(ttl).UTC()
	case before != nil && t.Accessor != "" && t.Accessor != before.Accessor:
		return t, wire.Invalidf("Invalid Token: the AccessorID in the URL and the one in the body do not match")
	case before != nil:
		t.Accessor, t.Local = before.Accessor, before.Local
	}
	if in.Local != nil {
		t.Local = *in.Local
	}
	for _, p := range in.Policies {
		t.Policies = append(t.Policies, cmp.Or(p.ID, p.Name))
	}
	return t, nil
}

// policyInput creates or replaces a policy.
type policyInput struct {
	ID, Name, Description, Rules string
	Datacenters                  []string

	readOnly

	Namespace, Partition json.RawMessage
}

// policy returns the requested policy. The ID is empty for a new one.
func (in *policyInput) policy(id string) (acl.Policy, error) {
	p := acl.Policy{ID: id, Name: in.Name, Description: in.Description, Rules: in.Rules, Datacenters: in.Datacenters}
	switch {
	case in.ID != "" && id == "":
		return p, wire.Invalidf("Invalid Policy: a new policy cannot have an ID; to update one, PUT /v1/acl/policy/ID")
	case in.ID != "" && in.ID != id:
		return p, wire.Invalidf("Invalid Policy: the ID in the URL and the one in the body do not match")
	}
	return p, rejectUnsupported("Policy", "leave it out", unsupportedField{"Namespace", in.Namespace}, unsupportedField{"Partition", in.Partition})
}
