package chord

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// TestReplacementStaysInItsRing replaces a node while another ring has the address of its former peer.
func TestReplacementStaysInItsRing(t *testing.T) {
	ringtest.Virtual(t, func(t *testing.T) {
		nodes, _ := startRing(t, time.Hour, "a", "b")
		old, addr := nodes[0].Node(), nodes[1].GossipAddr()
		other := Config{Name: "x", DataDir: t.TempDir(), Expect: 1}
		x := openNode(t, other)
		waitReady(t, x)
		require.NoError(t, x.Close())
		require.NoError(t, nodes[1].Close())
		other.GossipAddr = addr
		waitReady(t, openNode(t, other))

		old.core.FailRemoved("the test says so")
		eventually(t, func() bool { return nodes[0].Node() != old }, "the node is replaced")
		<-time.After(10 * time.Second)
		require.Empty(t, status(t, nodes[0].Node()).RingID)
	})
}

// TestFounderWithoutSeedsFindsItsRing restarts a founder that stopped between its vote and the result.
func TestFounderWithoutSeedsFindsItsRing(t *testing.T) {
	ringtest.Virtual(t, func(t *testing.T) {
		a, b := newMemberDir(t), newMemberDir(t)
		conf := ringtest.Configuration()
		conf.New.Members = []ring.Member{a.member("a"), b.member("b")}
		conf.Sort()
		require.NoError(t, b.store.Install(conf))
		for _, s := range []memberDir{a, b} {
			s.accept(t, conf)
			require.NoError(t, s.store.Close())
		}
		first := openNode(t, Config{Name: "a", DataDir: a.dir, Expect: 2})
		openNode(t, Config{Name: "b", DataDir: b.dir, Expect: 2, Seeds: []string{first.GossipAddr()}})
		waitReady(t, first)
	})
}
