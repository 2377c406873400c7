package acl

import (
	"cmp"
	"slices"
	"time"
)

// existing returns the records with the given IDs, except those that are missing.
func existing[R any](records table[*R], ids []string) (found []*R) {
	for _, id := range ids {
		if r := records.get(id); r != nil {
			found = append(found, r)
		}
	}
	return found
}

// effectivePolicies returns the IDs of a token's own policies and those of its roles, each once.
func (b *aclSnapshot) effectivePolicies(t *Token) []string {
	if len(t.Roles) == 0 {
		return t.Policies
	}
	ids := slices.Clone(t.Policies)
	for _, r := range existing(b.roles, t.Roles) {
		ids = append(ids, r.Policies...)
	}
	seen := map[string]bool{}
	return slices.DeleteFunc(ids, func(id string) (repeated bool) {
		repeated, seen[id] = seen[id], true
		return repeated
	})
}

// resolve returns the rights of the token with the given hash.
func (b *aclSnapshot) resolve(hash string) (*Rights, error) {
	if !b.enabled {
		return Unrestricted, nil
	}
	if t := b.tokens.get(hash); t != nil && !t.expired(time.Now()) {
		return b.rightsOf(t), nil
	}
	if hash == anonymousHash {
		return anonymousRights, nil
	}
	return nil, ErrUnknownToken
}

// grant caches a token's rights, with the versions of the roles and policies that they were merged from.
type grant struct {
	roles     []*Role // in the token's order, as linkedRole returns them
	policyIDs []string
	policies  []*Policy // in the order of policyIDs, as linkedPolicy returns them
	rights    *Rights
}

func (b *aclSnapshot) rightsOf(t *Token) *Rights {
	for {
		g := t.grant.Load()
		if g != nil && slices.EqualFunc(t.Roles, g.roles, func(id string, r *Role) bool { return b.linkedRole(id) == r }) &&
			slices.EqualFunc(g.policyIDs, g.policies, func(id string, p *Policy) bool { return b.linkedPolicy(id) == p }) {
			return g.rights
		}
		if merged := b.merge(t); t.grant.CompareAndSwap(g, merged) {
			return merged.rights
		}
	}
}

func (b *aclSnapshot) merge(t *Token) *grant {
	g, name := &grant{policyIDs: b.effectivePolicies(t)}, cmp.Or(t.Description, t.Accessor)
	var all []*rules
	var suspended string
	if t.HasIdentities() {
		all = append(all, t.rulesIn(b.datacenter))
	}
	for _, id := range t.Roles {
		r := b.linkedRole(id)
		switch g.roles = append(g.roles, r); {
		case r == lostRole:
			suspended = "its role " + id + " is lost"
		case r != nil && r.HasIdentities():
			all = append(all, r.sharedRules(b.datacenter))
		}
	}
	for _, id := range g.policyIDs {
		p := b.linkedPolicy(id)
		switch g.policies = append(g.policies, p); {
		case p == lostPolicy:
			suspended = "its policy " + id + " is lost"
		case p == nil, !appliesIn(b.datacenter, p.Datacenters):
		case p.rules == nil:
			suspended = "its policy " + id + " cannot be read"
		default:
			all = append(all, p.rules)
		}
	}
	if suspended != "" { // The missing rules may deny what the others allow.
		all = nil
	}
	g.rights = newRights(t.Accessor, name, all)
	g.rights.Suspended = suspended
	return g
}

// mayManage reports whether a token may change tokens, policies and roles. Unlike rightsOf, it suits a token that shares its
// cache with another version of itself.
func (b *aclSnapshot) mayManage(t *Token) bool { return b.merge(t).rights.May(Write, ACL, "") }
