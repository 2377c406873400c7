package acl

import (
	"slices"
	"strings"

	"github.com/chord-plugin/chord-plugin/backend"
)

// A token or role keeps its links to a policy or role that no longer exists. If that was deleted, the link has no effect. If it
// was lost, as in a forced removal or a salvage, its deny rules may be missing, so the token has no rights. A deletion
// therefore leaves a marker for as long as there are links, and whatever is missing without one counts as lost.
//
// Version 0.7.0 ignores markers and leaves none. After a change by that version, all missing records count as deleted, and
// the first agent of a later version that notices it stores their markers; see settle.

// lostName is the name under which a lost policy or role is shown. It is not valid for any other.
const lostName = "(lost)"

// lostPolicy and lostRole stand for any lost record in a grant.
var (
	lostPolicy = &Policy{Name: lostName}
	lostRole   = &Role{Name: lostName}
)

// A marker is the record that says that another one was deleted. Its name is that record's, after markerRecord.
type marker struct{ index uint64 }

func (m *marker) Indexes() (create, modify uint64) { return m.index, m.index }

// deleteAndMark returns the operations that delete a record and leave its marker.
func deleteAndMark(name string) []backend.TxnOp {
	return []backend.TxnOp{{Verb: backend.VerbDelete, Key: name}, mark(name)}
}

func mark(name string) backend.TxnOp {
	return backend.TxnOp{Verb: backend.VerbSet, Key: markerRecord + name, Value: []byte("{}")}
}

// deleteLinked returns the operations that delete a policy or role.
func (b *aclSnapshot) deleteLinked(name string) []backend.TxnOp {
	if b.links.has(name) {
		return deleteAndMark(name)
	}
	return []backend.TxnOp{{Verb: backend.VerbDelete, Key: name}}
}

// isDeleted reports whether a record is known to have been deleted.
func (b *aclSnapshot) isDeleted(name string) bool {
	return b.markers.has(name) && b.record(name) == nil
}

// isLost reports whether others link to a record that is missing, although it was not deleted.
func (b *aclSnapshot) isLost(name string) bool {
	return b.links.has(name) && !b.markers.has(name) && b.record(name) == nil
}

// withoutDeleted returns the IDs of the policies or roles that exist or are lost.
func (b *aclSnapshot) withoutDeleted(kind string, ids []string) []string {
	return slices.DeleteFunc(slices.Clone(ids), func(id string) bool { return b.isDeleted(kind + id) })
}

// linkedPolicy returns the policy that a link leads to: nil if it was deleted, and lostPolicy if it is lost.
func (b *aclSnapshot) linkedPolicy(id string) *Policy {
	if p := b.policies.get(id); p != nil || b.markers.has(policyRecord+id) {
		return p
	}
	return lostPolicy
}

// linkedRole is like linkedPolicy.
func (b *aclSnapshot) linkedRole(id string) *Role {
	if r := b.roles.get(id); r != nil || b.markers.has(roleRecord+id) {
		return r
	}
	return lostRole
}

// countLinks adds n to the number of links to each of some policies or roles.
func (b *aclSnapshot) countLinks(kind string, ids []string, n int) {
	for _, id := range ids {
		name := kind + id
		if count := b.links.get(name) + n; count > 0 {
			b.links.set(name, count)
		} else {
			b.links.delete(name)
		}
		b.reviewMarker(name)
	}
}

// reviewMarker notes whether a record has a marker that can be deleted. Nothing links to a token, whose marker is for
// another ring; see Token.Inherited.
func (b *aclSnapshot) reviewMarker(name string) {
	if b.markers.has(name) && (b.record(name) != nil || !b.links.has(name) && !strings.HasPrefix(name, tokenRecord)) {
		b.spareMarkers.set(name, true)
	} else {
		b.spareMarkers.delete(name)
	}
}

// presumeDeleted gives each missing record a marker, which the ring has yet to store.
func (b *aclSnapshot) presumeDeleted() {
	for name := range b.links.all() {
		if b.isLost(name) {
			b.add(markerRecord+name, &marker{})
			b.owed = append(b.owed, mark(name))
		}
	}
}
