package chord

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
	"github.com/chord-plugin/chord-plugin/internal/testutil/simnet"
)

// TestMemberWithBlockedMeshIsAvoided blocks the mesh of the first member, which keeps gossiping.
func TestMemberWithBlockedMeshIsAvoided(t *testing.T) {
	t.Parallel()
	ringtest.Virtual(t, func(t *testing.T) {
		nodes, meshPorts := openRing(t, 3), map[int]bool{}
		for _, n := range nodes {
			meshPorts[int(netip.MustParseAddrPort(n.MeshAddr()).Port())] = true
		}
		ringtest.SetRoute(t, func(p simnet.Packet) (time.Duration, bool) {
			return ringtest.LinkDelay, !meshPorts[p.Port] || p.From != "m0" && p.To != "m0"
		})
		client := openNode(t, Config{Name: "c", Role: RoleClient, Seeds: []string{nodes[1].GossipAddr()}})
		require.NoError(t, core.Sleep(t.Context(), 30*time.Second))
		put(t, client, "k", "v")
		blocked := nodes[0].ID().Node()
		for _, n := range []*Node{nodes[1], nodes[2], client} {
			require.True(t, n.core.Peers.Avoided(blocked), n.cfg.Name)
			require.True(t, n.core.Peers.Alive(blocked), "nobody may remove it as dead")
		}
		ringtest.SetRoute(t, func(simnet.Packet) (time.Duration, bool) { return ringtest.LinkDelay, true })
		eventually(t, func() bool { return !client.core.Peers.Avoided(blocked) }, "the member is used again")
	})
}

// TestNodesWithoutARingNameTheMTU drops large packets between two founders that wait for a third. Gossip works. The mesh
// either cannot connect, as with TLS, or fails only with larger messages.
func TestNodesWithoutARingNameTheMTU(t *testing.T) {
	t.Parallel()
	for name, largest := range map[string]int{"no connection": -1, "only small packets": 1400} {
		t.Run(name, func(t *testing.T) {
			ringtest.Virtual(t, func(t *testing.T) {
				const meshPort = 7200
				ringtest.SetRoute(t, func(p simnet.Packet) (time.Duration, bool) {
					return ringtest.LinkDelay, p.Port < meshPort || p.Port > meshPort+1 || len(p.Data) <= largest
				})
				nodes := openMembers(t, 2, 3, func(i int, cfg *Config) { cfg.MeshAddr = fmt.Sprint("127.0.0.1:", meshPort+i) })
				for _, n := range nodes {
					eventually(t, func() bool { return strings.Contains(problems(t, n), "MTU") }, "%s names the MTU", n.cfg.Name)
				}
				ringtest.SetRoute(t, func(simnet.Packet) (time.Duration, bool) { return ringtest.LinkDelay, true })
				for _, n := range nodes {
					eventually(t, func() bool { return problems(t, n) == "" }, "the problem of %s ends", n.cfg.Name)
				}
			})
		})
	}
}
