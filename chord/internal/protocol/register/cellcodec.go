package register

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"math/bits"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// The encoding of a cell, on disk and on the wire. All numbers are unsigned
// varints except nodes, which are 8 bytes big-endian:
//
//	version 1
//	accepted: time, node
//	flags: bit 0 live, 1 hidden, 2 holding, 3 expires, 4 intent, 5 tags,
//	  6 was tagged
//	create, host flags
//	hidden: shown
//	holding: session (length, bytes), holders, token; flags: bit 0 over, 1 delete
//	expires: nanoseconds
//	intent: start, attempt; flags: bit 0 live, 1 guard, 2 fresh; stamp, host flags,
//	  holding, expires, data (length, bytes)
//	tags: count, then (key (length, bytes), token, token and number of the pass)
//	  each; undo: length, accepted, and a value without tags
//	lineage: count, then (write time, write node, op time, op node) each
//	data: the rest
const cellVersion = 1

// The flags of a value. A field whose flag is not set is zero and is omitted.
const (
	cellLive = 1 << iota
	cellHidden
	cellHolding
	cellExpires
	cellIntent
	cellTags
	cellWasTagged
	cellFlags = 1<<iota - 1
)

// The flags of an intent.
const (
	intentLive = 1 << iota
	intentGuard
	intentFresh
	intentFlags = 1<<iota - 1
)

// The flags of a holding.
const (
	holdingOver = 1 << iota
	holdingDelete
	holdingFlags = 1<<iota - 1
)

// maxEncodedLineage is the longest lineage that the decoder accepts: maxBatch writes of the last round,
// maxLineage earlier ones, one older write, and lineageOrigin.
const maxEncodedLineage = maxBatch + maxLineage + 2

var errShort = errors.New("unexpected end of input")

// AppendCell appends the encoding of c to dst.
func AppendCell(dst []byte, c *Cell) []byte {
	dst = append(dst, cellVersion)
	dst = appendBallot(dst, c.Accepted)
	return appendValue(dst, &c.Value)
}

// DecodeCell decodes the output of AppendCell. The data of the cell and of its intent alias b; see
// Value.CloneData.
func DecodeCell(b []byte) (c Cell, err error) {
	err = c.decode(&decoder{b: b})
	return c, err
}

// DecodeOver is like DecodeCell, for callers that decode many cells into the same c. It overwrites the
// memory of c's previous lineage if that is large enough.
func (c *Cell) DecodeOver(b []byte) error {
	d := decoder{b: b, lineageBuf: c.Value.Lineage}
	*c = Cell{}
	return c.decode(&d)
}

// DecodeBrief is like DecodeCell, for callers that need no history. It keeps only the newest write of the
// lineage, and omits the tags and the Undo cell.
func DecodeBrief(b []byte) (c Cell, err error) {
	err = c.decode(&decoder{b: b, brief: true})
	c.Value.Tags, c.Value.Undo = nil, nil
	return c, err
}

// A Front holds the first fields of an encoded cell, which are enough to decide whether the rest is worth
// decoding.
type Front struct {
	Accepted Ballot
	// Live is Value.Live. Intent and Tagged report whether the value has an intent and whether it has tags.
	Live, Intent, Tagged bool
}

// Front returns the fields that the encoding of c begins with.
func (c *Cell) Front() Front {
	return Front{Accepted: c.Accepted, Live: c.Value.Live, Intent: c.Value.Intent != nil, Tagged: len(c.Value.Tags) > 0}
}

// IsTombstone is equivalent to Value.IsTombstone.
func (f *Front) IsTombstone() bool { return !f.Live && !f.Intent }

// DecodeFront decodes the first fields of a cell without allocating.
func DecodeFront(b []byte) (Front, error) {
	d := decoder{b: b}
	d.version()
	f := Front{Accepted: d.ballot()}
	flags := d.flags()
	f.Live, f.Intent, f.Tagged = flags&cellLive != 0, flags&cellIntent != 0, flags&cellTags != 0
	return f, d.cellError(len(b))
}

func (c *Cell) decode(d *decoder) error {
	size := len(d.b)
	d.version()
	d.cell(c)
	if d.err != nil {
		*c = Cell{}
	}
	return d.cellError(size)
}

// version reads and checks the encoding version of a cell.
func (d *decoder) version() {
	if v := d.byte(); d.err == nil && v != cellVersion {
		d.fail(fmt.Errorf("unsupported encoding version %d; this build reads version %d", v, cellVersion))
	}
}

func (d *decoder) cellError(size int) error {
	if d.err != nil {
		return fmt.Errorf("register: cell of %d bytes: %w", size, d.err)
	}
	return nil
}

func appendBallot(dst []byte, b Ballot) []byte {
	dst = binary.AppendUvarint(dst, b.Time)
	return binary.BigEndian.AppendUint64(dst, uint64(b.Node))
}

// appendValue appends v to dst, with its data last.
func appendValue(dst []byte, v *Value) []byte {
	var flags byte
	if v.Live {
		flags |= cellLive
	}
	if v.Hidden {
		flags |= cellHidden
	}
	if v.Holding != (Holding{}) {
		flags |= cellHolding
	}
	if v.Expires != 0 {
		flags |= cellExpires
	}
	if v.Intent != nil {
		flags |= cellIntent
	}
	if len(v.Tags) > 0 {
		flags |= cellTags
	}
	if v.WasTagged {
		flags |= cellWasTagged
	}
	dst = append(dst, flags)
	dst = binary.AppendUvarint(dst, v.Create)
	dst = binary.AppendUvarint(dst, v.Flags)
	if v.Hidden {
		dst = binary.AppendUvarint(dst, v.Shown)
	}
	if flags&cellHolding != 0 {
		dst = appendHolding(dst, v.Holding)
	}
	if v.Expires != 0 {
		dst = binary.AppendUvarint(dst, uint64(v.Expires))
	}
	if v.Intent != nil {
		dst = appendIntent(dst, v.Intent)
	}
	if flags&cellTags != 0 {
		dst = appendTags(dst, v)
	}
	dst = binary.AppendUvarint(dst, uint64(len(v.Lineage)))
	for _, p := range v.Lineage {
		dst = appendBallot(dst, p.Write)
		dst = appendBallot(dst, p.Op)
	}
	return append(dst, v.Data...)
}

func appendString(dst []byte, s string) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(s)))
	return append(dst, s...)
}

func appendHolding(dst []byte, h Holding) []byte {
	dst = appendString(dst, h.Session)
	dst = binary.AppendUvarint(dst, h.Holders)
	dst = binary.AppendUvarint(dst, h.Token)
	var flags byte
	if h.Over {
		flags |= holdingOver
	}
	if h.Delete {
		flags |= holdingDelete
	}
	return append(dst, flags)
}

func appendTxn(dst []byte, id TxnID) []byte {
	dst = appendBallot(dst, id.Start)
	return binary.AppendUvarint(dst, uint64(id.Attempt))
}

func appendIntent(dst []byte, in *Intent) []byte {
	dst = appendTxn(dst, in.Txn)
	var flags byte
	if in.New.Live {
		flags |= intentLive
	}
	if in.Guard {
		flags |= intentGuard
	}
	if in.Fresh {
		flags |= intentFresh
	}
	dst = append(dst, flags)
	dst = binary.AppendUvarint(dst, in.Stamp)
	dst = binary.AppendUvarint(dst, in.New.Flags)
	dst = appendHolding(dst, in.New.Holding)
	dst = binary.AppendUvarint(dst, uint64(in.New.Expires))
	dst = binary.AppendUvarint(dst, uint64(len(in.New.Data)))
	return append(dst, in.New.Data...)
}

// decoder reads fields and keeps the first error.
type decoder struct {
	b   []byte
	err error
	// noTags makes a value with tags an error.
	noTags bool
	// brief keeps only the newest write of a lineage.
	brief bool
	// lineageBuf is memory that may be reused for a lineage.
	lineageBuf []Past
}

func (d *decoder) fail(err error) {
	if d.err == nil {
		d.err, d.b = err, nil
	}
}

func (d *decoder) byte() byte {
	if len(d.b) < 1 {
		d.fail(errShort)
		return 0
	}
	v := d.b[0]
	d.b = d.b[1:]
	return v
}

// uvarint is equivalent to binary.Uvarint. Most numbers are eight-byte timestamps, so it decodes up to
// eight bytes as a single word.
func (d *decoder) uvarint() uint64 {
	if len(d.b) >= 8 {
		word := binary.LittleEndian.Uint64(d.b)
		if ends := ^word & 0x8080808080808080; ends != 0 {
			d.b = d.b[bits.TrailingZeros64(ends)/8+1:]
			word &= ends ^ (ends - 1)
			word = word&0x007f007f007f007f | word&0x7f007f007f007f00>>1
			word = word&0x00003fff00003fff | word&0x3fff00003fff0000>>2
			return word&0x000000000fffffff | word&0x0fffffff00000000>>4
		}
	}
	v, n := binary.Uvarint(d.b)
	if n <= 0 {
		d.fail(errShort)
		return 0
	}
	d.b = d.b[n:]
	return v
}

func (d *decoder) time() uint64 {
	v := d.uvarint()
	if v > MaxTime {
		d.fail(fmt.Errorf("timestamp %d has more than 53 bits", v))
		return 0
	}
	return v
}

func (d *decoder) bytes(n uint64) []byte {
	if n > uint64(len(d.b)) {
		d.fail(errShort)
		return nil
	}
	v := d.b[:n:n]
	d.b = d.b[n:]
	return v
}

func (d *decoder) node() ring.Node {
	if b := d.bytes(8); b != nil {
		return ring.Node(binary.BigEndian.Uint64(b))
	}
	return 0
}

func (d *decoder) string() string { return string(d.bytes(d.uvarint())) }

func (d *decoder) duration() time.Duration { return time.Duration(d.uvarint() & (1<<63 - 1)) }

func (d *decoder) holding() Holding {
	h := Holding{Session: d.string(), Holders: d.uvarint(), Token: d.time()}
	flags := d.byte()
	if flags&^holdingFlags != 0 {
		d.fail(fmt.Errorf("unknown holding flags %#x; a newer build wrote this", flags))
	}
	h.Over, h.Delete = flags&holdingOver != 0, flags&holdingDelete != 0
	return h
}

func (d *decoder) txn() TxnID {
	id := TxnID{Start: d.ballot()}
	n := d.uvarint()
	if n > math.MaxUint32 {
		d.fail(fmt.Errorf("attempt %d has more than 32 bits", n))
	}
	id.Attempt = uint32(n)
	return id
}

func (d *decoder) intent() *Intent {
	in := &Intent{Txn: d.txn()}
	flags := d.byte()
	if flags&^intentFlags != 0 {
		d.fail(fmt.Errorf("unknown intent flags %#x; a newer build wrote this", flags))
	}
	in.New.Live, in.Guard, in.Fresh = flags&intentLive != 0, flags&intentGuard != 0, flags&intentFresh != 0
	in.Stamp = d.time()
	in.New.Flags = d.uvarint()
	in.New.Holding = d.holding()
	in.New.Expires = d.duration()
	if data := d.bytes(d.uvarint()); len(data) > 0 {
		in.New.Data = data
	}
	return in
}

func (d *decoder) ballot() Ballot { return Ballot{Time: d.time(), Node: d.node()} }

// flags reads the flags of a value.
func (d *decoder) flags() byte {
	flags := d.byte()
	if flags&^cellFlags != 0 {
		d.fail(fmt.Errorf("unknown flags %#x; a newer build wrote this", flags))
	}
	return flags
}

// value decodes a value into v, which must be zero. The rest of the input is the value's data.
func (d *decoder) value(v *Value) {
	flags := d.flags()
	v.Live = flags&cellLive != 0
	v.Create = d.time()
	v.Flags = d.uvarint()
	if v.Hidden = flags&cellHidden != 0; v.Hidden {
		v.Shown = d.time()
	}
	if flags&cellHolding != 0 {
		v.Holding = d.holding()
	}
	if flags&cellExpires != 0 {
		v.Expires = d.duration()
	}
	if flags&cellIntent != 0 {
		v.Intent = d.intent()
	}
	v.WasTagged = flags&cellWasTagged != 0
	if flags&cellTags != 0 && d.noTags {
		d.fail(errors.New("the undo cell of a tagged value has tags of its own"))
	}
	if flags&cellTags != 0 {
		d.tags(v)
	}
	if n := d.lineageLen(); n > 0 {
		kept := n
		if d.brief {
			kept = 1
		}
		if uint64(cap(d.lineageBuf)) >= kept {
			v.Lineage, d.lineageBuf = d.lineageBuf[:kept], nil
		} else {
			v.Lineage = make([]Past, kept)
		}
		var last Past
		for i := range n {
			if last = d.past(i, last); i < kept {
				v.Lineage[i] = last
			}
		}
	}
	if d.err == nil && len(d.b) > 0 {
		v.Data = d.b[:len(d.b):len(d.b)]
	}
}

// lineageLen reads the length of a lineage.
func (d *decoder) lineageLen() uint64 {
	n := d.uvarint()
	if n > maxEncodedLineage {
		d.fail(fmt.Errorf("lineage of %d writes exceeds the limit of %d", n, maxEncodedLineage))
		return 0
	}
	return n
}

// past reads entry i of a lineage, which must be older than the entry before it.
func (d *decoder) past(i uint64, before Past) Past {
	p := Past{Write: d.ballot(), Op: d.ballot()}
	if i > 0 && d.err == nil && !p.Write.Less(before.Write) {
		d.fail(errors.New("lineage is out of order"))
	}
	return p
}
