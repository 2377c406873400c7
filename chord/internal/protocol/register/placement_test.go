package register

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// TestGroupCache checks that the cache returns the same groups as the placement, even for evicted keys and
// keys that are too long to cache, and that it stays within its limit.
func TestGroupCache(t *testing.T) {
	p := newPlacement(ring.NewPlacement(ringOf(7, 3)), 0)
	for i := range 5 * maxGroups {
		for _, key := range []string{fmt.Sprint("k", i), fmt.Sprint("k", i/2), strings.Repeat("x", maxGroupKey) + fmt.Sprint(i%3)} {
			for range 2 {
				require.Equal(t, p.Placement.Group(key), p.Group(key), key)
			}
			require.LessOrEqual(t, len(p.recent), maxGroups)
			require.LessOrEqual(t, len(p.before), maxGroups)
		}
	}
	require.Contains(t, p.recent, fmt.Sprint("k", 5*maxGroups-1))
	require.NotContains(t, p.recent, strings.Repeat("x", maxGroupKey)+"0")
	require.Zero(t, testing.AllocsPerRun(100, func() { p.Group("k1") }))
}

// If every member owns every key, each member reads all keys from the same peers, and the load is even.
// Otherwise, and for a client, the key determines the order.
func TestReaders(t *testing.T) {
	all := ring.NewPlacement(ringOf(5, 5))
	second := map[ring.Node]bool{}
	for _, self := range all.Configuration().Nodes() {
		p := newPlacement(all, self)
		g := p.readers("k")
		for i := range 100 {
			require.Equal(t, g, p.readers(fmt.Sprint("k", i)))
		}
		require.Equal(t, self, g.Owner(0))
		require.ElementsMatch(t, all.Configuration().Nodes(), g.Owners())
		second[g.Owner(1)] = true
	}
	require.Len(t, second, 5)

	joint := ringOf(4, 5)
	joint.Old = &ringOf(3, 5).New
	self := joint.Old.Members[0].ID.Node()
	for _, p := range []placement{newPlacement(all, 1), newPlacement(ring.NewPlacement(ringOf(6, 5)), self), newPlacement(ring.NewPlacement(joint), self)} {
		for i := range 100 {
			require.Equal(t, p.Group(fmt.Sprint("k", i)), p.readers(fmt.Sprint("k", i)))
		}
	}
}

func ringOf(members, replicas int) *ring.Configuration {
	c := &ring.Configuration{Epoch: 1, New: ring.Side{Replicas: replicas}}
	for i := range members {
		id := ring.NodeID([]byte{byte(i)})
		c.New.Members = append(c.New.Members, ring.Member{ID: id, Name: id.Hex(), Addr: "127.0.0.1:1", Tokens: 4})
	}
	c.Sort()
	return c
}
