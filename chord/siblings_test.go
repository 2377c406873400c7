package chord

import (
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
	"github.com/chord-plugin/chord-plugin/internal/testutil/simnet"
)

var siblingNames = []string{"m0", "m1", "m2"}

// openSiblings returns a ring of three siblings, which have started in the order of their names and are ready.
func openSiblings(t *testing.T) []*Node {
	nodes := openMembers(t, 3, 3, func(_ int, cfg *Config) {
		require.NoError(t, core.Sleep(t.Context(), 10*time.Millisecond))
		cfg.GossipProfile, cfg.Memory, cfg.DataDir = "lan", false, t.TempDir()
	})
	for _, n := range nodes {
		n.health.SetSiblings(siblingNames)
		eventually(t, func() bool { return n.Health().Ready() }, "the sibling is ready")
	}
	return nodes
}

func readyNames(nodes ...*Node) string {
	var names []string
	for _, n := range nodes {
		if n.Health().Ready() {
			names = append(names, n.cfg.Name)
		}
	}
	return strings.Join(names, " ")
}

// requireReady checks for a while that exactly the named nodes are ready.
func requireReady(t *testing.T, want string, nodes ...*Node) {
	t.Helper()
	for range 300 {
		require.Equal(t, want, readyNames(nodes...))
		require.NoError(t, core.Sleep(t.Context(), 100*time.Millisecond))
	}
}

// cutLink loses the packets between two nodes until the result is set to false.
func cutLink(t *testing.T, a, b string) *atomic.Bool {
	cut := new(atomic.Bool)
	cut.Store(true)
	ringtest.SetRoute(t, func(p simnet.Packet) (time.Duration, bool) {
		between := (p.From == a && p.To == b) || (p.From == b && p.To == a)
		return ringtest.LinkDelay, !between || !cut.Load()
	})
	return cut
}

func TestOneEndOfABrokenLinkIsNotReady(t *testing.T) {
	t.Parallel()
	ringtest.Virtual(t, func(t *testing.T) {
		nodes := openSiblings(t)
		cut := cutLink(t, "m0", "m1")
		require.NoError(t, core.Sleep(t.Context(), 45*time.Second))
		requireReady(t, "m0 m2", nodes...)
		cut.Store(false)
		eventually(t, func() bool { return readyNames(nodes...) == "m0 m1 m2" }, "the link is back")
	})
}

// A rollout stops the next sibling as soon as the restarted one is ready, however briefly.
func TestRestartedSiblingIsNeverReadyBehindARelay(t *testing.T) {
	t.Parallel()
	ringtest.Virtual(t, func(t *testing.T) {
		nodes := openSiblings(t)
		require.NoError(t, nodes[0].Close())
		cutLink(t, "m0", "m1")
		cfg := nodes[0].cfg
		cfg.Seeds = []string{nodes[2].GossipAddr()}
		restarted := openNode(t, cfg)
		restarted.health.SetSiblings(siblingNames)
		requireReady(t, "", restarted)
		require.Contains(t, restarted.Health().NotReady, "no direct link")
		requireReady(t, "m1 m2", nodes[1:]...)
	})
}

func TestSiblingsStayReadyWhenTheOldestIsLost(t *testing.T) {
	t.Parallel()
	ringtest.Virtual(t, func(t *testing.T) {
		nodes := openSiblings(t)
		ringtest.SetRoute(t, func(p simnet.Packet) (time.Duration, bool) {
			return ringtest.LinkDelay, p.From != "m0" && p.To != "m0"
		})
		requireReady(t, "m1 m2", nodes[1:]...)
	})
}

func TestLaterRingOfSiblingsIsNotReady(t *testing.T) {
	t.Parallel()
	ringtest.Virtual(t, func(t *testing.T) {
		nodes := openSiblings(t)
		for _, n := range nodes {
			require.NoError(t, n.Close())
		}
		later := openNode(t, Config{Name: "m0", Memory: true, Expect: 1, GossipProfile: "lan"})
		later.health.SetSiblings(siblingNames)
		waitReady(t, later)
		restart := func(n *Node, seeds ...string) *Node {
			cfg := n.cfg
			cfg.Seeds = seeds
			n = openNode(t, cfg)
			n.health.SetSiblings(siblingNames)
			return n
		}
		first := restart(nodes[1], later.GossipAddr())
		requireReady(t, "m0", later, first) // The earlier ring cannot serve yet.
		second := restart(nodes[2], later.GossipAddr(), first.GossipAddr())
		require.NoError(t, core.Sleep(t.Context(), 30*time.Second))
		requireReady(t, "m1 m2", later, first, second)
		require.Contains(t, problems(t, later), "delete the volumes and pods of m0")

		later.health.SetSiblings(siblingNames[:1])
		eventually(t, func() bool { return later.Health().Ready() }, "the others were scaled away")
	})
}

func TestReplacementNodeAcceptsAnyIntendedSize(t *testing.T) {
	ringtest.Virtual(t, func(t *testing.T) {
		old := openRing(t, 2)[1]
		i := &Instance{cfg: old.cfg, node: old}
		i.SetIntendedMembers(3)
		next, err := i.reopen(old)
		require.NoError(t, err)
		require.NoError(t, next.Close())
	})
}
