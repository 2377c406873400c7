package fence

import (
	"testing"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// TestSumsOfDifferentCells checks that the checksums cancel if and only if all owners of a key hold the
// same cell, for every combination of cells.
func TestSumsOfDifferentCells(t *testing.T) {
	const part, kinds = 7, 4 // no cell, or one of three
	for owners := 2; owners <= 2*ring.MaxReplicas; owners++ {
		total := 1
		for range min(owners, 6) { // any further owners have the first cell
			total *= kinds
		}
		for held := range total {
			by := make([]ring.Node, owners)
			for i := range by {
				by[i] = ring.Node(i + 1)
			}
			var sum Sum
			same, first := true, held%kinds
			for i, rest := 0, held; i < owners; i++ {
				kind := 1
				if i < 6 {
					kind, rest = rest%kinds, rest/kinds
				}
				same = same && kind == first
				if kind == 0 {
					continue
				}
				h := register.HashFenced([]byte("k"), register.Ballot{Time: uint64(kind), Node: 1})
				s := Summer{by: by, self: by[i], index: i}
				s.AddPart(part, &h)
				for j, b := range s.Sums[part] {
					sum[j] ^= b
				}
			}
			if (sum == Sum{}) != same {
				t.Fatalf("%d owners hold %d in base %d: the sum is %x", owners, held, kinds, sum)
			}
		}
	}
}
