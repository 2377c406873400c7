package vote

import (
	"crypto/sha256"
	"encoding/binary"
	"math/bits"
	"slices"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// This file determines who votes on which keys, if not every member owns every key.

// maxMembers limits the members of a vote, so that a set of them fits into 64 bits.
const maxMembers = 64

// Scope relates the members of a vote to its keys. In its sets, bit i stands for Bundle.Members[i].
type Scope struct {
	// Layout identifies the placement of the keys; see layoutOf.
	Layout uint64
	// Groups holds the set of the owners of each key and session of the whole transaction.
	Groups []uint64
	// Absent is the set of the members that are not sent the bundle, because they seem to be down.
	Absent uint64
}

// layoutOf returns a hash of everything that determines the owners of keys. It is never 0.
func layoutOf(side *ring.Side) uint64 {
	b := binary.AppendUvarint(nil, uint64(side.Replicas))
	for _, m := range side.Members {
		b = appendString(binary.AppendUvarint(append(b, m.ID.Bytes()...), uint64(m.Tokens)), m.Zone)
	}
	sum := sha256.Sum256(b)
	return binary.BigEndian.Uint64(sum[:]) | 1
}

// layout returns the layout of the bundle's scope, or 0 if it has none.
func (b *Bundle) layout() uint64 {
	if b.Scope == nil {
		return 0
	}
	return b.Scope.Layout
}

// setOf returns the set of those of nodes that are members of the vote.
func (b *Bundle) setOf(nodes ...ring.Node) (set uint64) {
	for _, n := range nodes {
		if i, found := slices.BinarySearch(b.Members, n); found {
			set |= 1 << i
		}
	}
	return set
}

// Quorum reports whether nodes include a majority of the owners of every key.
func (b *Bundle) Quorum(nodes []ring.Node) bool { return b.isQuorum(b.setOf(nodes...)) }

func (b *Bundle) isQuorum(set uint64) bool {
	lacks := func(group uint64) bool { return bits.OnesCount64(set&group) < ring.Majority(bits.OnesCount64(group)) }
	if b.Scope == nil || !holds(ruleEveryKey) {
		return !lacks(1<<len(b.Members) - 1)
	}
	return !slices.ContainsFunc(b.Scope.Groups, lacks)
}

// isAbsent reports whether the bundle says that a member was left out.
func (b *Bundle) isAbsent(member ring.Node) bool {
	return b.Scope != nil && b.Scope.Absent&b.setOf(member) != 0
}

// solicited returns the members that may have been sent the bundle.
func (b *Bundle) solicited() []ring.Node {
	return slices.DeleteFunc(slices.Clone(b.Members), b.isAbsent)
}

// owns reports whether a member owns the key of claim i of a whole bundle.
func (b *Bundle) owns(member ring.Node, i int) bool {
	return b.Scope == nil || b.Scope.Groups[i]&b.setOf(member) != 0
}

// ownedBy returns those of items, one for each claim of a whole bundle, whose keys a member owns.
func ownedBy[T any](member ring.Node, whole *Bundle, items []T) (owned []T) {
	if whole.Scope == nil {
		return items
	}
	for i := range items {
		if whole.owns(member, i) {
			owned = append(owned, items[i])
		}
	}
	return owned
}

// partFor returns the part of a whole bundle on which a member votes.
func (b *Bundle) partFor(member ring.Node) *Bundle {
	if b.Scope == nil {
		return b
	}
	part := &Bundle{Members: b.Members, Scope: b.Scope, Claims: ownedBy(member, b, b.Claims)}
	if holds(rulePartFences) {
		part.Fences = b.Fences
	}
	return part
}

// address returns the whole bundle of a request whose shards are locked, still without bases and values. It
// returns nil if the keys have too many owners, or if too few of them are believed to respond.
func (m *Member) address(r *Request, shards []*register.Shard) *Bundle {
	b := &Bundle{Members: m.voters, Fences: r.Batch.Fences, Claims: r.claims}
	if !m.scoped {
		return b
	}
	groups := make([]ring.Group, len(shards))
	b.Members = []ring.Node{m.self}
	for i, s := range shards {
		groups[i] = s.Group(r.keys[i])
		b.Members = append(b.Members, groups[i].Owners()...)
	}
	slices.Sort(b.Members)
	if b.Members = slices.Compact(b.Members); len(b.Members) > maxMembers {
		return nil
	}
	b.Scope = &Scope{Layout: m.layout, Groups: make([]uint64, len(groups))}
	for i := range groups {
		b.Scope.Groups[i] = b.setOf(groups[i].Owners()...)
	}
	for i, member := range b.Members {
		if member != m.self && !m.usable(member) {
			b.Scope.Absent |= 1 << i
		}
	}
	if !b.isQuorum(^b.Scope.Absent) {
		return nil
	}
	return b
}

// maxBallotTries limits the ballots that placeStatus considers.
const maxBallotTries = 32

// placeStatus returns a ballot, first or a little higher, whose status has a quorum. It prefers a status that
// this member owns, because only an owner can propose without a Prepare.
func (m *Member) placeStatus(s *register.Shard, first register.Ballot) register.Ballot {
	best, available := first, false
	for b := first; b.Time < first.Time+maxBallotTries; b.Time++ {
		g := s.Group(statusKey(b))
		if owned := g.Index(m.self) >= 0; (owned || !available) && m.majorityUsable(g.Owners()) {
			if best, available = b, true; owned {
				break
			}
		}
	}
	return best
}

// promiseKey returns the key at which members promise not to vote for a bundle with a scope. A member may own
// none of the written keys, so this is a key that never has a cell.
func promiseKey(ballot register.Ballot) string {
	return string(appendBallot([]byte(register.VotePrefix+"never/"), ballot))
}
