package register

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// maxEncodedNodes is the longest FenceEntry.By that the decoder accepts.
const maxEncodedNodes = 1 << 16

// The encoding versions of a FenceEntry.
const (
	entryPlain    = 1
	entryWithDrop = 2
)

// AppendFenceEntry appends the encoding of e to dst. Version 1 consists of the version, the key (length,
// bytes), the token and number of Try and of Sealed, and the nodes of By preceded by their count. Version 2
// adds the step, lock (16 bytes), token and floor of Drop, and does not require an attempt.
func AppendFenceEntry(dst []byte, e *FenceEntry) []byte {
	version := byte(entryPlain)
	if e.Drop != (FenceDrop{}) || e.Key == DropKey {
		version = entryWithDrop
	}
	dst = appendString(append(dst, version), e.Key)
	dst = appendAttempt(dst, e.Try)
	dst = appendAttempt(dst, e.Sealed)
	dst = binary.AppendUvarint(dst, uint64(len(e.By)))
	for _, node := range e.By {
		dst = binary.BigEndian.AppendUint64(dst, uint64(node))
	}
	if version == entryWithDrop {
		dst = append(binary.AppendUvarint(dst, e.Drop.Step), e.Drop.Lock[:]...)
		dst = binary.AppendUvarint(binary.AppendUvarint(dst, e.Drop.Token), e.Drop.Floor)
	}
	return dst
}

// DecodeFenceEntry decodes the output of AppendFenceEntry.
func DecodeFenceEntry(b []byte) (FenceEntry, error) {
	d := decoder{b: b}
	e := d.entry()
	if d.err == nil && len(d.b) > 0 {
		d.fail(fmt.Errorf("%d trailing bytes", len(d.b)))
	}
	if d.err != nil {
		return FenceEntry{}, fmt.Errorf("register: fence of %d bytes: %w", len(b), d.err)
	}
	return e, nil
}

func (d *decoder) entry() FenceEntry {
	version := d.byte()
	if d.err == nil && version != entryPlain && version != entryWithDrop {
		d.fail(fmt.Errorf("unsupported fence encoding version %d; this build reads versions up to %d", version, entryWithDrop))
	}
	e := FenceEntry{Key: d.string(), Try: d.attempt(), Sealed: d.attempt()}
	n := d.uvarint()
	if n > maxEncodedNodes || n > uint64(len(d.b))/8 {
		d.fail(errShort)
		n = 0
	}
	for range n {
		e.By = append(e.By, ring.Node(d.node()))
	}
	if version == entryWithDrop {
		e.Drop.Step = d.uvarint()
		copy(e.Drop.Lock[:], d.bytes(uint64(len(e.Drop.Lock))))
		e.Drop.Token, e.Drop.Floor = d.time(), d.time()
	}
	if d.err == nil && (e.Key == "" || e.Empty() && e.Drop.Step == 0 && e.Key != DropKey) {
		d.fail(errors.New("fence entry has no lock or no attempt"))
	}
	return e
}

func appendAttempt(dst []byte, a Attempt) []byte {
	dst = binary.AppendUvarint(dst, a.Token)
	return binary.AppendUvarint(dst, a.Number)
}

func (d *decoder) attempt() Attempt { return Attempt{Token: d.time(), Number: d.uvarint()} }

func appendEntries(dst []byte, entries []FenceEntry) []byte {
	dst = append(dst, byte(len(entries)))
	for i := range entries {
		dst = AppendFenceEntry(dst, &entries[i])
	}
	return dst
}

// count reads the length of a list that is limited to MaxTags elements.
func (d *decoder) count(what string) int {
	n := d.byte()
	if n > MaxTags {
		d.fail(fmt.Errorf("%d %s exceed the limit of %d", n, what, MaxTags))
		return 0
	}
	return int(n)
}

func (d *decoder) entries() (entries []FenceEntry) {
	for range d.count("fence entries") {
		entries = append(entries, d.entry())
	}
	return entries
}

func appendFence(dst []byte, f Fence) []byte {
	return binary.AppendUvarint(appendString(dst, f.Key), f.Token)
}

// fence reads a fence, clamping its token to MaxTime. Earlier versions stored and sent larger tokens,
// although they cannot decode them. No fence can outdate either the original or the clamped token, so the
// write keeps its meaning, and every version can decode the cell that this member passes on.
func (d *decoder) fence() Fence {
	f := Fence{Key: d.string(), Token: min(d.uvarint(), MaxTime)}
	if d.err == nil && (f.Key == "" || f.Token == 0) {
		d.fail(errors.New("fence has no lock or no token"))
	}
	return f
}

func (d *decoder) fences() (fences []Fence) {
	for range d.count("fences in a change") {
		fences = append(fences, d.fence())
	}
	return fences
}

// appendTags appends the tags and the Undo cell of v.
func appendTags(dst []byte, v *Value) []byte {
	dst = append(dst, byte(len(v.Tags)))
	for _, t := range v.Tags {
		dst = appendAttempt(appendFence(dst, t.Fence), t.Pass)
	}
	undo := appendValue(appendBallot(nil, v.Undo.Accepted), &v.Undo.Value)
	dst = binary.AppendUvarint(dst, uint64(len(undo)))
	return append(dst, undo...)
}

func (d *decoder) tags(v *Value) {
	n := d.count("tags")
	for range n {
		v.Tags = append(v.Tags, Tag{Fence: d.fence(), Pass: d.attempt()})
	}
	undo := decoder{b: d.bytes(d.uvarint()), noTags: true}
	if d.err == nil {
		v.Undo = &Cell{Accepted: undo.ballot()}
		undo.value(&v.Undo.Value)
		if d.err = undo.err; d.err == nil && n == 0 {
			d.fail(errors.New("tagged value has no tags"))
		}
	}
}

// checkUndoOrder rejects a cell that is not newer than its Undo cell. A round that fell back on such an
// Undo cell could have a lower ballot than its base.
func (d *decoder) checkUndoOrder(c *Cell) {
	undo := c.Value.Undo
	if d.err == nil && undo != nil && (!undo.Accepted.Less(c.Accepted) || undo.Value.Write().Time >= c.Value.Write().Time) {
		d.fail(errors.New("the undo cell of a tagged value is not older than the value"))
	}
}
