package migrate

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"hash"
	"io"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
)

// Entry is a key being migrated. Its indexes and its lock holder are not carried over.
type Entry struct {
	Key   string
	Value []byte
	Flags uint64
	// Expires is the key's TTL, or 0 if it never expires. The TTL restarts at the destination.
	Expires time.Duration
	// line is the line, from 1, on which the entry starts in a text source.
	line int
	// skipReason, if set, is why the key is not migrated. warning, if set, is why it perhaps should not be.
	skipReason, warning string
	// scope is the key's partition and namespace in a Consul snapshot.
	scope scope
	// omitted lists the kinds of data that came with the key and are not migrated.
	omitted []string
	// notKey marks a record that is not a key. Only omitted is set.
	notKey bool
}

func fromBackend(e *backend.Entry) *Entry {
	return &Entry{Key: e.Key, Value: e.Value, Flags: e.Flags, Expires: e.ExpiresAfter}
}

// checksum is the hash of an entry.
type checksum [sha256.Size]byte

// sum returns the SHA-256 of the key's length, the flags and the TTL in nanoseconds, as 8 big-endian bytes
// each, followed by the key and the value.
func (e *Entry) sum() checksum {
	var head [24]byte
	binary.BigEndian.PutUint64(head[:], uint64(len(e.Key)))
	binary.BigEndian.PutUint64(head[8:], e.Flags)
	binary.BigEndian.PutUint64(head[16:], uint64(e.Expires))
	h := sha256.New()
	h.Write(head[:]) // never fails
	_, _ = io.WriteString(h, e.Key)
	h.Write(e.Value)
	return checksum(h.Sum(nil))
}

// digest counts entries and hashes their checksums, which must be added in key order.
type digest struct {
	hash hash.Hash
	keys int
}

func newDigest() *digest { return &digest{hash: sha256.New()} }

func (d *digest) add(s checksum) {
	d.hash.Write(s[:])
	d.keys++
}

// text returns the SHA-256 of all checksums, in hex.
func (d *digest) text() string { return hex.EncodeToString(d.hash.Sum(nil)) }
