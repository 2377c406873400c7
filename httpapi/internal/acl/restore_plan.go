package acl

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
)

// A restorePlan holds the writes that add a snapshot's records to those of a ring.
type restorePlan struct {
	from, after *aclSnapshot
	// writes names the records of after that the ring lacks. Names and accessors are unique after each write,
	// and a record follows those that it links to.
	writes []string
	// notes describes what is not restored as it was saved.
	notes []string
}

// planRestore plans a restore. A saved policy or role replaces the ring's with the same ID or, failing that,
// the same name, but no two replace the same one. The ring's tokens keep their links, so that a restore
// undoes no demotion.
func planRestore(ring, from *aclSnapshot) *restorePlan {
	p := &restorePlan{from: from, after: &aclSnapshot{
		enabled: true, datacenter: from.datacenter, tokens: maps.Clone(ring.tokens), policies: maps.Clone(ring.policies), roles: maps.Clone(ring.roles),
	}}
	policyIDs, roleIDs := idMap{}, idMap{}
	for _, at := range place(ring.policies, from.policies, func(p *Policy) string { return p.Name }) {
		policy := *from.policies[at.savedID]
		p.noteName("policy", policy.Name, at.name)
		policyIDs[at.savedID], policy.ID, policy.Name = at.id, at.id, at.name
		if old := ring.policies[at.id]; old == nil || !old.sameContent(&policy) {
			p.put(policyRecord+at.id, &policy)
		}
	}
	for _, at := range place(ring.roles, from.roles, func(r *Role) string { return r.Name }) {
		role := *from.roles[at.savedID]
		p.noteName("role", role.Name, at.name)
		roleIDs[at.savedID], role.ID, role.Name, role.Policies = at.id, at.id, at.name, policyIDs.savedLinks(role.Policies)
		if old := ring.roles[at.id]; old == nil || !old.sameContent(&role) {
			p.put(roleRecord+at.id, &role)
		}
	}
	// The ring's links to a deleted policy or role apply again when it returns. That must hold even if it
	// returns under another ID, or a token could regain a grant without the deny rules that went with it.
	for id, r := range p.after.roles {
		role := *r
		if role.Policies = policyIDs.ringLinks(r.Policies); !slices.Equal(role.Policies, r.Policies) {
			p.put(roleRecord+id, &role)
		}
	}
	now := time.Now()
	for hash, t := range ring.tokens {
		token := *t
		token.Policies, token.Roles = policyIDs.ringLinks(t.Policies), roleIDs.ringLinks(t.Roles)
		if !t.expired(now) && !t.sameGrants(&token) {
			p.put(tokenRecord+hash, &token)
		}
	}
	p.addTokens(policyIDs, roleIDs, now)
	p.noteUnsavedTokens(ring, now)
	return p
}

const unsavedNote = " is not in the snapshot, and stays valid. Delete it if you have revoked it in another ring"

// noteUnsavedTokens names the ring's tokens that the snapshot lacks. Only the operator knows whether such a token is
// new here, or was revoked in the ring that saved the snapshot, as when a region returns from being a standby.
func (p *restorePlan) noteUnsavedTokens(ring *aclSnapshot, now time.Time) {
	for _, hash := range slices.Sorted(maps.Keys(ring.tokens)) {
		if t := ring.tokens[hash]; p.from.tokens[hash] == nil && !t.expired(now) {
			p.notes = append(p.notes, t.label()+unsavedNote)
		}
	}
}

// addTokens adds the saved tokens that the ring lacks, on the conditions that apply to a new token.
func (p *restorePlan) addTokens(policyIDs, roleIDs idMap, now time.Time) {
	accessors := map[string]bool{} // hashed, for comparison with secrets
	for _, t := range p.after.tokens {
		accessors[hashOf(t.Accessor)] = true
	}
	newestFirst := func(a, b *Token) int { return cmp.Or(b.Created.Compare(a.Created), cmp.Compare(a.hash, b.hash)) }
	for _, saved := range slices.SortedFunc(maps.Values(p.from.tokens), newestFirst) {
		t, accessor := *saved, hashOf(saved.Accessor)
		t.Policies, t.Roles = policyIDs.savedLinks(t.Policies), roleIDs.savedLinks(t.Roles)
		switch old := p.after.tokens[t.hash]; {
		case t.expired(now):
		case old != nil && old.Accessor == t.Accessor:
			kept := *old
			kept.Policies, kept.Roles = liveLinks(p.after.policies, old.Policies), liveLinks(p.after.roles, old.Roles)
			if !kept.sameGrants(&t) {
				p.notes = append(p.notes, t.label()+" keeps its current policies, roles and identities, which differ from the snapshot's")
			}
		case old != nil, accessors[accessor], accessors[t.hash], p.after.tokens[accessor] != nil, accessor == t.hash,
			(t.Accessor == AnonymousToken) != (t.hash == anonymousHash):
			// The whole accessor may be another token's secret.
			p.notes = append(p.notes, fmt.Sprintf("token %.8s (%.60q) is left out, because its accessor or secret is already in use", t.Accessor, t.Description))
		default:
			accessors[accessor] = true
			p.put(tokenRecord+t.hash, &t)
		}
	}
}

func (p *restorePlan) put(name string, r record) {
	p.after.add(name, r)
	p.writes = append(p.writes, name)
}

func (p *restorePlan) noteName(kind, saved, name string) {
	if name != saved {
		p.notes = append(p.notes, fmt.Sprintf("%s %q is restored as %q, because its name was in use", kind, saved, name))
	}
}

// ops returns the first writes, up to a limit.
func (p *restorePlan) ops(limit int) (ops []backend.TxnOp, _ error) {
	for _, name := range p.writes[:min(limit, len(p.writes))] {
		op, err := set(name, p.after.record(name))
		if err != nil {
			return nil, err
		}
		ops = append(ops, op)
	}
	return ops, nil
}

// A placement is the ID and the name that a saved policy or role gets in the ring.
type placement struct{ savedID, id, name string }

// place gives each saved policy or role an ID and a name of its own, in the order in which to write them.
func place[R any](ring, saved map[string]*R, nameOf func(*R) string) (placed []placement) {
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
func (m idMap) savedLinks(ids []string) []string { return m.ringLinks(liveLinks(m, ids)) }

// liveLinks returns the IDs that are among the keys of records.
func liveLinks[R any](records map[string]R, ids []string) []string {
	return slices.DeleteFunc(slices.Clone(ids), func(id string) bool {
		_, found := records[id]
		return !found
	})
}

func (p *Policy) sameContent(o *Policy) bool {
	return p.Name == o.Name && p.Description == o.Description && p.Rules == o.Rules && p.enforced == o.enforced && slices.Equal(p.Datacenters, o.Datacenters)
}

func (r *Role) sameContent(o *Role) bool {
	return r.Name == o.Name && r.Description == o.Description && slices.Equal(r.Policies, o.Policies) && r.SameIdentities(o.Identities)
}

func (t *Token) sameGrants(o *Token) bool {
	return slices.Equal(t.Policies, o.Policies) && slices.Equal(t.Roles, o.Roles) && t.SameIdentities(o.Identities)
}
