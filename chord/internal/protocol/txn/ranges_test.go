package txn

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
)

// Validation scans a listed range in pieces. They must leave no gap in which a new key would go unnoticed, not
// even after the last key.
func TestPiecesCoverTheRange(t *testing.T) {
	for _, q := range []Range{{Prefix: "p/"}, {Prefix: "p/", After: "p/a", UpTo: "p/z"}} {
		for _, n := range []int{0, 1, pieceKeys, pieceKeys + 1} {
			read := rangeRead{q: q}
			for i := range n {
				read.keys = append(read.keys, listedKey{fmt.Sprintf("p/k%05d", i), version{live: true, stamp: 1}})
			}
			end, keys := q.After, 0
			for _, piece := range read.pieces() {
				require.Equal(t, end, piece.q.After, "%d keys in %+v", n, q)
				end = piece.q.UpTo
				keys += len(piece.keys)
			}
			require.Equal(t, q.UpTo, end, "%d keys in %+v", n, q)
			require.Equal(t, n, keys)
		}
	}
}
