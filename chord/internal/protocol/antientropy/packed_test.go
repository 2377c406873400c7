package antientropy

import (
	"math"
	"testing"

	"github.com/stretchr/testify/require"
)

var someNotes = []Note{{Key: "a", Time: 1 << 63, Node: 7, Live: true}, {Time: 1}, {Key: "\x00\xff/b", Node: 1<<64 - 1}}

func pack(notes []Note) (b []byte) {
	for _, n := range notes {
		b = AppendNote(b, []byte(n.Key), n.Accepted(), n.Live)
	}
	return b
}

func TestPackedNotes(t *testing.T) {
	b := pack(someNotes)
	got, err := Unpack(b, 1)
	require.NoError(t, err)
	require.Equal(t, someNotes, got)
	require.Equal(t, "\x00\x00\x00\x01\x80\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x07\x01a", string(b[:packedHead+1]))
	for cut := 1; cut < packedHead; cut++ {
		_, err := Unpack(b[:len(b)-cut], -1)
		require.ErrorIs(t, err, errPacked)
	}
}

func FuzzUnpack(f *testing.F) {
	f.Add(pack(someNotes))
	f.Fuzz(func(t *testing.T, b []byte) {
		if notes, err := Unpack(b, math.MaxInt); err == nil {
			require.Equal(t, string(b), string(pack(notes)))
		}
	})
}
