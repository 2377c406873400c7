package migrate

import (
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/hashicorp/go-msgpack/v2/codec"

	"github.com/chord-plugin/chord-plugin/internal/base/msgcheck"
)

const (
	// recordBuffer is the initial size in bytes of a recordStream's buffer.
	recordBuffer = 64 << 10
	// maxFields bounds the number of fields in a record that is decoded.
	maxFields = 256
)

// recordStream splits a stream into msgpack values. Its buffer grows with the bytes that arrive, never with
// a length that they declare, and holds at most maxRecord bytes.
type recordStream struct {
	r io.Reader
	// buffer[start:] has been read from r but not yet returned.
	buffer []byte
	start  int
	// err is the error that ended r.
	err error
}

// fill reads more input, or returns the reason why there is none.
func (s *recordStream) fill() error {
	kept := len(s.buffer) - s.start
	switch {
	case s.err != nil:
		return s.err
	case kept >= maxRecord:
		return errRecordTooLarge
	}
	copy(s.buffer, s.buffer[s.start:])
	size := min(max(2*kept, recordBuffer), maxRecord)
	s.buffer, s.start = slices.Grow(s.buffer[:kept], size-kept), 0
	for len(s.buffer) < size && s.err == nil {
		var n int
		n, s.err = s.r.Read(s.buffer[len(s.buffer):size])
		s.buffer = s.buffer[:len(s.buffer)+n]
	}
	return nil
}

// nextByte returns the next byte, or io.EOF at the end of the stream.
func (s *recordStream) nextByte() (byte, error) {
	for s.start == len(s.buffer) {
		if err := s.fill(); err != nil {
			return 0, err
		}
	}
	s.start++
	return s.buffer[s.start-1], nil
}

// nextValue returns the encoding of the next value, which is valid until the next call.
func (s *recordStream) nextValue() ([]byte, error) {
	for {
		n, err := msgcheck.Size(s.buffer[s.start:], nil)
		if err == nil {
			s.start += n
			return s.buffer[s.start-n : s.start], nil
		}
		if !errors.Is(err, io.ErrUnexpectedEOF) {
			return nil, err
		}
		if err := s.fill(); errors.Is(err, io.EOF) {
			return nil, io.ErrUnexpectedEOF
		} else if err != nil {
			return nil, err
		}
	}
}

// fields holds the encoded values of a msgpack map by name. A value that is nil has no bytes.
type fields map[string]codec.Raw

// recordDecoder decodes the values of a recordStream.
type recordDecoder struct{ d *codec.Decoder }

func newRecordDecoder() recordDecoder {
	return recordDecoder{codec.NewDecoderBytes(nil, &codec.MsgpackHandle{})}
}

// split returns the fields of a value, which must be a map.
func (r recordDecoder) split(value []byte) (fields, error) {
	const fixMap, map16 = 0x80, 0xde
	if value[0]&0xf0 != fixMap && (value[0] != map16 || int(value[1])<<8|int(value[2]) > maxFields) {
		return nil, fmt.Errorf("expected a map of at most %d fields", maxFields)
	}
	var f fields
	r.d.ResetBytes(value)
	err := r.d.Decode(&f)
	return f, err
}

// take decodes a field into v, and removes it from f. If the field is missing or nil, v is unchanged.
func (r recordDecoder) take(f fields, name string, v any) error {
	value := f[name]
	delete(f, name)
	if len(value) == 0 {
		return nil
	}
	r.d.ResetBytes(value)
	if err := r.d.Decode(v); err != nil {
		return fmt.Errorf("field %s: %w", name, err)
	}
	return nil
}
