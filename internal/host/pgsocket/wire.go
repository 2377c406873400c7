package pgsocket

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"

	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/chord-plugin/chord-plugin/internal/base/phrase"
)

const (
	// maxMessage bounds every message but Bind, which may hold a value in addition.
	maxMessage = 64 << 10
	// maxProtocolMessage is the limit of PostgreSQL itself. A greater length means that the peer speaks another protocol.
	maxProtocolMessage = 1 << 30
	// bufferSize holds most requests and responses. A larger output buffer is dropped after its use.
	bufferSize = 16 << 10
	// lengthSize is the size of a message's length, which includes itself.
	lengthSize = 4

	// The codes with which a connection asks for encryption or cancels a request, instead of a protocol version.
	cancelCode = 80877102
	tlsCode    = 80877103
	gssCode    = 80877104
)

// errHungUp is the end of a connection between two messages.
var errHungUp = errors.New("the connection has ended without a goodbye")

// A malformedError is input after which the next message cannot be found, or is not worth looking for.
type malformedError struct{ error }

// An oversizedError is a message whose body has not been read.
type oversizedError struct{ size, limit int }

func (e oversizedError) Error() string {
	// Hosts match the first part.
	return fmt.Sprintf(phrase.ValueTooLarge+": the request has %d bytes, and the limit is %d; "+
		"store less, or raise max_value_size", e.size, e.limit)
}

// A wire reads and writes the messages of PostgreSQL's protocol. Unlike pgproto3.Backend, it takes memory only for the
// bytes that have arrived, and can go on after an oversized message.
type wire struct {
	socket net.Conn
	in     *bufio.Reader
	out    []byte
	// maxValue is the largest value that the ring stores.
	maxValue int
}

func newWire(socket net.Conn, maxValue int) *wire {
	return &wire{socket: socket, in: bufio.NewReaderSize(socket, bufferSize), maxValue: maxValue}
}

// receiveStartup returns the first message that is not a request for encryption, which a Unix socket does not need. For
// a request to cancel, it returns nil and the key.
func (w *wire) receiveStartup() (_ *pgproto3.StartupMessage, key cancelKey, _ error) {
	for {
		size, err := w.readLength()
		if err != nil {
			return nil, key, err
		}
		if size < lengthSize || size > maxMessage {
			return nil, key, malformedError{errors.New("the first message has an invalid length")}
		}
		body, err := w.readBody(size)
		if err != nil {
			return nil, key, err
		}
		switch binary.BigEndian.Uint32(body) {
		case cancelCode:
			copy(key[:], body[lengthSize:])
			return nil, key, nil
		case tlsCode, gssCode:
			if _, err := w.socket.Write([]byte("N")); err != nil {
				return nil, key, err
			}
		default:
			msg := &pgproto3.StartupMessage{}
			return msg, key, decode(msg, body)
		}
	}
}

// receive returns the next message. After an oversizedError, the caller must call skip.
func (w *wire) receive() (pgproto3.FrontendMessage, error) {
	kind, err := w.in.ReadByte()
	if err != nil {
		return nil, errHungUp
	}
	msg := newMessage(kind)
	if msg == nil {
		return nil, malformedError{fmt.Errorf("messages of type %q are not supported", kind)}
	}
	size, err := w.readLength()
	if err != nil {
		return nil, err
	}
	_, hasValue := msg.(*pgproto3.Bind)
	switch {
	case size < 0 || size > maxProtocolMessage, !hasValue && size > maxMessage:
		return nil, malformedError{fmt.Errorf("a message of type %q has an invalid length", kind)}
	case size > maxMessage+w.maxValue:
		return nil, oversizedError{size, w.maxValue}
	}
	body, err := w.readBody(size)
	if err != nil {
		return nil, err
	}
	return msg, decode(msg, body)
}

// newMessage returns an empty message of a type that the hosts' driver sends, or nil.
func newMessage(kind byte) pgproto3.FrontendMessage {
	switch kind {
	case 'B':
		return &pgproto3.Bind{}
	case 'C':
		return &pgproto3.Close{}
	case 'D':
		return &pgproto3.Describe{}
	case 'E':
		return &pgproto3.Execute{}
	case 'P':
		return &pgproto3.Parse{}
	case 'Q':
		return &pgproto3.Query{}
	case 'S':
		return &pgproto3.Sync{}
	case 'X':
		return &pgproto3.Terminate{}
	}
	return nil
}

func decode(msg pgproto3.FrontendMessage, body []byte) error {
	if err := msg.Decode(body); err != nil {
		return malformedError{err}
	}
	return nil
}

// readLength returns the size of a message's body, which is negative if the length is invalid.
func (w *wire) readLength() (int, error) {
	b, err := w.in.Peek(lengthSize)
	if err != nil {
		return 0, err
	}
	size := int(int32(binary.BigEndian.Uint32(b))) - lengthSize
	return size, w.skip(lengthSize)
}

// readBody reads size bytes into memory of their own.
func (w *wire) readBody(size int) ([]byte, error) {
	body := make([]byte, min(size, maxMessage))
	_, err := io.ReadFull(w.in, body)
	for err == nil && len(body) < size {
		read := len(body)
		body = append(body, make([]byte, min(size-read, 3*read))...)
		_, err = io.ReadFull(w.in, body[read:])
	}
	return body, err
}

func (w *wire) skip(size int) error {
	_, err := w.in.Discard(size)
	return err
}

// send adds a message to the next flush.
func (w *wire) send(msg pgproto3.BackendMessage) {
	if out, err := msg.Encode(w.out); err == nil { // Only a message of a gigabyte fails.
		w.out = out
	}
}

// flush writes all messages at once. If the peer is gone, the next read shows how it has left.
func (w *wire) flush() {
	_, _ = w.socket.Write(w.out)
	w.out = w.out[:0]
	if cap(w.out) > bufferSize {
		w.out = nil
	}
}
