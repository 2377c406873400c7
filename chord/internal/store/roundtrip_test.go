package store

import (
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// TestRowsAreReadBack covers the rows that this package encodes itself.
func TestRowsAreReadBack(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		number := func() uint64 { return rapid.Uint64().Draw(t, "number") }
		text := func() string { return string(rapid.SliceOfN(rapid.Byte(), 0, 300).Draw(t, "text")) }

		mark := register.Mark{HighWater: number()}
		gotMark, err := decodeMark(encodeMark(mark))
		require.NoError(t, err)
		require.Equal(t, mark, gotMark)

		id := Identity{Node: rapid.SliceOfN(rapid.Byte(), nodeBytes, nodeBytes).Draw(t, "node"), Boot: number()}
		gotID, err := decodeIdentity(encodeIdentity(id))
		require.NoError(t, err)
		require.Equal(t, id, gotID)

		held := Held{Session: text(), Key: text()}
		gotHeld, err := decodeHeld(append(appendHeldPrefix(nil, held.Session), held.Key...))
		require.NoError(t, err)
		require.Equal(t, held, gotHeld)

		ballot := register.Ballot{Time: number(), Node: ring.Node(number())}
		gotBallot, err := decodeAccepted(appendFencedKey(nil, text()), appendAccepted(nil, ballot))
		require.NoError(t, err)
		require.Equal(t, ballot, gotBallot)

		boot, next := number(), text()
		complete, gotNext := decodeIndex(append(encodeIndex(boot), next...), boot)
		require.Equal(t, next == "", complete)
		require.Equal(t, next, string(gotNext))
	})
}
