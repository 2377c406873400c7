package chord

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
)

// blackhole closes a node and takes over its addresses, so that connections to them get no response.
func blackhole(t *testing.T, n *Node) {
	t.Helper()
	addrs := []string{n.GossipAddr(), n.MeshAddr()}
	require.NoError(t, n.Close())
	for _, addr := range addrs {
		l, err := n.cfg.env.Network.Listen(addr)
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, l.Close()) })
	}
}

// TestRestartIntoPartition restarts two of five members just as two others are cut off. The three that can
// talk must serve, although gossip still lists the previous incarnations and the unreachable members.
func TestRestartIntoPartition(t *testing.T) {
	for _, c := range []struct {
		name          string
		sameAddresses bool
		seeds         []int
	}{
		{"same addresses", true, []int{2, 3, 4}},
		{"new addresses", false, []int{2, 3, 4}},
		{"no seed is reachable", true, []int{3, 4}},
	} {
		ringtest.RunVirtual(t, c.name, func(t *testing.T) {
			var configs []Config
			nodes := openMembers(t, 5, 5, func(_ int, cfg *Config) {
				cfg.Memory, cfg.DataDir = false, t.TempDir()
				cfg.GossipAddr, cfg.MeshAddr = ringtest.LoopbackAddr(), ringtest.LoopbackAddr()
				configs = append(configs, *cfg)
			})
			for _, n := range nodes {
				waitReady(t, n)
			}
			putEventually(t, nodes[2], "old")
			eventually(t, func() bool { return len(nodes[2].core.Gossip.Members()) == len(nodes) }, "gossip lists all members")
			blackhole(t, nodes[3])
			blackhole(t, nodes[4])
			for i, n := range nodes[:2] {
				configs[i].Seeds = nil
				for _, seed := range c.seeds {
					configs[i].Seeds = append(configs[i].Seeds, nodes[seed].GossipAddr())
				}
				if c.sameAddresses {
					configs[i].GossipAddr, configs[i].MeshAddr = n.GossipAddr(), n.MeshAddr()
				}
				require.NoError(t, n.Close())
			}
			began := time.Now()
			for i := range 2 {
				nodes[i] = openNode(t, configs[i])
			}
			for _, n := range nodes[:3] {
				putEventually(t, n, "new")
			}
			t.Logf("all three serve %v after the restart", time.Since(began).Round(time.Millisecond))
		})
	}
}
