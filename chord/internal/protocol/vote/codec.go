package vote

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// The encoding of a message. An open vote is stored as its MsgVote. Numbers are unsigned varints, except nodes,
// which are 8 bytes big-endian. A ballot is a time and a node, and a string is a length and bytes.
//
//	kind, epoch, ballot, and then:
//	vote, repair, receipt: if there is a scope: 0, layout, absent, groups (count, sets); then members (count,
//	  nodes); fences (count, then key and token each); claims (count, then each:
//	  key, type; unless a session: base; if written: the length and the encoding of the cell)
//	refused: time, forgot
//	close: committed, key
//	ask: key
//	position: position, status, committed
//	poll, polled, discard: count, ballots

// The types of claim.
const (
	claimRead = iota
	claimWrite
	claimSession
)

// AppendMessage appends the encoding of m to dst.
func AppendMessage(dst []byte, m *Message) []byte {
	dst = appendBallot(binary.AppendUvarint(append(dst, byte(m.Kind)), m.Epoch), m.Ballot)
	switch m.Kind {
	case MsgVote, MsgRepair, MsgReceipt:
		return appendBundle(dst, m.Bundle, m.Ballot)
	case MsgRefused:
		return appendBallot(binary.AppendUvarint(dst, m.Time), m.Forgot)
	case MsgClose:
		return appendString(appendBool(dst, m.Committed), m.Key)
	case MsgAsk:
		return appendString(dst, m.Key)
	case MsgPosition:
		return appendBool(appendBallot(append(dst, byte(m.Position)), m.Status), m.Committed)
	case MsgPoll, MsgPolled, MsgDiscard:
		dst = binary.AppendUvarint(dst, uint64(len(m.Ballots)))
		for _, b := range m.Ballots {
			dst = appendBallot(dst, b)
		}
	}
	return dst
}

func appendBundle(dst []byte, b *Bundle, ballot register.Ballot) []byte {
	size := 64 + 8*len(b.Members)
	for i := range b.Claims {
		size += 32 + len(b.Claims[i].Key)
		if v := b.Claims[i].Value; v != nil {
			size += 48 + v.Size() + 32*len(v.Lineage)
		}
	}
	dst = slices.Grow(dst, size)
	if s := b.Scope; s != nil {
		dst = binary.AppendUvarint(binary.AppendUvarint(appendLayout(dst, s.Layout), s.Absent), uint64(len(s.Groups)))
		for _, group := range s.Groups {
			dst = binary.AppendUvarint(dst, group)
		}
	}
	dst = binary.AppendUvarint(appendNodes(dst, b.Members), uint64(len(b.Fences)))
	for _, f := range b.Fences {
		dst = binary.AppendUvarint(appendString(dst, f.Key), f.Token)
	}
	dst = binary.AppendUvarint(dst, uint64(len(b.Claims)))
	var cell []byte
	for i := range b.Claims {
		c := &b.Claims[i]
		switch dst = appendString(dst, c.Key); {
		case c.Session:
			dst = append(dst, claimSession)
		case c.Value == nil:
			dst = appendBallot(append(dst, claimRead), c.Base)
		default:
			cell = register.AppendCell(cell[:0], &register.Cell{Accepted: ballot, Value: *c.Value})
			dst = appendString(appendBallot(append(dst, claimWrite), c.Base), cell)
		}
	}
	return dst
}

// appendLayout appends a layout, unless it is 0. The leading zero distinguishes it from a count of members.
func appendLayout(dst []byte, layout uint64) []byte {
	if layout == 0 {
		return dst
	}
	return binary.AppendUvarint(append(dst, 0), layout)
}

func appendBallot(dst []byte, b register.Ballot) []byte {
	return binary.BigEndian.AppendUint64(binary.AppendUvarint(dst, b.Time), uint64(b.Node))
}

func appendNodes(dst []byte, nodes []ring.Node) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(nodes)))
	for _, n := range nodes {
		dst = binary.BigEndian.AppendUint64(dst, uint64(n))
	}
	return dst
}

func appendString[S string | []byte](dst []byte, s S) []byte {
	return append(binary.AppendUvarint(dst, uint64(len(s))), s...)
}

func appendBool(dst []byte, b bool) []byte {
	if b {
		return append(dst, 1)
	}
	return append(dst, 0)
}

// DecodeMessage is the inverse of AppendMessage. The values of a bundle refer to b.
func DecodeMessage(b []byte) (*Message, error) {
	d := decoder{b: b}
	m := &Message{Kind: Kind(d.number(uint64(MsgReceipt))), Epoch: d.number(register.MaxTime), Ballot: d.ballot()}
	switch m.Kind {
	case MsgVote, MsgRepair, MsgReceipt:
		m.Bundle = d.bundle(m.Ballot)
	case MsgVoted, MsgClosed:
	case MsgRefused:
		m.Time, m.Forgot = d.number(register.MaxTime), d.ballot()
	case MsgClose:
		m.Committed, m.Key = d.bool(), string(d.bytes())
	case MsgAsk:
		m.Key = string(d.bytes())
	case MsgPosition:
		m.Position, m.Status, m.Committed = Position(d.number(uint64(NoVote))), d.ballot(), d.bool()
		d.require(m.Position != 0, "the position is missing")
	case MsgPoll, MsgPolled, MsgDiscard:
		for range d.number(maxBallots) {
			m.Ballots = append(m.Ballots, d.ballot())
		}
	default:
		d.require(false, "the kind is missing")
	}
	if err := d.end(); err != nil {
		return nil, fmt.Errorf("vote: message of %d bytes: %w", len(b), err)
	}
	return m, nil
}

// decoder reads fields until the first error, and returns zero values after it.
type decoder struct {
	b   []byte
	err error
}

func (d *decoder) require(ok bool, problem string) {
	if !ok && d.err == nil {
		d.b, d.err = nil, errors.New(problem)
	}
}

func (d *decoder) end() error {
	d.require(len(d.b) == 0, "there are trailing bytes")
	return d.err
}

func (d *decoder) number(limit uint64) uint64 {
	v, n := binary.Uvarint(d.b)
	d.require(n > 0, "it is truncated")
	if d.require(v <= limit, "a number is out of range"); d.err != nil {
		return 0
	}
	d.b = d.b[n:]
	return v
}

func (d *decoder) take(n uint64) []byte {
	if d.require(n <= uint64(len(d.b)), "it is truncated"); d.err != nil {
		return nil
	}
	b := d.b[:n:n]
	d.b = d.b[n:]
	return b
}

func (d *decoder) bytes() []byte { return d.take(d.number(uint64(len(d.b)))) }

func (d *decoder) bool() bool { return d.number(1) == 1 }

func (d *decoder) node() ring.Node {
	if b := d.take(8); b != nil {
		return ring.Node(binary.BigEndian.Uint64(b))
	}
	return 0
}

func (d *decoder) ballot() register.Ballot {
	return register.Ballot{Time: d.number(register.MaxTime), Node: d.node()}
}

// layout is the inverse of appendLayout.
func (d *decoder) layout() uint64 {
	if len(d.b) == 0 || d.b[0] != 0 {
		return 0
	}
	d.take(1)
	layout := d.number(math.MaxUint64)
	d.require(layout != 0, "there are no members")
	return layout
}

// scope returns nil if no scope follows.
func (d *decoder) scope() *Scope {
	layout := d.layout()
	if layout == 0 {
		return nil
	}
	s := &Scope{Layout: layout, Absent: d.number(math.MaxUint64), Groups: make([]uint64, d.number(register.MaxBatchKeys))}
	for i := range s.Groups {
		s.Groups[i] = d.number(math.MaxUint64)
	}
	d.require(len(s.Groups) > 0, "the scope has no keys")
	return s
}

// members reads the members of a vote with the given layout.
func (d *decoder) members(layout uint64) []ring.Node {
	limit := uint64(maxMembers)
	if layout == 0 {
		limit = ring.MaxReplicas
	}
	nodes := make([]ring.Node, d.number(limit))
	for i := range nodes {
		nodes[i] = d.node()
		d.require(i == 0 || nodes[i-1] < nodes[i], "the members are not sorted")
	}
	d.require(len(nodes) > 0, "there are no members")
	return nodes
}

func (d *decoder) bundle(ballot register.Ballot) *Bundle {
	b := &Bundle{Scope: d.scope()}
	if b.Members = d.members(b.layout()); b.Scope != nil {
		for _, group := range b.Scope.Groups {
			d.require(group != 0 && group>>len(b.Members) == 0, "the owners of a key are not among the members")
		}
	}
	for range d.number(register.MaxTags) {
		b.Fences = append(b.Fences, register.Fence{Key: string(d.bytes()), Token: d.number(1<<64 - 1)})
	}
	b.Claims = make([]register.Claim, d.number(register.MaxBatchKeys))
	writes := false
	for i := range b.Claims {
		c := &b.Claims[i]
		c.Key = string(d.bytes())
		d.require(!slices.ContainsFunc(b.Claims[:i], func(o register.Claim) bool { return o.Key == c.Key }), "a key is claimed twice")
		kind := d.number(claimSession)
		if c.Session = kind == claimSession; !c.Session {
			c.Base = d.ballot()
		}
		if kind == claimWrite {
			c.Value, writes = d.value(ballot), true
		}
	}
	d.require(writes || b.Scope != nil, "the bundle writes nothing")
	return b
}

// value reads a cell that a bundle writes at ballot.
func (d *decoder) value(ballot register.Ballot) *register.Value {
	cell, err := register.DecodeCell(d.bytes())
	if err != nil {
		d.require(false, err.Error())
	}
	d.require(cell.Accepted == ballot && cell.Value.Write() == ballot, "a cell does not have the bundle's ballot")
	d.require(len(cell.Value.Tags) == 0 && cell.Value.Intent == nil, "a cell has a tag or an intent")
	return &cell.Value
}
