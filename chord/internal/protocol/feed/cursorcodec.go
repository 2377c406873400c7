package feed

import (
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// The text of a cursor is the letter 'r', followed by these fields in URL-safe base64. A field without a size is
// an unsigned varint, and the others are big-endian.
//
//	version (1), ring (8), scope (8), epoch, fingerprint (4), neglect
//	the number of places, and for each in order of its node:
//	    node (8), log (8), number, state (1), epoch, seen minus number or 0, and unless that is 0, seenAt (2)
//	the number of pending transactions, and for each: time, node (8), attempt, part
//	scanHeld (1), scanHeldAt (2), the rest is scanned
//	CRC-32 of all the above (4)
const (
	cursorLetter  = "r"
	cursorVersion = 1
	// maxCursorBytes is the size of the longest cursor before it is converted to text.
	maxCursorBytes = (backend.MaxCursorSize - len(cursorLetter)) * 3 / 4
	// MaxMembers is the size of the largest ring whose cursors are sure to fit into backend.MaxCursorSize.
	MaxMembers = 100
)

var cursorText = base64.RawURLEncoding.Strict()

// Encode returns the text of the cursor.
func (c *Cursor) Encode() backend.Cursor {
	be := binary.BigEndian
	b := append(make([]byte, 0, 256), cursorVersion)
	b = be.AppendUint64(be.AppendUint64(b, c.ring), c.scope)
	b = be.AppendUint32(binary.AppendUvarint(b, c.epoch), c.fingerprint)
	b = binary.AppendUvarint(b, c.neglect)

	b = binary.AppendUvarint(b, uint64(len(c.places)))
	for _, m := range slices.Sorted(maps.Keys(c.places)) {
		p := c.places[m]
		b = be.AppendUint64(be.AppendUint64(b, uint64(m)), p.at.Log)
		b = append(binary.AppendUvarint(b, p.at.Number), byte(p.state))
		b = binary.AppendUvarint(b, p.epoch)
		if p.seen <= p.at.Number {
			b = append(b, 0)
		} else {
			b = be.AppendUint16(binary.AppendUvarint(b, p.seen-p.at.Number), uint16(p.seenAt))
		}
	}

	b = binary.AppendUvarint(b, uint64(len(c.pending)))
	for _, t := range c.pending {
		b = be.AppendUint64(binary.AppendUvarint(b, t.id.Start.Time), uint64(t.id.Start.Node))
		b = binary.AppendUvarint(binary.AppendUvarint(b, uint64(t.id.Attempt)), t.part)
	}

	held := byte(0)
	if c.scanHeld {
		held = 1
	}
	b = be.AppendUint16(append(b, held), uint16(c.scanHeldAt))
	// A key that does not fit is truncated, which only makes the scan repeat some cells.
	room := max(maxCursorBytes-len(b)-crc32.Size, 0)
	b = append(b, c.scanned[:min(len(c.scanned), room)]...)
	return backend.Cursor(cursorLetter + cursorText.EncodeToString(be.AppendUint32(b, crc32.ChecksumIEEE(b))))
}

// DecodeCursor parses the output of Encode. Its errors have the code Invalid.
func DecodeCursor(text backend.Cursor) (*Cursor, error) {
	encoded, ok := strings.CutPrefix(string(text), cursorLetter)
	if !ok {
		return nil, refuseCursor(backend.Invalid, "", "the cursor is damaged or does not come from a ring",
			"pass the cursor of the last result unchanged, or start over with an empty cursor")
	}
	if len(text) > backend.MaxCursorSize || strings.ContainsAny(encoded, "\r\n") { // base64 would skip those
		return nil, damagedCursor()
	}
	b, err := cursorText.DecodeString(encoded)
	end := len(b) - crc32.Size
	if err != nil || end < 1 || crc32.ChecksumIEEE(b[:end]) != binary.BigEndian.Uint32(b[end:]) {
		return nil, damagedCursor()
	}
	if b[0] != cursorVersion {
		return nil, refuseCursor(backend.Invalid, "", fmt.Sprintf("the cursor has format %d, which this version of chord-plugin does not know", b[0]),
			"use an upgraded node, or start over with an empty cursor")
	}
	d := cursorDecoder{rest: b[1:end]}
	c := d.cursor()
	if d.failed {
		return nil, damagedCursor()
	}
	return c, nil
}

func damagedCursor() error {
	return refuseCursor(backend.Invalid, "", "the cursor is damaged or truncated",
		"pass the cursor of the last result unchanged, or start over with an empty cursor")
}

// cursorDecoder reads the fields of a cursor. After a failure it returns zeros.
type cursorDecoder struct {
	rest   []byte
	failed bool
}

func (d *cursorDecoder) cursor() *Cursor {
	c := &Cursor{ring: d.fixed(8), scope: d.fixed(8), epoch: d.varint(math.MaxInt64), fingerprint: uint32(d.fixed(4)), places: map[ring.Node]place{}}
	c.neglect = d.varint(maxNeglect)
	d.require(c.epoch > 0)
	for range d.varint(2 * ring.MaxMembers) {
		m := ring.Node(d.fixed(8))
		_, duplicate := c.places[m]
		c.places[m] = d.place()
		if d.require(!duplicate); d.failed {
			return nil
		}
	}
	for range d.varint(maxPending) {
		var t pendingTxn
		t.id.Start = register.Ballot{Time: d.varint(register.MaxTime), Node: ring.Node(d.fixed(8))}
		t.id.Attempt, t.part = uint32(d.varint(math.MaxUint32)), d.varint(math.MaxUint32)
		c.pending = append(c.pending, t)
	}
	c.scanHeld, c.scanHeldAt = d.varint(1) == 1, stamp(d.fixed(2))
	c.scanned = string(d.rest)
	d.require(len(c.scanned) <= backend.DefaultMaxKeySize)
	return c
}

func (d *cursorDecoder) place() (p place) {
	p.at = Position{Log: d.fixed(8), Number: d.varint(math.MaxInt64)}
	p.state, p.epoch = placeState(d.varint(uint64(counted))), d.varint(math.MaxInt64)
	if ahead := d.varint(math.MaxInt64); ahead > 0 {
		p.seen, p.seenAt = p.at.Number+ahead, stamp(d.fixed(2))
	}
	d.require(p.at.Log != 0 && p.state != 0)
	return p
}

func (d *cursorDecoder) require(ok bool) {
	if !ok {
		d.rest, d.failed = nil, true
	}
}

func (d *cursorDecoder) fixed(size int) (v uint64) {
	if d.require(len(d.rest) >= size); d.failed {
		return 0
	}
	for _, b := range d.rest[:size] {
		v = v<<8 | uint64(b)
	}
	d.rest = d.rest[size:]
	return v
}

func (d *cursorDecoder) varint(limit uint64) uint64 {
	v, n := binary.Uvarint(d.rest)
	if d.require(n > 0 && v <= limit); d.failed {
		return 0
	}
	d.rest = d.rest[n:]
	return v
}
