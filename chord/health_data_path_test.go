package chord

import (
	"cmp"
	"net/netip"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
	"github.com/chord-plugin/chord-plugin/internal/testutil/simnet"
)

// conditions returns what a node reports about the members, by name.
func conditions(n *Node) map[string]string {
	all := map[string]string{}
	for _, m := range *cmp.Or(n.Health().Unhealthy, new([]ringadmin.MemberCondition)) {
		all[m.Name] = m.Condition
	}
	return all
}

// TestHealthNamesTheSickMember gives m0 a fault that gossip survives. m1 must report it steadily, and a join
// must not wait for m0.
func TestHealthNamesTheSickMember(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		lose        func(p simnet.Packet, mesh bool) bool
		delay, sync time.Duration
		condition   string
		ready       bool
		mayFail     int
	}{
		"blocked mesh": {lose: func(_ simnet.Packet, mesh bool) bool { return mesh }, condition: "unreachable"},
		"small MTU":    {lose: func(p simnet.Packet, _ bool) bool { return len(p.Data) > 1400 }, condition: "unreachable"},
		"cut link":     {lose: func(p simnet.Packet, _ bool) bool { return p.From == "m1" || p.To == "m1" }, condition: "relayed", ready: true},
		"stalled disk": {sync: time.Hour, condition: "stalled"},
		"slow disk":    {sync: 5 * time.Second, condition: "slow", ready: true, mayFail: 1},
		"far away":     {delay: 150 * time.Millisecond, ready: true, mayFail: 1},
	} {
		ringtest.RunVirtual(t, name, func(t *testing.T) {
			var sick atomic.Bool
			defer sick.Store(false)
			slowSyncs := errorfs.InjectorFunc(func(op errorfs.Op) error {
				for end := time.Now().Add(c.sync); op.Kind == errorfs.OpFileSyncData && sick.Load() && time.Now().Before(end); {
					<-time.After(time.Second)
				}
				return nil
			})
			nodes := openMembers(t, 3, 3, func(i int, cfg *Config) {
				if cfg.GossipProfile = "lan"; i == 0 {
					cfg.Memory, cfg.DataDir, cfg.env.FS = false, "/data", errorfs.Wrap(vfs.NewMem(), slowSyncs)
				}
			})
			gossipPorts := map[int]bool{}
			for _, n := range nodes {
				put(t, n, "k", "v")
				gossipPorts[int(netip.MustParseAddrPort(n.GossipAddr()).Port())] = true
			}
			ringtest.SetRoute(t, func(p simnet.Packet) (time.Duration, bool) {
				if !sick.Load() || p.From != "m0" && p.To != "m0" {
					return ringtest.LinkDelay, true
				}
				return ringtest.LinkDelay + c.delay, c.lose == nil || !c.lose(p, !gossipPorts[p.Port])
			})
			sick.Store(true)
			put(t, nodes[2], "k", "v")
			require.NoError(t, core.Sleep(t.Context(), 45*time.Second))
			for range 20 {
				require.Equal(t, c.condition, conditions(nodes[1])["m0"])
				require.Equal(t, c.mayFail, *nodes[1].Health().MayFail)
				require.Equal(t, c.ready, nodes[0].Health().Ready())
				require.True(t, nodes[1].Health().Ready())
				require.NotContains(t, problems(t, nodes[1]), "Restart")
				require.NoError(t, core.Sleep(t.Context(), time.Second))
			}

			if c.sync == 0 { // a mutex that waits for the disk would stop the virtual clock; nodesim covers those joins
				joiner := openNode(t, Config{Name: "new", Memory: true, GossipProfile: "lan", Seeds: []string{nodes[2].GossipAddr()}})
				for ctx := ringtest.Within(t, 30*time.Second); !joiner.Health().Ready(); {
					require.NoError(t, core.Sleep(ctx, time.Second), "the join waits: %s", nodes[2].Health().Change)
				}
			}
			sick.Store(false)
			for ctx := ringtest.Within(t, time.Minute); len(conditions(nodes[1])) > 0 || !nodes[0].Health().Ready(); {
				require.NoError(t, core.Sleep(ctx, time.Second), "the report outlasts the fault: %v", conditions(nodes[1]))
			}
		})
	}
}

func TestCopyingMemberIsNotReadyAndMissesNoKey(t *testing.T) {
	t.Parallel()
	ringtest.Virtual(t, func(t *testing.T) {
		nodes, keys := openRing(t, 3), ringtest.Keys("k", 20)
		for _, key := range keys {
			put(t, nodes[0], key, string(make([]byte, 1000)))
		}
		ringtest.SetRoute(t, func(simnet.Packet) (time.Duration, bool) { return 20 * time.Millisecond, true })
		joiner, whileCopying := join(t, nodes[0], "new")[0], 0
		waitReady(t, joiner)
		for ctx := ringtest.Within(t, time.Minute); !joiner.Health().Ready(); {
			if joiner.core.State().Member && ringtest.CountCells(t, joiner.core, "k") == 0 {
				whileCopying++
			}
			e, err := joiner.Get(ctx, keys[0], backend.GetOptions{Stale: true})
			require.NoError(t, err)
			require.NotNil(t, e)
			require.NoError(t, core.Sleep(ctx, time.Millisecond))
		}
		require.Positive(t, whileCopying)
		require.Equal(t, len(keys), ringtest.CountCells(t, joiner.core, "k"))
	})
}

func TestDamagedMembersAreNamedAndKeepTheirCallers(t *testing.T) {
	t.Parallel()
	ringtest.Virtual(t, func(t *testing.T) {
		nodes, values := openWithTables(t, 3)
		values.restartFlipped(t, nodes, 3, 3, 3) // no copy is left to repair key 3 from
		values.requireKey(t, nodes[0], 7, false)
		verifyDisks(t, nodes[2])
		eventually(t, func() bool { return conditions(nodes[2])["m0"] == "damaged" }, "a peer names the member")
		eventually(t, func() bool { return nodes[0].Health().Ready() }, "the ring needs the member")
		require.Zero(t, *nodes[2].Health().MayFail)
	})
}
