package register

import (
	"crypto/sha256"
	"encoding/binary"
)

// FencedParts is the number of buckets in which members compare their fenced writes. The layout of a
// member's data directory depends on it.
const FencedParts = 4096

// FencedPart returns the bucket of a key. It computes the 64-bit FNV-1a hash, folds its four quarters
// together, and takes the lowest bits.
func FencedPart[Key string | []byte](key Key) int {
	h := uint64(14695981039346656037)
	for i := range len(key) {
		h = (h ^ uint64(key[i])) * 1099511628211
	}
	h ^= h >> 32
	return int((h ^ h>>16) % FencedParts)
}

// Fenced reports whether v concerns any lock; see Concerns.
func (v *Value) Fenced() bool { return v.WasTagged || len(v.Tags) > 0 }

// FencedHash is the hash of a key and the ballot of its cell, or the sum of several such hashes.
type FencedHash [sha256.Size]byte

// HashFenced returns the SHA-256 hash of key followed by the ballot's time and node, 8 bytes each.
func HashFenced(key []byte, accepted Ballot) FencedHash {
	var buf [128]byte
	b := append(buf[:0], key...)
	b = binary.BigEndian.AppendUint64(b, accepted.Time)
	return sha256.Sum256(binary.BigEndian.AppendUint64(b, uint64(accepted.Node)))
}

// Add XORs o into h, so adding the same hash twice removes it.
func (h *FencedHash) Add(o *FencedHash) {
	for i := 0; i < len(h); i += 8 {
		binary.NativeEndian.PutUint64(h[i:], binary.NativeEndian.Uint64(h[i:])^binary.NativeEndian.Uint64(o[i:]))
	}
}
