package chord

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
)

// Members that advertise names form a ring on the virtual network, which resolves none.
func TestMeshNeedsNoDNS(t *testing.T) {
	ringtest.Virtual(t, func(t *testing.T) {
		nodes := openMembers(t, 3, 3, func(i int, cfg *Config) {
			cfg.GossipAddr, cfg.MeshAddr = fmt.Sprintf("127.0.1.%d:7946", i+1), fmt.Sprintf("127.0.1.%d:7947", i+1)
			cfg.MeshAdvertise = cfg.Name + ".test:7947"
		})
		for _, n := range nodes {
			waitReady(t, n)
			require.Equal(t, n.cfg.MeshAdvertise, status(t, n).MeshAddr)
			ringtest.Eventually(t, func() bool { return status(t, n).PeersConnected == 2 }, "both others are connected")
		}
	})
}
