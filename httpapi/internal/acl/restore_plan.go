package acl

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
)

// A restorePlan holds the records that a ring has after a restore.
type restorePlan struct {
	from, after *aclSnapshot
	// notes describes what is not restored as it was saved.
	notes []string
}

func newRestorePlan(from *aclSnapshot) *restorePlan {
	p := &restorePlan{from: from, after: newSnapshot(from.datacenter)}
	p.after.enabled = true
	return p
}

// planRestore plans a restore. A saved policy or role replaces the ring's with the same ID or, failing that,
// the same name, but no two replace the same one. The ring's tokens keep their links, so that a restore
// undoes no demotion.
func planRestore(ring, from *aclSnapshot) *restorePlan {
	p := newRestorePlan(from)
	for name, r := range ring.records() {
		p.after.add(name, r)
	}
	policyIDs, roleIDs := idMap{}, idMap{}
	for _, at := range place(ring.policies, from.policies, func(p *Policy) string { return p.Name }) {
		policy := *from.policies.get(at.savedID)
		p.noteName("policy", policy.Name, at.name)
		policyIDs[at.savedID], policy.ID, policy.Name = at.id, at.id, at.name
		p.after.add(policyRecord+at.id, &policy)
	}
	for _, at := range place(ring.roles, from.roles, func(r *Role) string { return r.Name }) {
		role := *from.roles.get(at.savedID)
		p.noteName("role", role.Name, at.name)
		roleIDs[at.savedID], role.ID, role.Name, role.Policies = at.id, at.id, at.name, p.savedLinks(policyIDs, policyRecord, role.Policies)
		p.after.add(roleRecord+at.id, &role)
	}
	// The ring's links to a deleted policy or role apply again when it returns. That must hold even if it
	// returns under another ID, or a token could regain a grant without the deny rules that went with it.
	for _, r := range slices.Collect(p.after.roles.values()) {
		role := *r
		if role.Policies = policyIDs.ringLinks(r.Policies); !slices.Equal(role.Policies, r.Policies) {
			p.after.add(roleRecord+r.ID, &role)
		}
	}
	now := time.Now()
	for hash, t := range ring.tokens.all() {
		token := *t
		token.Policies, token.Roles = policyIDs.ringLinks(t.Policies), roleIDs.ringLinks(t.Roles)
		if !t.expired(now) && !t.sameGrants(&token) {
			p.after.add(tokenRecord+hash, &token)
		}
	}
	p.addTokens(policyIDs, roleIDs, now)
	return p
}

// addTokens adds the saved tokens that the ring lacks, on the conditions that apply to a new token.
func (p *restorePlan) addTokens(policyIDs, roleIDs idMap, now time.Time) {
	accessors := map[string]bool{} // hashed, for comparison with secrets
	for _, t := range p.after.tokens.all() {
		accessors[hashOf(t.Accessor)] = true
	}
	newestFirst := func(a, b *Token) int { return cmp.Or(b.Created.Compare(a.Created), cmp.Compare(a.hash, b.hash)) }
	for _, saved := range slices.SortedFunc(p.from.tokens.values(), newestFirst) {
		t, accessor := *saved, hashOf(saved.Accessor)
		t.Policies, t.Roles = p.savedLinks(policyIDs, policyRecord, t.Policies), p.savedLinks(roleIDs, roleRecord, t.Roles)
		switch old := p.after.tokens.get(t.hash); {
		case t.expired(now):
		case old != nil && old.Accessor == t.Accessor:
			kept := *old
			kept.Policies, kept.Roles = p.after.withoutDeleted(policyRecord, old.Policies), p.after.withoutDeleted(roleRecord, old.Roles)
			if !kept.sameGrants(&t) {
				p.notes = append(p.notes, t.label()+" keeps its current policies, roles and identities, which differ from the snapshot's")
			}
		case old != nil, accessors[accessor], accessors[t.hash], p.after.tokens.get(accessor) != nil, accessor == t.hash,
			(t.Accessor == AnonymousToken) != (t.hash == anonymousHash):
			// The whole accessor may be another token's secret.
			p.notes = append(p.notes, fmt.Sprintf("token %.8s (%.60q) is left out, because its accessor or secret is already in use", t.Accessor, t.Description))
		default:
			accessors[accessor], t.Inherited = true, true
			p.after.add(tokenRecord+t.hash, &t)
		}
	}
}

func (p *restorePlan) noteName(kind, saved, name string) {
	if name != saved {
		p.notes = append(p.notes, fmt.Sprintf("%s %q is restored as %q, because its name was in use", kind, saved, name))
	}
}

// ops returns the operations that lead from the ring's records to those of the plan.
func (p *restorePlan) ops(ring *aclSnapshot) (ops []backend.TxnOp, _ error) {
	if !ring.enabled { // Even a snapshot without tokens enables ACLs.
		ops = []backend.TxnOp{}
	}
	for name, r := range p.after.records() {
		old := ring.record(name)
		if old == r {
			continue
		}
		op, err := set(name, r)
		if err != nil {
			return nil, err
		}
		if was, err := set(name, old); err != nil || !bytes.Equal(was.Value, op.Value) {
			ops = append(ops, op)
		}
	}
	for name := range ring.records() {
		if p.after.record(name) == nil {
			ops = append(ops, backend.TxnOp{Verb: backend.VerbDelete, Key: name})
		}
	}
	return ops, nil
}

// A placement is the ID and the name that a saved policy or role gets in the ring.
type placement struct{ savedID, id, name string }

// place gives each saved policy or role an ID and a name of its own.
func place[R any](ringTable, savedTable table[*R], nameOf func(*R) string) (placed []placement) {
	ring, saved := maps.Collect(ringTable.all()), maps.Collect(savedTable.all())
	holders, wanted, replaced := map[string]string{}, map[string]bool{}, map[string]bool{}
	for id, r := range ring {
		holders[nameOf(r)] = id
	}
	var missing []string
	for _, id := range slices.Sorted(maps.Keys(saved)) {
		name := nameOf(saved[id])
		wanted[name] = true
		switch {
		case ring[id] == nil:
			missing = append(missing, id)
			continue
		case holders[name] == "":
			delete(holders, nameOf(ring[id]))
		default:
			name = nameOf(ring[id])
		}
		holders[name], replaced[id] = id, true
		placed = append(placed, placement{id, id, name})
	}
	for _, id := range missing {
		at := placement{id, id, nameOf(saved[id])}
		switch holder := holders[at.name]; {
		case holder == "":
		case !replaced[holder]:
			at.id = holder
		default:
			for n := 1; holders[at.name] != "" || wanted[at.name]; n++ {
				at.name = fmt.Sprintf("%.100s-restored-%d", nameOf(saved[id]), n)
			}
		}
		holders[at.name], replaced[at.id] = at.id, true
		placed = append(placed, at)
	}
	return placed
}

// An idMap maps the ID of each saved policy or role to its ID in the ring.
type idMap map[string]string

// ringLinks translates the links of one of the ring's records.
func (m idMap) ringLinks(ids []string) (links []string) {
	for _, id := range ids {
		if id = cmp.Or(m[id], id); !slices.Contains(links, id) {
			links = append(links, id)
		}
	}
	return links
}

// savedLinks translates the links of a saved record. It drops those to records that were deleted before the
// snapshot, which the ring may have.
func (p *restorePlan) savedLinks(m idMap, kind string, ids []string) []string {
	return m.ringLinks(p.from.withoutDeleted(kind, ids))
}

func (t *Token) sameGrants(o *Token) bool {
	return slices.Equal(t.Policies, o.Policies) && slices.Equal(t.Roles, o.Roles) && t.SameIdentities(o.Identities)
}
