package chord

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// A ring that was three and is two says so, also after a restart, until it grows again or the
// operator accepts it. One that is on its way up does not.
func TestShrunkRingIsAProblem(t *testing.T) {
	t.Parallel()
	const text = "the ring has shrunk to 2 members"
	cfg := Config{Name: "a", DataDir: t.TempDir(), Expect: 1}
	a := openNode(t, cfg)
	waitReady(t, a)
	b := join(t, a, "b")[0]
	shaped(t, []*Node{a, b}, "a", "b")
	require.NotContains(t, troubles(t, a), "shrunk")

	c := join(t, a, "c")[0]
	shaped(t, []*Node{a, b, c}, "a", "b", "c")
	require.NoError(t, c.Leave(within(t, limit)))
	shaped(t, []*Node{a, b}, "a", "b")
	require.Contains(t, troubles(t, a), text)
	require.Contains(t, troubles(t, b), text)
	require.Equal(t, "serving", status(t, a).State, "load balancers keep the member")

	cfg.Seeds = []string{b.GossipAddr()}
	require.NoError(t, a.Close())
	a = openNode(t, cfg)
	waitReady(t, a)
	require.Contains(t, troubles(t, a), text)
	a.SetIntendedMembers(2)
	require.NotContains(t, troubles(t, a), "shrunk")
	a.SetIntendedMembers(0)
	require.Contains(t, troubles(t, a), text)

	d := join(t, a, "d")[0]
	shaped(t, []*Node{a, b, d}, "a", "b", "d")
	require.NotContains(t, troubles(t, a), "shrunk")
}
