package feed

import (
	"encoding/binary"
	"hash/crc32"
	"math"
	"math/rand/v2"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

func randomCursor(rng *rand.Rand) *Cursor {
	number := func() uint64 { return rng.Uint64() >> (2 + rng.IntN(62)) }
	c := newCursor(testConf(1+number(), 0), Scope{Prefix: "p"})
	c.neglect, c.scanned = rng.Uint64N(maxNeglect+1), strings.Repeat("k", rng.IntN(20))
	c.scanHeld, c.scanHeldAt = rng.IntN(2) == 0, stamp(rng.Uint32())
	for range rng.IntN(8) {
		p := place{at: Position{Log: rng.Uint64() | 1, Number: number()}, state: placeState(1 + rng.IntN(3)), epoch: number()}
		if rng.IntN(2) == 0 {
			p.seen, p.seenAt = p.at.Number+1+number(), stamp(rng.Uint32())
		}
		c.places[ring.Node(rng.Uint64())] = p
	}
	for range rng.IntN(3) {
		id := register.TxnID{Start: register.Ballot{Time: rng.Uint64N(register.MaxTime), Node: ring.Node(rng.Uint64())}, Attempt: rng.Uint32()}
		c.pending = append(c.pending, pendingTxn{id: id, part: rng.Uint64N(100)})
	}
	return c
}

// withChecksum returns the text of a cursor with the given contents.
func withChecksum(b []byte) backend.Cursor {
	return backend.Cursor(cursorLetter + cursorText.EncodeToString(binary.BigEndian.AppendUint32(b[:len(b):len(b)], crc32.ChecksumIEEE(b))))
}

// contentsOf is the inverse of withChecksum.
func contentsOf(t testing.TB, c *Cursor) []byte {
	b, err := cursorText.DecodeString(string(c.Encode()[1:]))
	require.NoError(t, err)
	return b[:len(b)-crc32.Size]
}

func TestCursorRoundTrip(t *testing.T) {
	rng, plain := rand.New(rand.NewPCG(1, 1)), regexp.MustCompile(`^[A-Za-z][A-Za-z0-9_-]*$`)
	for range 1000 {
		c := randomCursor(rng)
		require.Regexp(t, plain, c.Encode())
		decoded, err := DecodeCursor(c.Encode())
		require.NoError(t, err)
		require.Equal(t, c, decoded)
	}
}

// Users store cursors, so later versions must decode this one.
func TestCursorFormat(t *testing.T) {
	c := newCursor(testConf(7, 0, 1), Scope{Prefix: "app/"})
	c.neglect, c.scanned, c.scanHeld, c.scanHeldAt = 3, "app/k", true, 4
	c.places[testNode(0)] = place{at: Position{Log: 5, Number: 1 << 40}, state: counted, epoch: 6, seen: 1<<40 + 2, seenAt: 8}
	c.places[testNode(1)] = place{at: Position{Log: 9, Number: 10}, state: scanning, epoch: 7}
	c.pending = []pendingTxn{{id: register.TxnID{Start: register.Ballot{Time: 11, Node: 12}, Attempt: 13}, part: 14}}
	require.EqualValues(t, "rATuj9fQ7kmAmwMjJ6KMPnY8H54s7fAMCAAEAAAAAAAAAAAAAAAAABYCAgICAIAMGAgAIAAIAAAAAAAAAAAAAAAAACQoBBwABCwAAAAAAAAAMDQ4BAARhcHAva3lOxZA", c.Encode())
}

func TestDamagedCursorIsInvalid(t *testing.T) {
	text := randomCursor(rand.New(rand.NewPCG(2, 2))).Encode()
	damaged := []backend.Cursor{text + "A", text + "AAAA", text + "\n", " " + text, "m" + text[1:], text + backend.Cursor(strings.Repeat("A", backend.MaxCursorSize))}
	for i := range len(text) {
		other := backend.Cursor("A")
		if text[i] == 'A' {
			other = "B"
		}
		damaged = append(damaged, text[:i], text[:i]+other+text[i+1:], text[:i]+text[i+1:])
	}
	for _, d := range damaged {
		_, err := DecodeCursor(d)
		require.ErrorIs(t, err, backend.ErrInvalid, "%q", d)
		require.ErrorContains(t, err, "start over with an empty cursor")
	}
}

func TestCursorOfLaterVersionIsInvalid(t *testing.T) {
	_, err := DecodeCursor(withChecksum([]byte{cursorVersion + 1}))
	require.ErrorIs(t, err, backend.ErrInvalid)
	require.ErrorContains(t, err, "use an upgraded node")
}

func TestLargestCursorFits(t *testing.T) {
	const epoch = 1 << 27
	c := newCursor(testConf(epoch, 0), Scope{})
	c.neglect, c.scanned = maxNeglect, strings.Repeat("k", backend.DefaultMaxKeySize)
	for i := range MaxMembers {
		c.places[testNode(i)] = place{at: Position{Log: 1, Number: 1 << 55}, state: counted, epoch: epoch, seen: 1<<55 + 1<<41}
	}
	for range maxPending {
		c.pending = append(c.pending, pendingTxn{id: register.TxnID{Start: register.Ballot{Time: register.MaxTime}, Attempt: math.MaxUint32}, part: 1000})
	}
	require.LessOrEqual(t, len(c.Encode()), backend.MaxCursorSize)
	decoded, err := DecodeCursor(c.Encode())
	require.NoError(t, err)
	require.Equal(t, c.places, decoded.places)
	require.True(t, strings.HasPrefix(c.scanned, decoded.scanned), "the scan may repeat cells, but must not skip any")
}

// checkDecode decodes contents that have a correct checksum. Whatever is accepted must survive a round trip.
func checkDecode(t *testing.T, contents []byte) {
	c, err := DecodeCursor(withChecksum(contents))
	if err != nil {
		require.ErrorIs(t, err, backend.ErrInvalid)
		return
	}
	again, err := DecodeCursor(c.Encode())
	require.NoError(t, err)
	require.Equal(t, c.Encode(), again.Encode())
}

func TestDecodeCursorWithAlteredContents(t *testing.T) {
	rng := rand.New(rand.NewPCG(3, 3))
	for range 5000 {
		b := contentsOf(t, randomCursor(rng))
		for range rng.IntN(4) {
			b[rng.IntN(len(b))] = byte(rng.Uint32())
		}
		checkDecode(t, b[:len(b)-rng.IntN(2)*rng.IntN(len(b))])
	}
}

func FuzzDecodeCursor(f *testing.F) {
	rng := rand.New(rand.NewPCG(4, 4))
	for range 8 {
		f.Add(contentsOf(f, randomCursor(rng)))
	}
	f.Fuzz(checkDecode)
}
