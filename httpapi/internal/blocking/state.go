package blocking

import (
	"crypto/sha256"
	"encoding/binary"
	"hash"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
)

// The highest index under a prefix does not reflect every change, so the index of a listing is derived from
// its contents. The low bits come from a hash of all keys and their indexes, which is the same at every
// agent. The high bits make the index greater than those returned before. From the low bits any agent, even
// one that has just started, can tell whether the client has seen the current state. If the state changes
// between two requests, the old index matches the new state by chance once in 16 million times. Only the agent
// that issued the index can detect that; see Indexes.Identifies.
//
// The hash must not change between versions. Two agents that disagree about it would each respond at once to
// the other's index, and a client that alternates between them would spin.

// stateBits is the number of index bits that come from the hash. The ring's indexes are timestamps, in which
// these bits span four seconds.
const stateBits = 24

// A State summarizes the contents of a listing or of another response.
type State struct {
	Hash [sha256.Size]byte
	// Newest is the backend's index of the newest known change, and at least 1.
	Newest uint64
	// Read is when the read that found this state began.
	Read time.Time
}

// StateOf returns the state of a listing that started at began.
func StateOf(page *backend.ListResult, began time.Time) State {
	sum := NewHasher()
	for i := range page.Items {
		sum.Add(&page.Items[i])
	}
	return sum.State(page.Index, began)
}

// A Hasher hashes the items of a listing.
type Hasher struct {
	hash hash.Hash
	buf  []byte
}

// NewHasher returns the hasher of an empty listing.
func NewHasher() *Hasher { return &Hasher{hash: sha256.New()} }

// Add appends an item.
func (h *Hasher) Add(it *backend.ListItem) {
	h.buf = append(binary.AppendUvarint(h.buf[:0], uint64(len(it.Name))), it.Name...)
	h.buf = binary.BigEndian.AppendUint64(h.buf, ModifyIndex(it))
	h.hash.Write(h.buf)
}

// State returns the state of the hashed listing, whose index from the backend is newest.
func (h *Hasher) State(newest uint64, began time.Time) State {
	s := State{Newest: max(newest, 1), Read: began}
	h.hash.Sum(s.Hash[:0])
	return s
}

// ModifyIndex returns the modify index of a listed key, or 0 if the backend did not report it.
func ModifyIndex(it *backend.ListItem) uint64 {
	if it.Entry != nil {
		return it.Entry.ModifyIndex
	}
	return it.Index
}

// Matches reports whether index could have been issued for this state.
func (s State) Matches(index uint64) bool {
	return index > 0 && (index^s.bits())&(1<<stateBits-1) == 0
}

func (s State) bits() uint64 { return binary.BigEndian.Uint64(s.Hash[:]) & (1<<stateBits - 1) }

// lowestIndex returns the lowest index that matches the state and is at least floor.
func (s State) lowestIndex(floor uint64) uint64 {
	index := floor&^(1<<stateBits-1) | s.bits()
	if index < floor {
		index += 1 << stateBits
	}
	return index
}
