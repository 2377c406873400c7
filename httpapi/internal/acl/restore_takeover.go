package acl

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

// planTakeOver plans a restore after which the ring has the saved records and no others, so that whatever the other ring has
// revoked stays revoked. The exceptions are the tokens in spared, by hash, with the reason for each.
func planTakeOver(ring, from *aclSnapshot, spared map[string]string) *restorePlan {
	p, now := newRestorePlan(from), time.Now()
	for id, policy := range from.policies.all() {
		p.after.add(policyRecord+id, policy)
	}
	for id, saved := range from.roles.all() {
		role := *saved
		role.Policies = from.withoutDeleted(policyRecord, role.Policies)
		p.after.add(roleRecord+id, &role)
	}
	hasManager := slices.ContainsFunc(slices.Collect(from.tokens.values()), func(t *Token) bool { return !t.expired(now) && from.mayManage(t) })
	for _, hash := range slices.Sorted(maps.Keys(spared)) {
		// A token that the other ring has revoked is spared only if nobody could manage the ring without it.
		if t := ring.tokens.get(hash); t != nil && !from.tokens.has(hash) && hash != anonymousHash && !(hasManager && from.isDeleted(tokenRecord+hash)) {
			p.spare(ring, t)
			p.notes = append(p.notes, t.label()+" stays valid although the other ring lacks it, because "+spared[hash])
		}
	}
	p.addTokens(idMap{}, idMap{}, now)
	for hash, t := range ring.tokens.all() {
		switch {
		case p.after.tokens.has(hash), t.expired(now):
		case from.isDeleted(tokenRecord + hash):
			p.notes = append(p.notes, t.label()+" is deleted, because the other ring has revoked it; use one of that ring's tokens")
		default:
			p.notes = append(p.notes, t.label()+" is deleted, because the other ring lacks it")
		}
	}
	for _, b := range []*aclSnapshot{ring, from} { // A third ring may still have these tokens.
		for name, m := range b.markers.all() {
			if strings.HasPrefix(name, tokenRecord) && p.after.record(name) == nil {
				p.after.add(markerRecord+name, m)
			}
		}
	}
	return p
}

// spare keeps one of the ring's tokens, with those of its roles and policies that have no saved version.
func (p *restorePlan) spare(ring *aclSnapshot, own *Token) {
	t := *own
	t.Policies, t.Roles = ring.withoutDeleted(policyRecord, t.Policies), ring.withoutDeleted(roleRecord, t.Roles)
	p.after.add(tokenRecord+t.hash, &t)
	for _, own := range existing(ring.roles, t.Roles) {
		if role := *own; !p.after.roles.has(role.ID) {
			role.Name, role.Policies = p.freeName(roleRecord, role.Name), ring.withoutDeleted(policyRecord, role.Policies)
			p.after.add(roleRecord+role.ID, &role)
		}
	}
	for _, own := range existing(ring.policies, p.after.effectivePolicies(&t)) {
		if policy := *own; !p.after.policies.has(policy.ID) {
			policy.Name = p.freeName(policyRecord, policy.Name)
			p.after.add(policyRecord+policy.ID, &policy)
		}
	}
}

// freeName returns the name under which one of the ring's policies or roles is kept.
func (p *restorePlan) freeName(kind, own string) string {
	name := own
	for n := 1; p.after.named(kind, name) != nil; n++ {
		name = fmt.Sprintf("%.100s-kept-%d", own, n)
	}
	if name != own {
		p.notes = append(p.notes, fmt.Sprintf("this ring's %s %q is kept as %q, because the other ring has one of that name", strings.TrimSuffix(kind, "/"), own, name))
	}
	return name
}
