package chord

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
)

// ringWithoutZoneA founds a ring with one member for each letter of zones, stores a value under "k", and
// stops zone a. It returns the other members and their settings.
func ringWithoutZoneA(t *testing.T, zones string, before func(nodes []*Node)) (survivors []*Node, configs []Config) {
	t.Helper()
	nodes := openMembers(t, len(zones), len(zones), func(i int, cfg *Config) {
		cfg.Zone, cfg.Memory, cfg.DataDir = zones[i:i+1], false, t.TempDir()
		if cfg.Zone != "a" {
			configs = append(configs, *cfg)
		}
	})
	for _, n := range nodes {
		waitReady(t, n)
	}
	putEventually(t, nodes[0], "old")
	before(nodes)
	for _, n := range nodes {
		if n.cfg.Zone == "a" {
			require.NoError(t, n.Close())
		} else {
			survivors = append(survivors, n)
		}
	}
	for i := range configs {
		configs[i].Seeds = nil
		for _, n := range nodes {
			configs[i].Seeds = append(configs[i].Seeds, n.GossipAddr())
		}
	}
	return survivors, configs
}

// putEventually stores value under "k", and retries while there is no quorum.
func putEventually(t *testing.T, n *Node, value string) {
	t.Helper()
	eventually(t, func() bool {
		_, err := n.Put(within(t, 5*time.Second), "k", []byte(value), backend.PutOptions{})
		return err == nil
	}, "%s accepts a write", n.cfg.Name)
}

// TestRestartWithoutLargestZone restarts one survivor, and then all of them at once, while the zone with
// at least half of the members is down.
func TestRestartWithoutLargestZone(t *testing.T) {
	layouts := []string{"aabc", "aaabc", "aaaaabbcc"}
	if testing.Short() {
		layouts = layouts[:1]
	}
	for _, zones := range layouts {
		ringtest.RunVirtual(t, zones, func(t *testing.T) {
			nodes, configs := ringWithoutZoneA(t, zones, func([]*Node) {})
			want := "old"
			for _, count := range []int{1, len(nodes)} {
				for _, n := range nodes[:count] {
					require.NoError(t, n.Close())
				}
				for i := range count {
					cfg := configs[i]
					cfg.Seeds = append([]string{nodes[0].GossipAddr()}, cfg.Seeds...)
					nodes[i] = openNode(t, cfg)
				}
				for _, n := range nodes {
					waitReady(t, n)
					eventually(t, n.core.InQuorum, "%s is admitted", n.cfg.Name)
				}
				eventually(t, func() bool {
					e, err := nodes[0].Get(within(t, 5*time.Second), "k", backend.GetOptions{})
					return err == nil && string(e.Value) == want
				}, "the value survives the restart")
				want = fmt.Sprint("after ", count)
				putEventually(t, nodes[0], want)
			}
		})
	}
}

// TestStaleDirectoryWithoutLargestZone checks that a single survivor is enough to refuse a stale directory.
func TestStaleDirectoryWithoutLargestZone(t *testing.T) {
	ringtest.Virtual(t, testStaleDirectoryWithoutLargestZone)
}

func testStaleDirectoryWithoutLargestZone(t *testing.T) {
	var backup Config
	nodes, configs := ringWithoutZoneA(t, "aabc", func(nodes []*Node) {
		backup = copyDataDir(t, nodes[2].cfg)
		advanceAnnouncedMarks(t, nodes[2], nodes[3])
	})
	require.NoError(t, nodes[0].Close())
	stale := configs[0]
	stale.DataDir = backup.DataDir
	n := openNode(t, stale)
	requireFailsBeforeReady(t, n)
	require.ErrorAs(t, n.Err(), new(*RestoredError))
	putEventually(t, openNode(t, configs[0]), "new")
}
