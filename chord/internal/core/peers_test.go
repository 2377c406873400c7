package core_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
	"github.com/chord-plugin/chord-plugin/gossip"
)

func TestMain(m *testing.M) { ringtest.Main(m) }

// TestResponsiveSuspectIsReachable checks that a node that gossip suspects counts as reachable only as long
// as it answers this node.
func TestResponsiveSuspectIsReachable(t *testing.T) {
	ringtest.Virtual(t, testResponsiveSuspectIsReachable)
}

func testResponsiveSuspectIsReachable(t *testing.T) {
	nodes := ringtest.Open(t, ringtest.Options{Members: 3}, func(n *ringtest.Node) *ringtest.Node { return n })
	a, b := nodes[0], nodes[1]
	unreachable := func(state gossip.State) bool { return a.Core.Peers.UnreachableAs(b.Core.ID, state) }
	ringtest.Eventually(t, func() bool {
		a.Put(t, "k", "v") // b answers this
		return !unreachable(gossip.Suspect)
	}, "the suspect counts as reachable")
	require.True(t, unreachable(gossip.Dead))

	require.NoError(t, b.Close())
	silent := time.Now()
	ringtest.Eventually(t, func() bool { return unreachable(gossip.Suspect) }, "the silent suspect counts as unreachable")
	require.Less(t, time.Since(silent), 10*time.Second)
}

// TestRejoiningMemberIsUnreachable checks that the shards are told when a connected member is admitted.
// They would otherwise retry only after timeouts, which double while it ignores their requests.
func TestRejoiningMemberIsUnreachable(t *testing.T) {
	nodes := ringtest.Open(t, ringtest.Options{Members: 2}, func(n *ringtest.Node) *ringtest.Node { return n })
	peers, b := nodes[0].Core.Peers, nodes[1].Core.ID
	for _, rejoining := range []bool{false, true, false} {
		ringtest.Eventually(t, func() bool {
			peers.SetRejoining(b.Node(), rejoining)
			peers.Notify()
			return peers.Avoided(b.Node()) == rejoining
		}, "the shards avoid the member only while it rejoins")
	}
}
