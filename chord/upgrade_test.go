package chord

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// restartAs restarts a node with another version, and gives the ring time to notice. Level 0 is this build's.
func restartAs(t *testing.T, nodes []*Node, i int, version string, level int) {
	require.NoError(t, nodes[i].Close())
	nodes[i].cfg.Version, nodes[i].cfg.level = version, level
	nodes[i] = startAgain(t, nodes[i], nodes...)
	require.NoError(t, core.Sleep(t.Context(), 20*time.Second))
}

func requireIsolated(t *testing.T, n *Node) {
	t.Helper()
	_, err := n.Get(within(t, 5*time.Second), "k", backend.GetOptions{})
	require.Error(t, err)
	require.Empty(t, n.core.Mesh.RoutingTable())
}

// An operator upgrades a ring of a lower level one member at a time, although the manual says to stop them all.
func TestUpgradedMembersRefuseALowerLevel(t *testing.T) {
	t.Parallel()
	ringtest.Virtual(t, func(t *testing.T) {
		nodes := openThreeOnDisk(t, func(_ int, cfg *Config) { cfg.level = 2 })
		put(t, nodes[0], "k", "before")
		restartAs(t, nodes, 0, "", 0)
		requireIsolated(t, nodes[0])
		put(t, nodes[1], "k", "beside")

		restartAs(t, nodes, 1, "", 0)
		requireIsolated(t, nodes[2])
		require.Equal(t, ring.BaseLevel, status(t, nodes[0]).Level, "the third member does not hold the level back")
		require.Equal(t, "beside", get(t, nodes[0], "k"))
		put(t, nodes[0], "k", "after")

		restartAs(t, nodes, 2, "", 0)
		require.Equal(t, "after", get(t, nodes[2], "k"))
		require.Equal(t, ring.BaseLevel, status(t, nodes[2]).Level)
	})
}

func TestMemberOfAnEarlyReleaseIsRefusedAtTheSameLevel(t *testing.T) {
	t.Parallel()
	ringtest.Virtual(t, func(t *testing.T) {
		nodes := openThreeOnDisk(t, func(int, *Config) {})
		restartAs(t, nodes, 2, "0.6.0-dev", 0)
		requireIsolated(t, nodes[2])
		put(t, nodes[0], "k", "v")
		require.Contains(t, problems(t, nodes[0]), "level 5: m2 (0.6.0-dev). Stop all nodes")
		require.NotContains(t, problems(t, nodes[0]), "firewall")

		restartAs(t, nodes, 2, "0.7.0-dev", 0)
		require.Equal(t, "v", get(t, nodes[2], "k"))
		require.Empty(t, problems(t, nodes[0]))
	})
}

func TestRingThatIsHeldAtALowerLevelNamesTheCause(t *testing.T) {
	t.Parallel()
	ringtest.Virtual(t, func(t *testing.T) {
		nodes := openThreeOnDisk(t, func(_ int, cfg *Config) { cfg.Version, cfg.level, cfg.MaxRingLevel = "0.7.0", ring.Level, 4 })
		put(t, nodes[0], "k", "v")
		for i := range nodes[:2] {
			nodes[i].cfg.MaxRingLevel = 0
		}
		restartAs(t, nodes, 0, "0.8.0", 0)
		requireIsolated(t, nodes[0])
		require.Contains(t, problems(t, nodes[0]), "level 5: m1 (0.7.0), m2 (0.7.0). Stop all nodes")
		require.NotContains(t, problems(t, nodes[0]), "firewall")

		restartAs(t, nodes, 1, "0.8.0", 0)
		require.Equal(t, "v", get(t, nodes[2], "k"), "the third member follows the ring to the base level")
		require.Empty(t, problems(t, nodes[0]))
	})
}
