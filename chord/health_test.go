package chord

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
)

// TestShrunkRingIsAProblem checks that a ring that shrank from three members to two reports a problem, even
// after a restart, until it grows again or the operator accepts the size. A ring that has only grown to two
// members reports none.
func TestShrunkRingIsAProblem(t *testing.T) { ringtest.Virtual(t, testShrunkRingIsAProblem) }

func testShrunkRingIsAProblem(t *testing.T) {
	const text = "the ring has shrunk to 2 members"
	cfg := Config{Name: "a", DataDir: t.TempDir(), Expect: 1}
	a := openNode(t, cfg)
	waitReady(t, a)
	b := join(t, a, "b")[0]
	awaitMembers(t, []*Node{a, b}, "a", "b")
	require.NotContains(t, problems(t, a), "shrunk")

	c := join(t, a, "c")[0]
	awaitMembers(t, []*Node{a, b, c}, "a", "b", "c")
	require.NoError(t, c.Leave(within(t, testTimeout)))
	awaitMembers(t, []*Node{a, b}, "a", "b")
	require.Contains(t, problems(t, a), text)
	require.Contains(t, problems(t, b), text)
	require.Equal(t, "serving", status(t, a).State, "the member should stay in service for load balancers")

	cfg.Seeds = []string{b.GossipAddr()}
	require.NoError(t, a.Close())
	a = openNode(t, cfg)
	waitReady(t, a)
	require.Contains(t, problems(t, a), text)
	a.SetIntendedMembers(2)
	require.NotContains(t, problems(t, a), "shrunk")
	a.SetIntendedMembers(0)
	require.Contains(t, problems(t, a), text)

	d := join(t, a, "d")[0]
	awaitMembers(t, []*Node{a, b, d}, "a", "b", "d")
	require.NotContains(t, problems(t, a), "shrunk")
}

func TestStatusCountsLiveMembers(t *testing.T) { ringtest.Virtual(t, testStatusCountsLiveMembers) }

func testStatusCountsLiveMembers(t *testing.T) {
	nodes := openRing(t, 5)
	s := status(t, nodes[0])
	require.Equal(t, []any{"m0", "member", "serving", 5, 4}, []any{s.Name, s.Role, s.State, s.Members, s.PeersConnected})
	eventually(t, func() bool { return status(t, nodes[0]).Alive == 5 }, "all members are alive")
	require.True(t, status(t, nodes[0]).Quorum)
	for i, quorum := range []bool{true, true, false} {
		require.NoError(t, nodes[4-i].Close())
		eventually(t, func() bool { return status(t, nodes[0]).Alive == 4-i }, "%d members are alive", 4-i)
		require.Equal(t, quorum, status(t, nodes[0]).Quorum, "%d of 5", 4-i)
		require.Equal(t, quorum, nodes[0].HasQuorum(), "%d of 5", 4-i)
	}
	require.NoError(t, nodes[0].SetHTTPAddr("127.0.0.1:8500"))
	require.Equal(t, "127.0.0.1:8500", status(t, nodes[0]).HTTPAddr)
	require.NoError(t, nodes[0].Close())
	require.Equal(t, "stopping", status(t, nodes[0]).State)
}

// TestStatuses checks that every live member reports its status, including its clock offset, and that a
// stopped member is omitted.
func TestStatuses(t *testing.T) { ringtest.Virtual(t, testStatuses) }

func testStatuses(t *testing.T) {
	nodes := openRing(t, 3)
	client := openNode(t, Config{Name: "client", Role: RoleClient, Seeds: []string{nodes[0].GossipAddr()}})
	waitReady(t, client)
	put(t, nodes[0], "k", "overwritten")
	put(t, nodes[0], "k", "v")
	eventually(t, func() bool {
		all, err := client.Statuses(within(t, testTimeout))
		require.NoError(t, err)
		for _, n := range nodes {
			if s := all[n.core.ID.String()]; s == nil || s.Name != n.cfg.Name || s.Keys != 1 || !s.KeysExact || s.Repair == nil || s.ClockAhead == nil {
				return false
			}
		}
		return len(all) == 3
	}, "all members report their status")
	require.NoError(t, nodes[2].Close())
	eventually(t, func() bool {
		all, err := nodes[0].Statuses(within(t, testTimeout))
		require.NoError(t, err)
		return len(all) == 2 && all[nodes[2].core.ID.String()] == nil
	}, "the closed member is omitted")
}
