package acl

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
)

// An aclSnapshot holds the ring's tokens, policies and roles as of one point in time. Once filled, it is
// immutable.
type aclSnapshot struct {
	// enabled is set if the ring has tokens. version is the index of the state record.
	enabled  bool
	version  uint64
	tokens   map[string]*Token // by the hash of the secret
	policies map[string]*Policy
	roles    map[string]*Role
	// firstExpiry is a time before which no token expires, or zero if none ever does.
	firstExpiry time.Time
	// datacenter decides which policies and identities have an effect.
	datacenter string
}

// builtIn lists the policies that every ring has.
var builtIn = []*Policy{
	{ID: ManagementPolicy, Name: "global-management", Description: "allows everything", Rules: writeEverything, rules: managementRules, index: 1, created: 1},
	{ID: ReadPolicy, Name: "global-read-only", Description: "allows reading everything", Rules: readEverything, rules: mustParse(readEverything), index: 1, created: 1},
}

var (
	writeEverything = strings.ReplaceAll(readEverything, `"read"`, `"write"`)
	managementRules = mustParse(writeEverything)
)

func mustParse(constant string) *rules {
	r, err := parse(constant)
	if err != nil {
		panic(err)
	}
	return r
}

func isBuiltIn(policyID string) bool { return policyID == ManagementPolicy || policyID == ReadPolicy }

// noTokens is the snapshot of a ring before its ACL bootstrap.
var noTokens = newSnapshot("")

func newSnapshot(datacenter string) *aclSnapshot {
	b := &aclSnapshot{tokens: map[string]*Token{}, policies: map[string]*Policy{}, roles: map[string]*Role{}, datacenter: datacenter}
	for _, p := range builtIn {
		b.policies[p.ID] = p
	}
	return b
}

// readSnapshot builds a snapshot from all records. It shares unchanged records with an earlier snapshot.
func readSnapshot(page *backend.ListResult, before *aclSnapshot, datacenter string) (*aclSnapshot, error) {
	b := newSnapshot(datacenter)
	for _, it := range page.Items {
		if r := before.record(it.Name); r != nil && modifyIndex(r) == it.Entry.ModifyIndex {
			b.add(it.Name, r)
		} else if err := b.decodeAndAdd(it.Name, it.Entry); err != nil && b.record(it.Name) == nil {
			return nil, err
		}
	}
	return b, nil
}

// decodeAndAdd decodes a record and adds it to the snapshot.
func (b *aclSnapshot) decodeAndAdd(name string, e *backend.Entry) error {
	if name == stateRecord {
		b.enabled, b.version = true, e.ModifyIndex
		return nil
	}
	r, err := decode(name, e)
	b.add(name, r)
	return err
}

func (b *aclSnapshot) add(name string, r record) {
	switch r := r.(type) {
	case *Token:
		b.tokens[r.hash] = r
		if !r.Expires.IsZero() && (b.firstExpiry.IsZero() || r.Expires.Before(b.firstExpiry)) {
			b.firstExpiry = r.Expires
		}
	case *Policy:
		b.policies[strings.TrimPrefix(name, policyRecord)] = r
	case *Role:
		b.roles[strings.TrimPrefix(name, roleRecord)] = r
	}
}

// record returns the token, policy or role that is stored under a name, or nil.
func (b *aclSnapshot) record(name string) record {
	if hash, ok := strings.CutPrefix(name, tokenRecord); ok && b.tokens[hash] != nil {
		return b.tokens[hash]
	}
	if id, ok := strings.CutPrefix(name, policyRecord); ok && b.policies[id] != nil {
		return b.policies[id]
	}
	if id, ok := strings.CutPrefix(name, roleRecord); ok && b.roles[id] != nil {
		return b.roles[id]
	}
	return nil
}

// existing returns the records with the given IDs, except those that were deleted.
func existing[R any](records map[string]*R, ids []string) (found []*R) {
	for _, id := range ids {
		if r := records[id]; r != nil {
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
	if t := b.tokens[hash]; t != nil && !t.expired(time.Now()) {
		return b.rightsOf(t), nil
	}
	if hash == anonymousHash {
		return anonymousRights, nil
	}
	return nil, ErrUnknownToken
}

// grant caches a token's rights, with the versions of the roles and policies that they were merged from.
type grant struct {
	roles     []*Role // in the token's order; nil for a deleted one
	policyIDs []string
	policies  []*Policy // in the order of policyIDs; nil for a deleted one
	rights    *Rights
}

func (b *aclSnapshot) rightsOf(t *Token) *Rights {
	for {
		g := t.grant.Load()
		if g != nil && slices.EqualFunc(t.Roles, g.roles, func(id string, r *Role) bool { return b.roles[id] == r }) &&
			slices.EqualFunc(g.policyIDs, g.policies, func(id string, p *Policy) bool { return b.policies[id] == p }) {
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
	if t.HasIdentities() {
		all = append(all, t.rulesIn(b.datacenter))
	}
	for _, id := range t.Roles {
		r := b.roles[id]
		if g.roles = append(g.roles, r); r != nil && r.HasIdentities() {
			all = append(all, r.sharedRules(b.datacenter))
		}
	}
	unreadable := false
	for _, id := range g.policyIDs {
		p := b.policies[id]
		g.policies = append(g.policies, p)
		switch {
		case p == nil, !appliesIn(b.datacenter, p.Datacenters):
		case p.rules == nil:
			unreadable = true
		default:
			all = append(all, p.rules)
		}
	}
	if unreadable { // The unreadable policy may deny what the others allow.
		all = nil
	}
	g.rights = newRights(t.Accessor, name, all)
	return g
}
