package acl

import (
	"fmt"
	"iter"
	"strings"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
)

// An aclSnapshot holds the ring's tokens, policies and roles as of one point in time. Once filled, it is
// immutable.
type aclSnapshot struct {
	// enabled is set if the ring has tokens. version is the index of the state record.
	enabled bool
	version uint64
	journal []journalEntry
	// unsettled is set if the ring must apply owed, and then rewrite its state record, before it makes another change.
	unsettled bool
	owed      []backend.TxnOp
	// datacenter decides which policies and identities have an effect.
	datacenter string

	tokens   table[*Token] // by the hash of the secret
	policies table[*Policy]
	roles    table[*Role]
	markers  table[*marker] // by the name of the deleted record

	// The other tables are derived from those, so that no change has to search them.
	byAccessor, byExpiry table[*Token]
	byName               table[record]
	links                table[int] // counts the links to each policy and role, by the name of its record
	spareMarkers         table[bool]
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
	b := &aclSnapshot{
		datacenter: datacenter,
		tokens:     newTable[*Token](), policies: newTable[*Policy](), roles: newTable[*Role](), markers: newTable[*marker](),
		byAccessor: newTable[*Token](), byExpiry: newTable[*Token](), byName: newTable[record](), links: newTable[int](), spareMarkers: newTable[bool](),
	}
	for _, p := range builtIn {
		b.add(policyRecord+p.ID, p)
	}
	return b
}

// clone returns a snapshot that can be changed. Two clones of one snapshot must not be made at once.
func (b *aclSnapshot) clone() *aclSnapshot {
	c := *b
	c.tokens, c.policies, c.roles, c.markers = b.tokens.clone(), b.policies.clone(), b.roles.clone(), b.markers.clone()
	c.byAccessor, c.byExpiry, c.byName = b.byAccessor.clone(), b.byExpiry.clone(), b.byName.clone()
	c.links, c.spareMarkers = b.links.clone(), b.spareMarkers.clone()
	return &c
}

// readSnapshot builds a snapshot from all records, by name. It shares unchanged records with an earlier snapshot.
func readSnapshot(entries map[string]*backend.Entry, before *aclSnapshot, datacenter string) (*aclSnapshot, error) {
	b := newSnapshot(datacenter)
	e := entries[stateRecord]
	if e == nil {
		return b, nil
	}
	s := decodeState(e.Value)
	b.enabled, b.version, b.journal, b.unsettled = true, e.ModifyIndex, s.Journal, s.Pending || !s.Marked
	if s.Pending {
		entries, b.owed = applyPending(entries)
	}
	for name, e := range entries {
		if r := before.record(name); r != nil && modifyIndex(r) == e.ModifyIndex {
			b.add(name, r)
		} else if err := b.decodeAndAdd(name, e); err != nil && b.record(name) == nil {
			return nil, err
		}
	}
	if !s.Marked {
		b.presumeDeleted()
	}
	return b, nil
}

// decodeAndAdd decodes a record and adds it to the snapshot.
func (b *aclSnapshot) decodeAndAdd(name string, e *backend.Entry) error {
	r, err := decode(name, e)
	b.add(name, r)
	return err
}

// add adds or replaces a record. It ignores nil.
func (b *aclSnapshot) add(name string, r record) {
	if r == nil {
		return
	}
	b.remove(name)
	_, id, _ := strings.Cut(name, "/")
	switch r := r.(type) {
	case *Token:
		b.tokens.set(id, r)
		b.byAccessor.set(indexKey(r.Accessor, id), r)
		if !r.Expires.IsZero() {
			b.byExpiry.set(indexKey(sortable(r.Expires), id), r)
		}
		b.countLinks(policyRecord, r.Policies, 1)
		b.countLinks(roleRecord, r.Roles, 1)
	case *Policy:
		b.policies.set(id, r)
		b.byName.set(indexKey(policyRecord+r.Name, id), r)
	case *Role:
		b.roles.set(id, r)
		b.byName.set(indexKey(roleRecord+r.Name, id), r)
		b.countLinks(policyRecord, r.Policies, 1)
	case *marker:
		b.markers.set(id, r)
		name = id
	}
	b.reviewMarker(name)
}

// remove removes a record, if it exists.
func (b *aclSnapshot) remove(name string) {
	_, id, _ := strings.Cut(name, "/")
	switch r := b.record(name).(type) {
	case nil:
		return
	case *Token:
		b.tokens.delete(id)
		b.byAccessor.delete(indexKey(r.Accessor, id))
		b.byExpiry.delete(indexKey(sortable(r.Expires), id))
		b.countLinks(policyRecord, r.Policies, -1)
		b.countLinks(roleRecord, r.Roles, -1)
	case *Policy:
		b.policies.delete(id)
		b.byName.delete(indexKey(policyRecord+r.Name, id))
	case *Role:
		b.roles.delete(id)
		b.byName.delete(indexKey(roleRecord+r.Name, id))
		b.countLinks(policyRecord, r.Policies, -1)
	case *marker:
		b.markers.delete(id)
		name = id
	}
	b.reviewMarker(name)
}

// indexKey returns the key of a record in a derived table. It includes the ID, because a forced removal can bring back a
// record whose name or accessor another one has taken.
func indexKey(field, id string) string { return field + "\x00" + id }

func sortable(t time.Time) string { return fmt.Sprintf("%020d", max(0, t.Unix())) }

// record returns the token, policy, role or marker that is stored under a name, or nil.
func (b *aclSnapshot) record(name string) record {
	kind, id, _ := strings.Cut(name, "/")
	switch kind + "/" {
	case tokenRecord:
		return asRecord(b.tokens.get(id))
	case policyRecord:
		return asRecord(b.policies.get(id))
	case roleRecord:
		return asRecord(b.roles.get(id))
	case markerRecord:
		return asRecord(b.markers.get(id))
	}
	return nil
}

// asRecord keeps a nil pointer from becoming a record that is not nil.
func asRecord[R interface {
	record
	comparable
}](r R) record {
	var none R
	if r == none {
		return nil
	}
	return r
}

// named returns the policy or role with a name, or nil.
func (b *aclSnapshot) named(kind, name string) record {
	for _, r := range b.byName.under(indexKey(kind+name, "")) {
		return r
	}
	return nil
}

// records yields all stored records with their names.
func (b *aclSnapshot) records() iter.Seq2[string, record] {
	return func(yield func(string, record) bool) {
		stored := func(name string, r record) bool {
			return isBuiltIn(strings.TrimPrefix(name, policyRecord)) || yield(name, r)
		}
		_ = yieldAll(policyRecord, b.policies, stored) && yieldAll(roleRecord, b.roles, yield) &&
			yieldAll(tokenRecord, b.tokens, yield) && yieldAll(markerRecord, b.markers, yield)
	}
}

func yieldAll[R record](kind string, t table[R], yield func(string, record) bool) bool {
	for id, r := range t.all() {
		if !yield(kind+id, r) {
			return false
		}
	}
	return true
}
