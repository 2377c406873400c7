package fence

import (
	"encoding/binary"
	"slices"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// Nearly all fenced writes are the same at all owners. To avoid listing them, each member computes a
// checksum per bucket (see register.FencedPart). The checksums are built so that those of all members XOR
// to zero if the owners of every key hold the same cell.
//
// The owners of a key that installed the attempt form a chain. Both members of each adjacent pair add a
// number derived from the hash of the key and the ballot of their cell. The two numbers cancel unless one
// member has a different cell or none. If all adjacent pairs agree, all owners do.
//
// Each pair shifts the hash by a different number of bits, so that the contributions of two pairs cannot
// cancel. Without the shift, five owners of which the third and the fourth hold a different cell would
// appear to agree. With it, the sum is a product of polynomials over GF(2). One factor describes which
// pairs differ, and it is zero only if none does.

// Sum is one member's checksum of a bucket.
type Sum [16]byte

// A Summer computes the checksums of one member.
type Summer struct {
	Sums [register.FencedParts]Sum

	p     *ring.Placement
	by    []ring.Node
	self  ring.Node
	index int // index of self in by
}

// NewSummer returns the Summer of the member self. by lists the members that installed the attempt in the
// configuration of p, and must have the same order at every member.
func NewSummer(p *ring.Placement, self ring.Node, by []ring.Node) *Summer {
	return &Summer{p: p, by: by, self: self, index: slices.Index(by, self)}
}

// FullyReplicated reports whether every member owns every key, in which case AddPart may be used.
func (s *Summer) FullyReplicated() bool {
	for _, side := range s.p.Configuration().Sides() {
		if side.Copies() < len(side.Members) {
			return false
		}
	}
	return true
}

// AddPart adds all Fenced cells of a bucket at once, given the sum of their hashes.
func (s *Summer) AddPart(part int, total *register.FencedHash) {
	s.add(part, total, s.index, len(s.by)-1)
}

// Add adds one Fenced cell.
func (s *Summer) Add(key []byte, accepted register.Ballot) {
	g := s.p.Group(string(key))
	at, last := -1, -1 // positions of this member and of the last owner in the key's chain
	for _, m := range s.by {
		if g.Index(m) < 0 {
			continue
		}
		if last++; m == s.self {
			at = last
		}
	}
	h := register.HashFenced(key, accepted)
	s.add(register.FencedPart(key), &h, at, last)
}

func (s *Summer) add(part int, h *register.FencedHash, at, last int) {
	sum := &s.Sums[part]
	if at > 0 {
		sum.add(h, at-1)
	}
	if at >= 0 && at < last {
		sum.add(h, at)
	}
}

// maxPairs is the maximum number of adjacent pairs in a chain. A key has up to ring.MaxReplicas owners on
// each of two sides.
const maxPairs = 2*ring.MaxReplicas - 1

// add adds the contribution of one pair: the hash, shifted by the index of the pair. It first clears the
// top maxPairs bits, so that the shift loses nothing.
func (sum *Sum) add(h *register.FencedHash, pair int) {
	high, low := binary.BigEndian.Uint64(h[:])&(1<<(64-maxPairs)-1), binary.BigEndian.Uint64(h[8:])
	high, low = high<<pair|low>>(64-pair), low<<pair
	binary.BigEndian.PutUint64(sum[:], binary.BigEndian.Uint64(sum[:])^high)
	binary.BigEndian.PutUint64(sum[8:], binary.BigEndian.Uint64(sum[8:])^low)
}

// differingParts returns the buckets in which the owners of some key hold different cells.
func differingParts(sums [][]Sum) (parts []int) {
	for part := range register.FencedParts {
		var total Sum
		for i := range sums {
			for j, b := range sums[i][part] {
				total[j] ^= b
			}
		}
		if total != (Sum{}) {
			parts = append(parts, part)
		}
	}
	return parts
}
