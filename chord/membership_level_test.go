package chord

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// A test that sets Config.level runs nodes without a base level. They raise the levels up to ring.Level in the way in which
// real nodes will raise those beyond it.

// TestLevelRisesWithTheLastMember upgrades a level 1 ring one member at a time, and a client last. The
// level must rise in a single change, once that would exclude no node.
func TestLevelRisesWithTheLastMember(t *testing.T) {
	ringtest.Virtual(t, testLevelRisesWithTheLastMember)
}

func testLevelRisesWithTheLastMember(t *testing.T) {
	dirs := []string{t.TempDir(), t.TempDir(), t.TempDir()}
	nodes := openMembers(t, 3, 3, func(i int, cfg *Config) { cfg.Memory, cfg.DataDir, cfg.level = false, dirs[i], 1 })
	for _, n := range nodes {
		waitReady(t, n)
	}
	client := openNode(t, Config{Name: "old", Role: RoleClient, Seeds: []string{nodes[0].GossipAddr()}, level: 1, Version: "1.0.0"})
	waitReady(t, client)
	put(t, client, "k", "v")
	for i := range nodes {
		require.Equal(t, 1, status(t, nodes[i]).Level)
		seeds := []string{nodes[(i+1)%3].GossipAddr(), nodes[(i+2)%3].GossipAddr()}
		require.NoError(t, nodes[i].Close())
		put(t, client, fmt.Sprint("without ", i), "v")
		nodes[i] = openNode(t, Config{Name: fmt.Sprint("m", i), DataDir: dirs[i], Seeds: seeds, level: ring.Level})
		waitReady(t, nodes[i])
		require.Equal(t, "v", get(t, nodes[i], fmt.Sprint("without ", i)))
		eventually(t, func() bool { return status(t, nodes[i]).Alive == 3 }, "m%d sees the others", i)
	}
	eventually(t, func() bool {
		shown, err := nodes[0].Ring(t.Context())
		require.NoError(t, err)
		require.Equal(t, 1, shown.Level, "the level rose while an old client was connected")
		return shown.Upgrade == "level 2 is waiting for old (client, 1.0.0): each must be up and run chord-plugin 0.7.0 or newer"
	}, "the ring reports which node blocks the upgrade")
	require.EqualValues(t, 1, status(t, nodes[0]).Epoch)
	require.NoError(t, client.Close())
	for _, n := range nodes {
		eventually(t, func() bool { return status(t, n).Level >= ring.Level }, "%s is at the newest level", n.cfg.Name)
		require.Equal(t, ring.Level, status(t, n).Level)
		require.EqualValues(t, 2, status(t, n).Epoch, "the level should rise in one change")
		require.Equal(t, "v", get(t, n, "k"))
	}
	shown, err := nodes[0].Ring(t.Context())
	require.NoError(t, err)
	require.Empty(t, shown.Upgrade)

	// A node with an older version is now told which version it needs.
	for _, cfg := range []Config{{Role: RoleClient}, {Memory: true}} {
		cfg.Name, cfg.Seeds, cfg.level = "late"+string(cfg.Role), []string{nodes[0].GossipAddr()}, 1
		late := openNode(t, cfg)
		eventually(t, func() bool {
			return strings.Contains(status(t, late).Reason, "the ring is at level 5, which this node's version does not support; run chord-plugin 0.7.0 or newer")
		}, "the old node reports the required version")
	}
}

// TestLevelIsCappedByClient checks that members that skip a version do not exclude a client that runs that
// version.
func TestLevelIsCappedByClient(t *testing.T) { ringtest.Virtual(t, testLevelIsCappedByClient) }

func testLevelIsCappedByClient(t *testing.T) {
	dirs := []string{t.TempDir(), t.TempDir(), t.TempDir()}
	nodes := openMembers(t, 3, 3, func(i int, cfg *Config) {
		cfg.Memory, cfg.DataDir, cfg.level = false, dirs[i], ring.Level
		if i == 0 {
			cfg.level = 1
		}
	})
	for _, n := range nodes {
		waitReady(t, n)
	}
	seeds := []string{nodes[1].GossipAddr()}
	client := openNode(t, Config{Name: "between", Role: RoleClient, Seeds: seeds, level: 2, Version: "2.0.0"})
	waitReady(t, client)
	for _, n := range nodes {
		eventually(t, func() bool { return len(n.core.Gossip.Members()) == 4 }, "%s knows the client", n.cfg.Name)
	}
	require.NoError(t, nodes[0].Close())
	waitReady(t, openNode(t, Config{Name: "m0", DataDir: dirs[0], Seeds: seeds, level: ring.Level}))

	eventually(t, func() bool { return status(t, nodes[1]).Level >= 2 }, "the level rises")
	require.Equal(t, 2, status(t, nodes[1]).Level)
	put(t, client, "k", "v")
	// A member that has just been cut off takes the client for dead, so the others must object for it.
	progress := nodes[1].membership.RequestProgress(within(t, testTimeout), nodes[1].core.State().Placement.Configuration(), nil)
	require.Equal(t, 2, progress[nodes[2].ID()].Level)
	require.NoError(t, client.Close())
	eventually(t, func() bool { return status(t, nodes[1]).Level >= ring.Level }, "the level rises again without the client")
}

// TestBootstrapUsesLowestLevel checks that a new ring starts at the highest level that all its members
// support.
func TestBootstrapUsesLowestLevel(t *testing.T) { ringtest.Virtual(t, testBootstrapUsesLowestLevel) }

func testBootstrapUsesLowestLevel(t *testing.T) {
	for _, n := range openRing(t, 2) {
		require.Equal(t, ring.Level, status(t, n).Level)
		require.EqualValues(t, 1, status(t, n).Epoch)
	}
	mixed := openMembers(t, 3, 3, func(i int, cfg *Config) {
		cfg.level = ring.Level
		if i == 1 {
			cfg.level = 1
		}
	})
	for _, n := range mixed {
		waitReady(t, n)
		require.Equal(t, 1, status(t, n).Level)
	}
}
