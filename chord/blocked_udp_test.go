package chord

import (
	"fmt"
	"net"
	"net/netip"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
	"github.com/chord-plugin/chord-plugin/internal/testutil/simnet"
)

// openLAN starts members with the timings of a real network, and does not wait for their ring.
func openLAN(t *testing.T, n int) []*Node {
	return openMembers(t, n, n, func(_ int, cfg *Config) { cfg.GossipProfile = "lan" })
}

func dropUDP(p simnet.Packet) (time.Duration, bool) { return ringtest.LinkDelay, !p.Datagram }

// requireAllUp checks ten times a second that every node considers every member healthy.
func requireAllUp(t *testing.T, nodes []*Node, d time.Duration) {
	t.Helper()
	for began := time.Now(); time.Since(began) < d; {
		for _, n := range nodes {
			require.Empty(t, conditions(n), "at %s, after %v", n.cfg.Name, time.Since(began))
			require.True(t, n.Health().Ready(), "at %s, after %v", n.cfg.Name, time.Since(began))
		}
		require.NoError(t, core.Sleep(t.Context(), 100*time.Millisecond))
	}
}

// TestBlockedUDPTakesNoMemberDown includes a ring that is too large for the mesh to ping every peer each second.
func TestBlockedUDPTakesNoMemberDown(t *testing.T) {
	t.Parallel()
	for _, members := range []int{3, 9} {
		ringtest.RunVirtual(t, fmt.Sprint(members), func(t *testing.T) {
			nodes := openLAN(t, members)
			require.NoError(t, core.Sleep(t.Context(), 30*time.Second))
			ringtest.SetRoute(t, dropUDP)
			require.NoError(t, core.Sleep(t.Context(), 10*time.Second))
			requireAllUp(t, nodes, 30*time.Second)
			put(t, nodes[0], "k", "v")
			_, port, _ := net.SplitHostPort(nodes[0].GossipAddr())
			require.Regexp(t, "not over UDP: .*Open UDP port .*"+port, problems(t, nodes[0]))
			for _, n := range nodes[1:] {
				require.Contains(t, problems(t, nodes[0]), n.GossipAddr())
			}

			ringtest.SetRoute(t, func(simnet.Packet) (time.Duration, bool) { return ringtest.LinkDelay, true })
			requireAllUp(t, nodes, 5*time.Second)
			require.Empty(t, problems(t, nodes[0]))
		})
	}
}

// TestPauseWithoutUDPTakesNoMemberDown makes a member miss one of memberlist's pings over TCP.
func TestPauseWithoutUDPTakesNoMemberDown(t *testing.T) {
	t.Parallel()
	ringtest.Virtual(t, func(t *testing.T) {
		nodes := openLAN(t, 3)
		require.NoError(t, core.Sleep(t.Context(), 30*time.Second))
		ringtest.SetRoute(t, dropUDP)
		require.NoError(t, core.Sleep(t.Context(), 10*time.Second))
		ringtest.SetRoute(t, func(p simnet.Packet) (time.Duration, bool) {
			return ringtest.LinkDelay, !p.Datagram && p.From != "m2" && p.To != "m2"
		})
		require.NoError(t, core.Sleep(t.Context(), 2*time.Second))
		ringtest.SetRoute(t, dropUDP)
		require.NoError(t, core.Sleep(t.Context(), 2*time.Second))
		requireAllUp(t, nodes, time.Minute)
	})
}

func TestRingFormsWithoutUDP(t *testing.T) {
	t.Parallel()
	ringtest.Virtual(t, func(t *testing.T) {
		ringtest.SetRoute(t, dropUDP)
		nodes := openMembers(t, 2, 3, func(_ int, cfg *Config) { cfg.GossipProfile = "lan" })
		require.NoError(t, core.Sleep(t.Context(), 20*time.Second)) // Gossip suspects both by now.
		last := Config{Name: "m2", Memory: true, Expect: 3, GossipProfile: "lan", Seeds: []string{nodes[0].GossipAddr()}}
		nodes = append(nodes, openNode(t, last))
		require.NoError(t, core.Sleep(t.Context(), time.Minute))
		requireAllUp(t, nodes, 10*time.Second)
	})
}

// TestMemberThatAnswersIsNotRemoved blocks UDP, and then a member's gossip over TCP, so that memberlist declares it dead.
func TestMemberThatAnswersIsNotRemoved(t *testing.T) {
	t.Parallel()
	ringtest.Virtual(t, func(t *testing.T) {
		nodes := openMembers(t, 4, 4, func(_ int, cfg *Config) { cfg.ReapAfter = 30 * time.Second })
		require.NoError(t, core.Sleep(t.Context(), 30*time.Second))
		ringtest.SetRoute(t, dropUDP)
		require.NoError(t, core.Sleep(t.Context(), 10*time.Second))
		meshPorts := map[int]bool{}
		for _, n := range nodes {
			meshPorts[int(netip.MustParseAddrPort(n.MeshAddr()).Port())] = true
		}
		ringtest.SetRoute(t, func(p simnet.Packet) (time.Duration, bool) {
			return ringtest.LinkDelay, meshPorts[p.Port] || p.From != "m3" && p.To != "m3"
		})
		require.NoError(t, core.Sleep(t.Context(), 2*time.Minute))
		require.Equal(t, 4, nodes[0].Health().Members)
		requireAllUp(t, nodes, 10*time.Second)

		require.NoError(t, nodes[3].Close()) // memberlist does not report it a second time.
		require.NoError(t, core.Sleep(t.Context(), time.Minute))
		require.Equal(t, 3, nodes[0].Health().Members)
	})
}

// TestSilentMemberIsDownPromptly cuts a member off without closing its connections, as a power failure does.
func TestSilentMemberIsDownPromptly(t *testing.T) {
	t.Parallel()
	for name, udp := range map[string]bool{"with UDP": true, "without UDP": false} {
		ringtest.RunVirtual(t, name, func(t *testing.T) {
			var off atomic.Bool
			nodes := openLAN(t, 3)
			require.NoError(t, core.Sleep(t.Context(), 30*time.Second))
			ringtest.SetRoute(t, func(p simnet.Packet) (time.Duration, bool) {
				cut := off.Load() && (p.From == "m2" || p.To == "m2")
				return ringtest.LinkDelay, !cut && (udp || !p.Datagram)
			})
			for range 100 {
				put(t, nodes[0], "k", "v")
				require.NoError(t, core.Sleep(t.Context(), 100*time.Millisecond))
			}
			off.Store(true)
			for ctx := ringtest.Within(t, 3*time.Second); conditions(nodes[0])["m2"] != "down"; {
				put(t, nodes[0], "k", "v")
				require.NoError(t, core.Sleep(ctx, 100*time.Millisecond))
			}
			off.Store(false)
		})
	}
}
