package antientropy

import (
	"crypto/sha256"
	"encoding/binary"
	"hash"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// Note is the wire format for the ballot that a member has accepted for a key.
type Note struct {
	//lint:ignore U1000 read by the codec
	_struct bool `codec:",toarray"`

	Key  string
	Time uint64
	Node ring.Node
	// Live means that the cell is not a tombstone. It may contain only an intent.
	Live bool
}

// Accepted returns the ballot.
func (n *Note) Accepted() register.Ballot { return register.Ballot{Time: n.Time, Node: n.Node} }

// State returns the note without its key.
func (n *Note) State() CellState { return CellState{n.Accepted(), n.Live} }

// CellState summarizes an owner's cell for a key. If Live is set, the cell has an entry or an intent, and
// otherwise it is a tombstone. The zero value means that there is no cell.
type CellState struct {
	Accepted register.Ballot
	Live     bool
}

// Lacks reports whether an owner that holds h should be sent the cell that another owner holds. Both
// comparison and verification use this rule.
//
// An owner lacks an entry if it has no cell or any older one. It lacks a tombstone only if it has an older
// entry. With no cell or an older tombstone, the key does not exist there either. Owners collect a
// tombstone one after another, so it would never disappear if those that still have it sent it to those
// that do not. Collection does not depend on anti-entropy, because the collecting node sends the tombstone
// to all other owners itself. The rule therefore needs no clock to determine a tombstone's age.
func (h CellState) Lacks(other CellState) bool {
	return h.Accepted.Less(other.Accepted) && (h.Live || other.Live)
}

// Digest hashes the live keys of a range and their ballots, in key order. It omits tombstones, so two
// owners have the same digest if and only if neither lacks a cell that the other holds.
type Digest struct{ hash hash.Hash }

// NewDigest returns an empty digest.
func NewDigest() Digest { return Digest{sha256.New()} }

// Add adds notes, whose keys must be above all keys added before.
func (d Digest) Add(notes []Note) {
	var buf []byte
	for i := range notes {
		n := &notes[i]
		if !n.Live {
			continue
		}
		buf = binary.AppendUvarint(buf[:0], uint64(len(n.Key)))
		buf = append(buf, n.Key...)
		buf = binary.BigEndian.AppendUint64(buf, n.Time)
		buf = binary.BigEndian.AppendUint64(buf, uint64(n.Node))
		d.hash.Write(buf)
	}
}

// Sum returns the digest.
func (d Digest) Sum() []byte { return d.hash.Sum(nil) }
