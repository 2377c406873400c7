package store

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// A row of tableLog holds the changes of one batch. Fixed-size integers are big-endian.
//
//	header   version 1, number of entries (4 bytes), size of the segment up to and including this row (8 bytes)
//	entry    entryDrop
//	         entryCell, ballot, key
//	         entryIntent, ballot, start of the transaction (a ballot), its attempt (4 bytes), key
//	ballot   time and node, 8 bytes each
//	key      length as uvarint, bytes
const (
	entryDrop = iota
	entryCell
	entryIntent
)

// Sizes of the encodings.
const (
	logKeyBytes    = 1 + 8
	logHeaderBytes = 1 + 4 + 8
	ballotBytes    = 8 + 8
	txnBytes       = ballotBytes + 4
	segmentBytes   = 4 * 8
)

var segmentsKey = []byte{tableSegments}

// logKey returns the key of the row whose last entry has the given number.
func logKey(last uint64) []byte {
	return binary.BigEndian.AppendUint64(append(make([]byte, 0, logKeyBytes), tableLog), last)
}

func isLogKey(key []byte) bool { return len(key) > 0 && key[0] == tableLog }

// putLogHeader fills in the first logHeaderBytes of a row.
func putLogHeader(row []byte, count uint32, segmentBytes uint64) {
	row[0] = rowVersion
	binary.BigEndian.PutUint32(row[1:], count)
	binary.BigEndian.PutUint64(row[5:], segmentBytes)
}

func appendChange(b []byte, c change) []byte {
	switch {
	case c.drop:
		return append(b, entryDrop)
	case c.txn.IsZero():
		b = appendAccepted(append(b, entryCell), c.ballot)
	default:
		b = appendAccepted(appendAccepted(append(b, entryIntent), c.ballot), c.txn.Start)
		b = binary.BigEndian.AppendUint32(b, c.txn.Attempt)
	}
	return append(binary.AppendUvarint(b, uint64(len(c.key))), c.key...)
}

// logRow is a row of the log whose header has been decoded.
type logRow struct {
	first, last  uint64 // the numbers of its entries
	segmentBytes uint64
	entries      []byte
}

// readLogRow returns the iterator's current row, which is valid until the iterator moves.
func readLogRow(it *pebble.Iterator) (logRow, error) {
	value, err := it.ValueAndErr()
	if err != nil {
		return logRow{}, err
	}
	return decodeLogRow(it.Key(), value)
}

func decodeLogRow(key, value []byte) (logRow, error) {
	if len(key) != logKeyBytes || len(value) <= logHeaderBytes || value[0] != rowVersion {
		return logRow{}, fmt.Errorf("%w: invalid log row %x: %d bytes, not a row of version %d", ErrDamaged, key, len(value), rowVersion)
	}
	last, count := binary.BigEndian.Uint64(key[1:]), uint64(binary.BigEndian.Uint32(value[1:]))
	if count == 0 || count > last {
		return logRow{}, fmt.Errorf("%w: invalid log row %x: %d entries", ErrDamaged, key, count)
	}
	return logRow{first: last - count + 1, last: last, segmentBytes: binary.BigEndian.Uint64(value[5:]), entries: value[logHeaderBytes:]}, nil
}

// each calls visit for the entries of the row, until visit returns false.
func (r logRow) each(visit func(number uint64, c change) bool) error {
	rest := r.entries
	for i := range r.last - r.first + 1 {
		c, size := decodeChange(rest)
		if size == 0 {
			return fmt.Errorf("%w: invalid log entry %d", ErrDamaged, r.first+i)
		}
		if !visit(r.first+i, c) {
			return nil
		}
		rest = rest[size:]
	}
	if len(rest) > 0 {
		return fmt.Errorf("%w: %d extra bytes after log entry %d", ErrDamaged, len(rest), r.last)
	}
	return nil
}

// decodeChange decodes the entry at the start of b and returns its size, or 0 if it is invalid.
func decodeChange(b []byte) (c change, size int) {
	if len(b) > 0 && b[0] == entryDrop {
		return change{drop: true}, 1
	}
	switch size = 1 + ballotBytes; {
	case len(b) > size && b[0] == entryCell:
	case len(b) > size+txnBytes && b[0] == entryIntent:
		c.txn = register.TxnID{Start: decodeBallot(b[size:]), Attempt: binary.BigEndian.Uint32(b[size+ballotBytes:])}
		size += txnBytes
	default:
		return change{}, 0
	}
	length, n := binary.Uvarint(b[size:])
	if n <= 0 || length > uint64(len(b)-size-n) {
		return change{}, 0
	}
	size += n
	c.ballot, c.key = decodeBallot(b[1:]), string(b[size:size+int(length)])
	return c, size + int(length)
}

func decodeBallot(b []byte) register.Ballot {
	return register.Ballot{Time: binary.BigEndian.Uint64(b), Node: ring.Node(binary.BigEndian.Uint64(b[8:]))}
}

func encodeSegments(segments []segment) []byte {
	b := append(make([]byte, 0, 1+len(segments)*segmentBytes), rowVersion)
	for _, s := range segments {
		for _, v := range [...]uint64{s.log, s.start, s.end, s.bytes} {
			b = binary.BigEndian.AppendUint64(b, v)
		}
	}
	return b
}

func decodeSegments(b []byte) ([]segment, error) {
	if len(b) < 1+segmentBytes || len(b)%segmentBytes != 1 || b[0] != rowVersion {
		return nil, fmt.Errorf("invalid log segments: %d bytes, not a row of version %d", len(b), rowVersion)
	}
	var segments []segment
	var previous uint64
	for b = b[1:]; len(b) > 0; b = b[segmentBytes:] {
		field := func(i int) uint64 { return binary.BigEndian.Uint64(b[8*i:]) }
		s := segment{log: field(0), start: field(1), end: field(2), bytes: field(3)}
		if s.log == 0 || s.start < previous || s.end < s.start {
			return nil, errors.New("invalid log segments: out of order, or without an identity")
		}
		segments, previous = append(segments, s), s.end
	}
	return segments, nil
}
