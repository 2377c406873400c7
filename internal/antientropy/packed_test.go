package antientropy

import (
	"testing"

	"github.com/stretchr/testify/require"
)

var someNotes = []Note{{Key: "a", Time: 1 << 63, Node: 7, Live: true}, {Time: 1}, {Key: "\x00\xff/b", Node: 1<<64 - 1}}

func TestPackedNotes(t *testing.T) {
	b := Pack(someNotes)
	got, err := Unpack(b)
	require.NoError(t, err)
	require.Equal(t, someNotes, got)
	require.Equal(t, "\x00\x00\x00\x01\x80\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x07\x01a", string(b[:packedHead+1]))
	for cut := 1; cut < packedHead; cut++ {
		_, err := Unpack(b[:len(b)-cut])
		require.ErrorIs(t, err, errPacked)
	}
}

func FuzzUnpack(f *testing.F) {
	f.Add(Pack(someNotes))
	f.Fuzz(func(t *testing.T, b []byte) {
		if notes, err := Unpack(b); err == nil {
			require.Equal(t, string(b), string(Pack(notes)))
		}
	})
}
