package chord

import (
	"bytes"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
)

func gossipKeys(fill byte) [][]byte { return [][]byte{bytes.Repeat([]byte{fill}, 32)} }

// openEncryptedRing returns three members, and the configurations with which they start again.
func openEncryptedRing(t *testing.T) (nodes []*Node, configs []Config) {
	nodes = openMembers(t, 3, 3, func(_ int, cfg *Config) {
		cfg.Memory, cfg.DataDir, cfg.env.FS, cfg.GossipKeys = false, "/data", vfs.NewMem(), gossipKeys(1)
		configs = append(configs, *cfg)
	})
	for i, n := range nodes {
		waitReady(t, n)
		configs[i].GossipAddr, configs[i].MeshAddr = n.GossipAddr(), n.MeshAddr()
	}
	return nodes, configs
}

func TestWrongGossipKeyIsNoReasonForAForcedRemoval(t *testing.T) {
	t.Parallel()
	ringtest.Virtual(t, func(t *testing.T) {
		nodes, configs := openEncryptedRing(t)
		require.NoError(t, nodes[2].Close())
		configs[2].GossipKeys = gossipKeys(2)
		wrong := openNode(t, configs[2])
		for range 60 {
			require.NoError(t, core.Sleep(t.Context(), time.Second))
			require.NotContains(t, problems(t, wrong)+wrong.Health().Change, "remove -force")
			require.NotContains(t, problems(t, nodes[0]), "UDP")
		}
		require.Contains(t, problems(t, wrong), "the gossip keys differ")
	})
}

func TestAnotherRingAtAMembersAddressIsNotBlamedOnTheKey(t *testing.T) {
	t.Parallel()
	ringtest.Virtual(t, func(t *testing.T) {
		nodes, configs := openEncryptedRing(t)
		require.NoError(t, nodes[1].Close())
		require.NoError(t, nodes[2].Close())
		openNode(t, Config{Name: "m1", Memory: true, Expect: 1, GossipAddr: configs[1].GossipAddr, GossipKeys: gossipKeys(2)})
		require.NoError(t, core.Sleep(t.Context(), time.Minute))
		require.Contains(t, problems(t, nodes[0]), "another ring has taken that address")
		require.NotContains(t, problems(t, nodes[0]), "the gossip keys differ")
	})
}
