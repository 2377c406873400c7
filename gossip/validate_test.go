package gossip

import (
	"bytes"
	"crypto/cipher"
	"encoding/binary"
	"io"
	"math/rand/v2"
	"net"
	"strings"
	"sync"
	"testing"
	"testing/iotest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/go-msgpack/v2/codec"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/internal/testutil/fuzzseed"
)

func message(t testing.TB, kind byte, parts ...any) []byte {
	b := bytes.NewBuffer([]byte{kind})
	e := codec.NewEncoder(b, &codec.MsgpackHandle{})
	for _, p := range parts {
		require.NoError(t, e.Encode(p))
	}
	return b.Bytes()
}

func stateMessage(t testing.TB) []byte {
	n := Node{ID: testID("x"), Name: "x", Role: RoleMember, Boot: 1}
	meta, err := encodeMeta(&n)
	require.NoError(t, err)
	node := stateNode{Name: n.listName(), Addr: []byte{127, 0, 0, 1}, Port: 1, Meta: meta, Vsn: []uint8{1, 5, 2, 2, 5, 4}}
	return message(t, stateKind, stateHeader{Nodes: 2, Join: true}, node, node)
}

// harmful returns messages that would each crash the process or exhaust its memory.
func harmful(t testing.TB) map[string][]byte {
	type length struct{ UserMsgLen uint64 }
	return map[string][]byte{
		"an impossible length":       message(t, 8, length{1 << 62}),
		"a compressed message":       message(t, compressKind, struct{ Buf []byte }{make([]byte, 1000)}),
		"too many nodes":             message(t, stateKind, stateHeader{Nodes: 1 << 20}),
		"a node without versions":    message(t, stateKind, stateHeader{Nodes: 1, Join: true}, stateNode{Name: "x"}),
		"oversized user state":       message(t, stateKind, stateHeader{UserStateLen: 1 << 24}),
		"a node as a list":           message(t, stateKind, stateHeader{Nodes: 1}, []any{"123456", []byte{127, 0, 0, 1}, 1, nil, 1, 0, []byte{1}}),
		"a long ping":                message(t, pingKind, struct{ Node string }{strings.Repeat("x", 1<<20)}),
		"a length without its bytes": {pingKind, 0x81, 0xa4, 'N', 'o', 'd', 'e', 0xdb, 0x7f, 0, 0, 0},
		"deep nesting":               append([]byte{pingKind}, append(bytes.Repeat([]byte{0x91}, 1000), 0)...),
		"a label":                    {244, 3, 'a', 'b', 'c'},
		"HTTP":                       []byte("GET / HTTP/1.1\r\n\r\n"),
	}
}

var testKey = bytes.Repeat([]byte{1}, 32)

func testCiphers(t testing.TB) []cipher.AEAD {
	keys, err := newCiphers([][]byte{testKey})
	require.NoError(t, err)
	return keys
}

// encrypt returns a packet that is encrypted with testKey.
func encrypt(t testing.TB, plain, additional []byte) []byte {
	key := testCiphers(t)[0]
	nonce := make([]byte, key.NonceSize())
	return key.Seal(append([]byte{encryptionVersion}, nonce...), nonce, plain, additional)
}

// encryptStream is like encrypt, for a TCP stream.
func encryptStream(t testing.TB, plain []byte) []byte {
	head := binary.BigEndian.AppendUint32([]byte{encryptKind}, uint32(len(encrypt(t, plain, nil))))
	return append(head, encrypt(t, plain, head)...)
}

// TestValidateStream checks that harmful messages are rejected, encrypted or not, and that valid ones pass
// without any trailing bytes.
func TestValidateStream(t *testing.T) {
	keys := testCiphers(t)
	for name, b := range harmful(t) {
		for _, answer := range []bool{false, true} {
			_, err := validateStream(bytes.NewReader(b), nil, answer, nil)
			require.ErrorIs(t, err, errForeign, name)
			_, err = validateStream(bytes.NewReader(encryptStream(t, b)), keys, answer, nil)
			require.ErrorIs(t, err, errForeign, name)
		}
	}
	state := stateMessage(t)
	for _, c := range []struct {
		sent []byte
		keys []cipher.AEAD
	}{{state, nil}, {encryptStream(t, state), keys}} {
		more := append(bytes.Clone(c.sent), "more"...)
		for _, r := range []io.Reader{bytes.NewReader(more), iotest.OneByteReader(bytes.NewReader(more))} {
			got, err := validateStream(r, c.keys, false, nil)
			require.NoError(t, err)
			require.Equal(t, c.sent, got)
		}
	}

	replayed := encryptStream(t, state)
	replayed[5] = 0
	tooLong := append(binary.BigEndian.AppendUint32([]byte{encryptKind}, maxStream), encryptionVersion)
	for _, b := range [][]byte{replayed, tooLong, harmful(t)["a label"]} {
		_, err := validateStream(bytes.NewReader(b), keys, false, nil)
		require.ErrorIs(t, err, errForeign)
	}
}

func compound(parts ...[]byte) []byte {
	b := []byte{compoundKind, byte(len(parts))}
	for _, p := range parts {
		b = binary.BigEndian.AppendUint16(b, uint16(len(p)))
	}
	return append(b, bytes.Join(parts, nil)...)
}

func TestValidatePacket(t *testing.T) {
	keys := testCiphers(t)
	ping, packed := message(t, pingKind, struct{ SeqNo int }{1}), []byte{compressKind, 1, 2}
	summed := func(b []byte) []byte { return append([]byte{checksumKind, 0, 0, 0, 0}, b...) }
	for name, b := range map[string][]byte{
		"compressed":                 packed,
		"compressed inside":          summed(compound(ping, packed)),
		"nested":                     compound(compound(compound(compound(ping)))),
		"a length without its bytes": compound(harmful(t)["a length without its bytes"]),
		"truncated":                  compound(ping)[:6],
		"large":                      append([]byte{userKind}, make([]byte, maxPacket)...),
	} {
		_, ok := validatePacket(b, nil, new(transport).onAck)
		require.False(t, ok, name)
		_, ok = validatePacket(encrypt(t, b, nil), keys, new(transport).onAck)
		require.False(t, ok, name)
	}
	indirect := message(t, indirectKind, struct{ SeqNo int }{1})
	good := encrypt(t, summed(compound(ping, indirect, indirect, []byte{userKind, 1})), nil)
	n, ok := validatePacket(good, keys, new(transport).onAck)
	require.True(t, ok)
	require.Equal(t, 2, n)
}

// TestReplayWithOtherVersion covers a recorded packet that is replayed with another encryption version,
// which needs no key. Its padding would then be longer than the packet.
func TestReplayWithOtherVersion(t *testing.T) {
	replayed := encrypt(t, append([]byte{userKind}, bytes.Repeat([]byte{255}, 31)...), nil)
	replayed[0] = 0
	_, ok := validatePacket(replayed, testCiphers(t), new(transport).onAck)
	require.False(t, ok)
}

// TestInboundConnsShareABudget checks that inbound connections share one byte budget, and that a small
// message still fits when the budget is used up.
func TestInboundConnsShareABudget(t *testing.T) {
	w := &transport{open: map[*conn]struct{}{}, keys: testCiphers(t)}
	call := func(b []byte) (net.Conn, error) {
		here, there := net.Pipe()
		var sending sync.WaitGroup
		sending.Go(func() { _, _ = there.Write(b) }) // it may be refused halfway
		defer sending.Wait()
		defer there.Close()
		c, err := w.track(here, "")
		require.NoError(t, err)
		_, err = c.Read(make([]byte, 1))
		return c, err
	}
	large := append(binary.BigEndian.AppendUint32([]byte{encryptKind}, maxStream-5), bytes.Repeat([]byte{encryptionVersion}, maxStream-5)...)
	var held []net.Conn
	for range sharedBytes / maxStream {
		c, err := call(large)
		require.NoError(t, err)
		held = append(held, c)
	}
	refused, err := call(large)
	require.ErrorIs(t, err, errTooManyConns)
	small, err := call(encryptStream(t, stateMessage(t)))
	require.NoError(t, err)
	for _, c := range append(held, refused, small) {
		require.NoError(t, c.Close())
	}
	require.Zero(t, w.shared)
}

func TestLogAdapterIsBounded(t *testing.T) {
	var b bytes.Buffer
	l := newLogAdapter(hclog.New(&hclog.LoggerOptions{Output: &b}))
	line := []byte("[ERR] memberlist: " + strings.Repeat("x", 4*maxLine))
	for range 100 * warnBurst {
		_, err := l.Write(line)
		require.NoError(t, err)
	}
	require.NotZero(t, b.Len())
	require.Less(t, b.Len(), 2*warnBurst*maxLine)
}

// TestMalformedInput checks that a node survives anything that arrives at its port, and can still be joined
// afterwards.
func TestMalformedInput(t *testing.T) {
	for _, keys := range [][][]byte{nil, {testKey}} {
		sendMalformedInput(t, keys)
	}
}

func sendMalformedInput(t *testing.T, keys [][]byte) {
	c := testConfig("a")
	c.Keys = keys
	a := start(t, c)
	r := rand.New(rand.NewPCG(1, 1))
	udp, err := net.Dial("udp", a.Self().GossipAddr)
	require.NoError(t, err)
	defer udp.Close()
	say := func(b []byte) {
		c, err := net.Dial("tcp", a.Self().GossipAddr)
		require.NoError(t, err)
		defer c.Close()
		_, _ = c.Write(b) // the node may already have closed the connection
		_, _ = udp.Write(b)
		_ = c.(*net.TCPConn).CloseWrite() // This fails if the node has reset the connection.
		require.NoError(t, c.SetReadDeadline(time.Now().Add(10*time.Second)))
		_, _ = io.Copy(io.Discard, c) // wait until the node has handled it
	}
	for _, b := range harmful(t) {
		say(b)
		say(encryptStream(t, b))
	}
	node := stateNode{Name: "x", Addr: []byte{127, 0, 0, 1}, Port: 1, Vsn: []uint8{1, 5, 2, 2, 5, 4}}
	for kind := range byte(14) {
		say(message(t, kind, node))
	}
	for range 300 {
		b := stateMessage(t)
		for range 1 + r.IntN(4) {
			b[r.IntN(len(b))] = byte(r.IntN(256))
		}
		say(b[:r.IntN(len(b))+1])
	}
	c = testConfig("b", a)
	c.Keys = keys
	waitConverged(t, 10*time.Second, a, start(t, c))
}

// FuzzValidate checks that validation does not panic, and returns only a prefix of its input.
func FuzzValidate(all *testing.F) {
	f := fuzzseed.Of(all)
	f.Add(stateMessage(f))
	for _, b := range harmful(f) {
		f.Add(b)
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		validatePacket(b, nil, new(transport).onAck)
		if got, err := validateStream(bytes.NewReader(b), nil, false, nil); err == nil {
			require.True(t, bytes.HasPrefix(b, got))
		}
	})
}

// TestLargestStatePasses checks the state of the maximum number of nodes, each with the longest metadata.
func TestLargestStatePasses(t *testing.T) {
	n := biggest()
	meta, err := encodeMeta(&n)
	require.NoError(t, err)
	parts := []any{stateHeader{Nodes: MaxNodes + MaxGone, UserStateLen: maxUserState}}
	for range MaxNodes + MaxGone {
		parts = append(parts, stateNode{Name: n.listName(), Addr: net.IPv6loopback, Port: 65535, Meta: meta, Incarnation: 1 << 31, Vsn: []uint8{1, 5, 2, 2, 5, 4}})
	}
	state := append(message(t, stateKind, parts...), make([]byte, maxUserState)...)
	got, err := validateStream(bytes.NewReader(state), nil, false, nil)
	require.NoError(t, err)
	require.Equal(t, len(state), len(got))
	encrypted := encryptStream(t, state)
	got, err = validateStream(bytes.NewReader(encrypted), testCiphers(t), false, nil)
	require.NoError(t, err)
	require.Equal(t, len(encrypted), len(got))
}
