package mirror

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
)

// Servers of different versions read each other's segments, so these bytes must not change.
const goldenSegment = "\x04lock\x07\x01s\x09" + "\x01a\x08\x00\x00\x05\x00\x00\x00\x00v" + "\x01b\x00"

func TestSegmentEncoding(t *testing.T) {
	h := head{writer{backend.Fence{Key: "lock", Token: 7}, "s"}, 9}
	changes := []Change{Set("a", &backend.Entry{Value: []byte("v"), ModifyIndex: 5}), Set("b", nil)}
	require.Equal(t, goldenSegment, string(encodeSegment(h, changes)))
	gotHead, got := decodeSegment(&backend.Entry{Value: []byte(goldenSegment)})
	require.Equal(t, h, gotHead)
	require.Equal(t, changes, got)
}

func TestWriterSurvivesTheRenewalOfItsToken(t *testing.T) {
	h, _ := decodeSegment(&backend.Entry{Value: []byte(goldenSegment)})
	require.True(t, h.heldBy(&backend.Entry{Session: "s", LockToken: 8}))
	require.False(t, h.heldBy(&backend.Entry{Session: "successor", LockToken: 8}))
	require.False(t, h.heldBy(&backend.Entry{LockToken: 7}))
}

func FuzzSegment(f *testing.F) {
	for i := range goldenSegment {
		f.Add([]byte(goldenSegment[:i]))
		f.Add([]byte(goldenSegment[:i] + "\xff" + goldenSegment[i+1:]))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		h, changes := decodeSegment(&backend.Entry{Value: data})
		for _, c := range changes {
			require.Equal(t, c.record == nil, c.entry() == nil)
		}
		againHead, again := decodeSegment(&backend.Entry{Value: encodeSegment(h, changes)})
		require.Equal(t, h, againHead)
		require.Equal(t, changes, again)
	})
}
