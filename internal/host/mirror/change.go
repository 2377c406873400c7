package mirror

import (
	"bytes"
	"encoding/binary"
	"strings"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
)

// changeOverhead is the memory that a key takes in a view besides its name and record.
const changeOverhead = 96

// A Change is the new state of a key.
type Change struct {
	key string
	// record is the encoded entry, or nil if the key is deleted. It is never modified.
	record []byte
}

// Set returns the change that gives key the entry e, or deletes it if e is nil. It retains neither argument.
func Set(key string, e *backend.Entry) Change {
	c := Change{key: strings.Clone(key)} // It may be part of a large message.
	if e != nil {
		header := make([]byte, 0, 128)
		for _, n := range [...]uint64{e.Flags, e.CreateIndex, e.ModifyIndex, e.LockIndex, e.LockToken, uint64(e.ExpiresAfter)} {
			header = binary.AppendUvarint(header, n)
		}
		header = appendBytes(header, e.Session)
		c.record = append(append(make([]byte, 0, len(header)+len(e.Value)), header...), e.Value...)
	}
	return c
}

func (c Change) size() int { return len(c.key) + len(c.record) + changeOverhead }

// decode returns the entry, whose value points into the record, and reports whether there is one.
func (c Change) decode() (backend.Entry, bool) {
	r := reader{rest: c.record}
	e := backend.Entry{
		Key: c.key, Flags: r.number(), CreateIndex: r.number(), ModifyIndex: r.number(), LockIndex: r.number(),
		LockToken: r.number(), ExpiresAfter: time.Duration(r.number()), Session: string(r.bytes()),
	}
	if len(r.rest) > 0 {
		e.Value = r.rest
	}
	return e, !r.failed
}

// entry returns a copy of the entry, or nil.
func (c Change) entry() *backend.Entry {
	e, ok := c.decode()
	if !ok {
		return nil
	}
	return e.Clone()
}

// sameVersion reports whether two records of a key come from the same write, or both delete it. A writer's own
// record lacks the fields that the storage fills in, and sometimes the modify index.
func (c Change) sameVersion(other Change) bool {
	a, aExists := c.decode()
	b, bExists := other.decode()
	return aExists == bExists && bytes.Equal(a.Value, b.Value) && (a.ModifyIndex == b.ModifyIndex || a.ModifyIndex == 0 || b.ModifyIndex == 0)
}

// sameIndex is like sameVersion, but requires proof: it is false for a record without a modify index.
func (c Change) sameIndex(other Change) bool {
	a, aExists := c.decode()
	b, bExists := other.decode()
	return aExists == bExists && a.ModifyIndex == b.ModifyIndex
}

func appendBytes[T string | []byte](to []byte, b T) []byte {
	return append(binary.AppendUvarint(to, uint64(len(b))), b...)
}

// A reader decodes numbers and byte strings. After the first malformed one, it returns only zero values.
type reader struct {
	rest   []byte
	failed bool
}

func (r *reader) number() uint64 {
	n, size := binary.Uvarint(r.rest)
	if size <= 0 {
		*r = reader{failed: true}
		return 0
	}
	r.rest = r.rest[size:]
	return n
}

// bytes returns nil for an empty string.
func (r *reader) bytes() (b []byte) {
	switch n := r.number(); {
	case n > uint64(len(r.rest)):
		*r = reader{failed: true}
	case n > 0:
		b, r.rest = r.rest[:n], r.rest[n:]
	}
	return b
}
