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

// listFilters holds the parameters by which each list can be filtered.
var listFilters = map[string][]string{"/v1/acl/tokens": {"policy", "role", "servicename"}, "/v1/acl/roles": {"policy"}}

// checkACLParameters rejects the query parameters that the endpoint of r would not honor.
func checkACLParameters(r *http.Request) error {
	q, err := wire.ParseQuery(r)
	if err != nil {
		return err
	}
	var filters []string
	if wire.IsRead(r.Method) {
		filters = listFilters[r.URL.Path]
	}
	readsToken := wire.IsRead(r.Method) && strings.HasPrefix(r.URL.Path, "/v1/acl/token/")
	replacesPolicy := r.Method == http.MethodPut && strings.HasPrefix(r.URL.Path, "/v1/acl/policy/")
	for _, name := range slices.Sorted(maps.Keys(q.Values)) {
		switch {
		case len(q.Values[name]) > 1:
			return wire.Invalidf("Invalid query parameter: %.40q is given more than once", name)
		case slices.Contains(commonParameters, name), name == "expanded" && readsToken, name == "cas" && replacesPolicy:
		case name == "index" && q.Index == 0:
		case name == "index":
			return wire.Invalidf(`Invalid query parameter: "index" - tokens, policies and roles do not support blocking queries; poll instead`)
		case slices.Contains(filters, name) && q.Get(name) == "":
			return wire.Invalidf("Invalid query parameter: %q is empty; give an ID or a name, or leave it out to list all", name)
		case slices.Contains(filters, name):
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
	Policies, Roles                   []wire.PolicyLink
	acl.Identities
	Local          *bool
	ExpirationTime time.Time
	ExpirationTTL  json.RawMessage

	readOnly
	CreateTime time.Time

	TemplatedPolicies, Rules, Type, Legacy                                    json.RawMessage
	Name, AuthMethod, AuthMethodNamespace, IDPLogoutURL, Namespace, Partition json.RawMessage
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
	t := acl.Token{Accessor: in.AccessorID, Description: in.Description, Expires: in.ExpirationTime, Policies: linkNames(in.Policies), Roles: linkNames(in.Roles), Identities: in.Identities}
	ttl, err := in.ttl()
	err = cmp.Or(err,
		rejectUnsupported("Token", "give the token Policies", unsupportedField{"TemplatedPolicies", in.TemplatedPolicies}, unsupportedField{"Rules", in.Rules}, unsupportedField{"Type", in.Type}, unsupportedField{"Legacy", in.Legacy}),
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
	return t, nil
}

// checkClone returns an error if a request to clone a token changes more than the description. It may repeat
// the fields of the original, which a client reads as shown.
func (in *tokenInput) checkClone(original *acl.Token, shown wire.Token) error {
	t, err := in.token(nil)
	repeats := func(names []string, links []wire.PolicyLink) bool {
		return len(names) == 0 || slices.EqualFunc(names, links, func(name string, l wire.PolicyLink) bool { return name == l.ID || name == l.Name })
	}
	same := (in.SecretID == "" || original.HasSecret(in.SecretID)) && (t.Accessor == "" || t.Accessor == original.Accessor) &&
		repeats(t.Policies, shown.Policies) && repeats(t.Roles, shown.Roles) && (!t.HasIdentities() || t.SameIdentities(original.Identities)) &&
		(!t.Local || original.Local) && (t.Expires.IsZero() || t.Expires.Equal(original.Expires))
	if err == nil && !same {
		return wire.Invalidf("Invalid Token: a clone can only have a different Description; update it afterwards, or create a token instead")
	}
	return err
}

// linkNames returns the ID of each link, or its name if it has no ID.
func linkNames(links []wire.PolicyLink) (names []string) {
	for _, l := range links {
		names = append(names, cmp.Or(l.ID, l.Name))
	}
	return names
}

// roleInput creates or replaces a role.
type roleInput struct {
	ID, Name, Description string
	Policies              []wire.PolicyLink
	acl.Identities

	readOnly

	TemplatedPolicies, Namespace, Partition json.RawMessage
}

// role returns the requested role. The ID is empty for a new one.
func (in *roleInput) role(id string) (acl.Role, error) {
	r := acl.Role{ID: id, Name: in.Name, Description: in.Description, Policies: linkNames(in.Policies), Identities: in.Identities}
	switch {
	case in.ID != "" && id == "":
		return r, wire.Invalidf("Invalid Role: a new role cannot have an ID; to update one, PUT /v1/acl/role/ID")
	case in.ID != "" && in.ID != id:
		return r, wire.Invalidf("Invalid Role: the ID in the URL and the one in the body do not match")
	}
	return r, cmp.Or(
		rejectUnsupported("Role", "give the role Policies", unsupportedField{"TemplatedPolicies", in.TemplatedPolicies}),
		rejectUnsupported("Role", "leave it out", unsupportedField{"Namespace", in.Namespace}, unsupportedField{"Partition", in.Partition}))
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
