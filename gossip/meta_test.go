package gossip

import (
	"bytes"
	"strings"
	"testing"

	"github.com/hashicorp/memberlist"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/internal/testutil/fuzzseed"
)

// biggest returns a node with every field at its limit.
func biggest() Node {
	return Node{
		ID: testID("big"), Name: strings.Repeat("n", MaxName), Role: RoleClient,
		MeshAddr: strings.Repeat("m", MaxAddr), HTTPAddr: strings.Repeat("h", MaxAddr), Version: strings.Repeat("v", MaxVersion),
		RingID: ringA, Epoch: 1<<64 - 1, Expect: ring.MaxMembers, Boot: 1<<64 - 1, Started: 1<<64 - 1,
	}
}

func TestMetaFits(t *testing.T) {
	n := biggest()
	n.Level, n.scope = ring.Level, newScope("prod", "east")
	b, err := encodeMeta(&n)
	require.NoError(t, err)
	require.LessOrEqual(t, len(b), memberlist.MetaMaxSize)
	back, err := decodeMeta(b)
	require.NoError(t, err)
	require.Equal(t, n, back)
	back, err = decodeMeta(append(b, "a field of a later release"...))
	require.NoError(t, err)
	require.Equal(t, n, back)
	n.Returning = true
	more, err := encodeMeta(&n)
	require.NoError(t, err)
	require.LessOrEqual(t, len(more), memberlist.MetaMaxSize)
	back, err = decodeMeta(more)
	require.NoError(t, err)
	require.Equal(t, n, back)
	firstRelease := b[:len(b)-scopeBytes-4] // without the returning byte, the level, the flags and the zone
	back, err = decodeMeta(firstRelease)
	require.NoError(t, err)
	require.Equal(t, biggest(), back)
	for i := range firstRelease {
		_, err := decodeMeta(b[:i])
		require.ErrorIs(t, err, errShortMeta)
	}
}

func TestZoneTakesTheRemainingSpace(t *testing.T) {
	n := biggest()
	n.Level, n.Zone = ring.Level, strings.Repeat("z", ring.MaxZone)
	_, err := encodeMeta(&n)
	require.ErrorContains(t, err, "47 bytes too long together")
	n.HTTPAddr = n.HTTPAddr[47:]
	b, err := encodeMeta(&n)
	require.NoError(t, err)
	require.Len(t, b, memberlist.MetaMaxSize)
	back, err := decodeMeta(b)
	require.NoError(t, err)
	require.Equal(t, n, back)
	_, err = decodeMeta(b[:len(b)-1])
	require.ErrorIs(t, err, errShortMeta)
}

func TestMetaRefuses(t *testing.T) {
	for want, f := range map[string]func(*Node){
		"name has 65 bytes, the limit is 64":           func(n *Node) { n.Name += "n" },
		"mesh address has 151 bytes, the limit is 150": func(n *Node) { n.MeshAddr += "m" },
		"HTTP address has 151 bytes, the limit is 150": func(n *Node) { n.HTTPAddr += "h" },
		"version has 33 bytes, the limit is 32":        func(n *Node) { n.Version += "v" },
		"name contains U+000A":                         func(n *Node) { n.Name = "a\nb" },
		"name contains U+0020":                         func(n *Node) { n.Name = "a b" },
		"name is not valid UTF-8":                      func(n *Node) { n.Name = "\xff" },
		"lowercase hex digits":                         func(n *Node) { n.RingID = ring.RingID(strings.Repeat("A", 32)) },
		"not all zero":                                 func(n *Node) { n.RingID = ring.RingID(strings.Repeat("0", 32)) },
		"not a valid zone name":                        func(n *Node) { n.Zone, n.Level = "a b", ring.Level },
		"invalid boot 0":                               func(n *Node) { n.Boot = 0 },
	} {
		n := biggest()
		f(&n)
		_, err := encodeMeta(&n)
		require.ErrorContains(t, err, want)
	}
	n := biggest()
	b, err := encodeMeta(&n)
	require.NoError(t, err)
	for want, f := range map[string]func([]byte){
		"metadata has version 9":                    func(b []byte) { b[0] = 9 },
		"metadata has unknown role 7":               func(b []byte) { b[1] = 7 },
		"epoch 18446744073709551615 without a ring": func(b []byte) { clear(b[2 : 2+ringBytes]) },
	} {
		c := bytes.Clone(b)
		f(c)
		_, err := decodeMeta(c)
		require.ErrorContains(t, err, want)
	}
}

func FuzzDecodeMeta(all *testing.F) {
	f := fuzzseed.Of(all)
	for _, n := range []Node{biggest(), {ID: testID("a"), Name: "a", Role: RoleMember, Boot: 1, Level: ring.Level, Zone: "z"}} {
		b, err := encodeMeta(&n)
		require.NoError(f, err)
		f.Add(b)
		f.Add(append(b, returning))
	}
	f.Add([]byte{})
	f.Add([]byte("garbage"))
	f.Fuzz(func(t *testing.T, b []byte) {
		n, err := decodeMeta(b)
		if err != nil {
			return
		}
		c, err := encodeMeta(&n)
		require.NoError(t, err, "decoded metadata can be encoded")
		again, err := decodeMeta(c)
		require.NoError(t, err)
		require.Equal(t, n, again, "round trip")
		require.LessOrEqual(t, len(c), memberlist.MetaMaxSize)
	})
}

func FuzzDecodeIntents(all *testing.F) {
	f := fuzzseed.Of(all)
	f.Add(encodeIntents())
	f.Add(encodeIntents(intent{testID("a"), 1}, intent{testID("b"), 1 << 40}))
	f.Add([]byte{})
	f.Add([]byte{2})
	f.Fuzz(func(t *testing.T, b []byte) {
		list, err := decodeIntents(b)
		if err != nil {
			return
		}
		require.Equal(t, b, encodeIntents(list...))
	})
}

func TestIntentsAreBounded(t *testing.T) {
	_, err := decodeIntents(encodeIntents(make([]intent, MaxNodes+MaxGone)...))
	require.NoError(t, err)
	_, err = decodeIntents(encodeIntents(make([]intent, MaxNodes+MaxGone+1)...))
	require.ErrorContains(t, err, "the limit is")
}

func TestMetaHasTheLag(t *testing.T) {
	for lag := range Lag(maxLag + 1) {
		n := biggest()
		n.Level, n.Yields, n.Lag = 2, lag%2 == 0, lag
		b, err := encodeMeta(&n)
		require.NoError(t, err)
		back, err := decodeMeta(b)
		require.NoError(t, err)
		require.Equal(t, n, back)
	}
}
