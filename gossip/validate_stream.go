package gossip

import (
	"bufio"
	"bytes"
	"crypto/cipher"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"

	"github.com/hashicorp/go-msgpack/v2/codec"
	"github.com/hashicorp/memberlist"

	"github.com/chord-plugin/chord-plugin/internal/base/msgcheck"
)

// Anyone who can reach the port can write to it, and memberlist trusts its input: a length of 2^62 crashes
// the process, and a few compressed bytes can exhaust its memory. So memberlist never reads directly from a
// socket. The transport reads each message in full, decrypts it if there is a key, checks that a
// chord-plugin node could have sent it, and passes on exactly those bytes.

// memberlist's message types.
const (
	pingKind     = 0
	indirectKind = 1
	ackKind      = 2
	suspectKind  = 3
	aliveKind    = 4
	deadKind     = 5
	stateKind    = 6
	compoundKind = 7
	userKind     = 8
	compressKind = 9
	encryptKind  = 10
	nackKind     = 11
	checksumKind = 12
	errorKind    = 13
)

const (
	// maxStream bounds the bytes on one connection. It fits the state of the maximum number of nodes,
	// including those that are gone.
	maxStream = (MaxNodes+MaxGone)*(memberlist.MetaMaxSize+256) + maxUserState
	// maxUserState bounds the user state that follows the nodes.
	maxUserState = 1 << 20
	// maxValue bounds one msgpack value in a stream, such as a ping or a node.
	maxValue = 4096
	// versionCount is the number of protocol version numbers in a node's state.
	versionCount = 6
)

// errForeign means that a message is not chord-plugin gossip.
var errForeign = errors.New("not a chord-plugin gossip message")

// stateHeader and stateNode have the fields of memberlist's types in the same order, because msgpack allows
// a struct to be encoded as an array.
type stateHeader struct {
	Nodes, UserStateLen int
	Join                bool
}

type stateNode struct {
	Name        string
	Addr        []byte
	Port        uint16
	Meta        []byte
	Incarnation uint32
	State       int
	Vsn         []uint8
}

// validateStream reads the single message that a connection carries in each direction, and returns it if a
// node could have sent it. response selects the direction. each, unless nil, receives the nodes of a state.
func validateStream(c io.Reader, keys []cipher.AEAD, response bool, each func(stateNode)) ([]byte, error) {
	var read bytes.Buffer
	in := bufio.NewReaderSize(io.TeeReader(io.LimitReader(c, maxStream), &read), maxValue)
	first, err := in.Peek(1)
	switch {
	case err != nil:
	case first[0] == encryptKind && len(keys) > 0:
		err = validateEncrypted(in, &read, keys, response, each)
	case first[0] == encryptKind, first[0] <= errorKind && len(keys) > 0:
		// Only one side has a key. memberlist detects that from the first byte and tells the other side.
		_, err = in.Discard(1)
	default:
		err = validatePlain(in, response, each)
	}
	if err != nil {
		return nil, err
	}
	return read.Bytes()[:read.Len()-in.Buffered()], nil
}

// validateEncrypted consumes an encrypted message from in, which copies its input to read.
func validateEncrypted(in *bufio.Reader, read *bytes.Buffer, keys []cipher.AEAD, response bool, each func(stateNode)) error {
	const headBytes = 1 + 4 // type and length
	head, err := in.Peek(headBytes + 1)
	if err != nil {
		return err
	}
	size := headBytes + int64(binary.BigEndian.Uint32(head[1:]))
	if size == headBytes || size > maxStream || head[headBytes] != encryptionVersion {
		return fmt.Errorf("%w: header claims %d bytes with encryption version %d", errForeign, size, head[headBytes])
	}
	if _, err := in.Discard(int(size)); err != nil {
		return err
	}
	plain, ok := decrypt(keys, read.Bytes()[headBytes:size], read.Bytes()[:headBytes])
	if !ok {
		return nil // memberlist fails too, and tells the other side that the keys differ
	}
	return validatePlain(bufio.NewReaderSize(bytes.NewReader(plain), maxValue), response, each)
}

// validatePlain consumes an unencrypted message.
func validatePlain(in *bufio.Reader, response bool, each func(stateNode)) error {
	switch kind, err := in.ReadByte(); {
	case err != nil:
		return err
	case kind == stateKind:
		return validateState(in, each)
	case kind == pingKind && !response, (kind == ackKind || kind == errorKind) && response:
		return readValue(in, nil)
	default:
		return fmt.Errorf("%w: unexpected message type %d", errForeign, kind)
	}
}

func validateState(in *bufio.Reader, each func(stateNode)) error {
	var head stateHeader
	if err := readValue(in, &head); err != nil {
		return err
	}
	if head.Nodes < 0 || head.Nodes > MaxNodes+MaxGone || head.UserStateLen < 0 || head.UserStateLen > maxUserState {
		return fmt.Errorf("%w: header claims %d nodes and %d bytes", errForeign, head.Nodes, head.UserStateLen)
	}
	for range head.Nodes {
		var n stateNode
		if err := readValue(in, &n); err != nil {
			return err
		}
		if len(n.Vsn) != versionCount {
			return fmt.Errorf("%w: a node has %d version numbers instead of %d", errForeign, len(n.Vsn), versionCount)
		}
		if each != nil {
			each(n)
		}
	}
	_, err := in.Discard(head.UserStateLen)
	return err
}

// listHandle is the msgpack configuration that memberlist uses.
var listHandle = &codec.MsgpackHandle{}

// readValue consumes one msgpack value, and decodes it into v unless that is nil.
func readValue(in *bufio.Reader, v any) error {
	for have := 0; ; {
		b, err := in.Peek(max(have+1, in.Buffered()))
		if err != nil {
			return fmt.Errorf("%w: truncated value after %d bytes: %w", errForeign, have, err)
		}
		size, err := msgcheck.Size(b, v)
		if errors.Is(err, io.ErrUnexpectedEOF) {
			have = len(b)
			continue
		}
		if err == nil && v != nil {
			err = codec.NewDecoderBytes(b[:size], listHandle).Decode(v)
		}
		if err != nil {
			return fmt.Errorf("%w: %w", errForeign, err)
		}
		_, err = in.Discard(size)
		return err
	}
}

// Read implements net.Conn. It returns the validated message and then io.EOF.
func (c *conn) Read(b []byte) (int, error) {
	c.validate.Do(func() {
		var message []byte
		var listed []stateNode
		var each func(stateNode)
		if c.outbound && c.transport.onResponse != nil {
			each = func(n stateNode) { listed = append(listed, n) }
		}
		message, c.readErr = validateStream(meteredReader{c}, c.transport.keys, c.outbound, each)
		if c.readErr == nil && len(listed) > 0 {
			c.transport.onResponse(c.dialed, listed)
		}
		c.message.Reset(message)
	})
	if c.readErr != nil {
		return 0, c.readErr
	}
	return c.message.Read(b)
}

var _ net.Conn = (*conn)(nil)
