package blocking

import (
	"crypto/sha256"
	"encoding/binary"
	"hash"
	"slices"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
)

// The low bits of an index come from a hash of the response, which is the same at every agent. From them any agent,
// even one that has just started, can tell whether the client has seen the current state.
//
// The hash must not change between versions. Two agents that disagree about it would each respond at once to
// the other's index, and a client that alternates between them would spin.

const (
	// stateBits is the number of those bits in the indexes of sessions, the catalog and health, whose changes
	// have no timestamps.
	stateBits = 24
	// maxStamps is how many modify indexes the state of a listing keeps. No blocking query can list more keys.
	maxStamps = 1 << 20
)

// A State summarizes the contents of a listing or of another response.
type State struct {
	Hash [sha256.Size]byte
	// Newest is the backend's index of the newest known change, and at least 1.
	Newest uint64
	// Read is when the read that found this state began.
	Read time.Time

	// floor is the lowest value of Newest that any agent finds for this state of a listing.
	floor uint64
	// highest is the highest modify index of its entries.
	highest uint64
	// stamps are the modify indexes of its entries, sorted, unless they have been dropped.
	stamps  []uint64
	dropped bool
}

// dropStamps frees the stamps. The state then no longer tells which entries it has.
func (s *State) dropStamps() { s.stamps, s.dropped = nil, true }

func (s State) hasStamps() bool { return !s.dropped }

// oldestNewIn returns the lowest stamp of the entries that next has and s lacks, or 0 if there are none.
func (s State) oldestNewIn(next State) uint64 {
	had := s.stamps
	for _, stamp := range next.stamps {
		for len(had) > 0 && had[0] < stamp {
			had = had[1:]
		}
		if len(had) == 0 || had[0] != stamp {
			return stamp
		}
		had = had[1:] // Two keys can have the same stamp.
	}
	return 0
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
	// stamps and dropped are as in State, but stamps is not sorted.
	stamps  []uint64
	dropped bool
	// folded is set if there is a folder, and highest is the highest modify index outside them.
	folded  bool
	highest uint64
}

// NewHasher returns the hasher of an empty listing.
func NewHasher() *Hasher { return &Hasher{hash: sha256.New()} }

// Add appends an item.
func (h *Hasher) Add(it *backend.ListItem) {
	h.buf = append(binary.AppendUvarint(h.buf[:0], uint64(len(it.Name))), it.Name...)
	h.buf = binary.BigEndian.AppendUint64(h.buf, ModifyIndex(it))
	h.hash.Write(h.buf)
	h.folded, h.highest = h.folded || it.Folded, max(h.highest, ModifyIndex(it))
	switch {
	case it.Entry == nil || h.dropped:
	case len(h.stamps) == maxStamps:
		h.stamps, h.dropped = nil, true
	default:
		h.stamps = append(h.stamps, it.Entry.ModifyIndex)
	}
}

// State returns the state of the hashed listing, whose index from the backend is newest.
func (h *Hasher) State(newest uint64, began time.Time) State {
	slices.Sort(h.stamps)
	s := State{Newest: max(newest, 1), Read: began, floor: newest, highest: h.highest, stamps: slices.Clone(h.stamps), dropped: h.dropped}
	if h.folded { // newest depends on how far the listing has looked into the folders.
		s.floor = h.highest
	}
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
	return index > 0 && s.lowestIndex(index) == index
}

// lowestIndex returns the lowest index that matches the state and is at least floor.
func (s State) lowestIndex(floor uint64) uint64 { return s.roundUp(floor, stateBits) }

// roundUp returns the lowest index that is at least floor, and whose low bits are those of the hash.
func (s State) roundUp(floor uint64, bits int) uint64 {
	return floor + (binary.BigEndian.Uint64(s.Hash[:])-floor)&(1<<bits-1)
}
