package gossip

import (
	"net"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/memberlist"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/internal/testutil/virtual"
)

// gatedDialer holds every dial until a number of them are in progress.
type gatedDialer struct {
	*transport
	mu      sync.Mutex
	missing int
	open    chan struct{}
}

func (d *gatedDialer) DialAddressTimeout(a memberlist.Address, timeout time.Duration) (net.Conn, error) {
	d.mu.Lock()
	if d.missing--; d.missing == 0 {
		close(d.open)
	}
	d.mu.Unlock()
	select {
	case <-d.open:
	case <-d.ctx.Done():
	}
	return d.transport.DialAddressTimeout(a, timeout)
}

// TestSeedsAreJoinedConcurrently checks that a seed that does not respond delays no other seed.
func TestSeedsAreJoinedConcurrently(t *testing.T) {
	t.Parallel()
	a, b := start(t, testConfig("a")), start(t, testConfig("b"))
	c := startOver(t, testConfig("c", a, b), func(w *transport) memberlist.NodeAwareTransport {
		return &gatedDialer{transport: w, missing: 2, open: make(chan struct{})}
	})
	waitConverged(t, time.Minute, a, b, c)
}

// startWithoutRejoin starts a member that runs only its first rejoin round.
func startWithoutRejoin(t *testing.T, c Config) (*peer, *partitioner) {
	t.Helper()
	c.RejoinInterval = 24 * time.Hour
	var cut *partitioner
	p := startOver(t, c, func(w *transport) memberlist.NodeAwareTransport {
		cut = &partitioner{transport: w}
		return cut
	})
	return p, cut
}

// TestReconnectAfterPartition checks that two sides that have declared each other dead do not wait for a
// rejoin round.
func TestReconnectAfterPartition(t *testing.T) { virtual.Test(t, testReconnectAfterPartition) }

func testReconnectAfterPartition(t *testing.T) {
	a, cutA := startWithoutRejoin(t, testConfig("a"))
	b, cutB := startWithoutRejoin(t, testConfig("b"))
	eventually(t, time.Minute, "b joins a", func() bool {
		_, err := b.Join([]string{a.Self().GossipAddr})
		return err == nil
	})
	waitConverged(t, time.Minute, a, b)
	cutA.set(func(string) bool { return true })
	cutB.set(func(string) bool { return true })
	eventually(t, time.Minute, "each considers the other dead", func() bool { return a.states()["b"] == Dead && b.states()["a"] == Dead })
	cutA.set(nil)
	cutB.set(nil)
	waitConverged(t, time.Minute, a, b)
}

// TestReconnectToRestartedMember checks that a member that restarts at its address is found even if it has
// no seeds.
func TestReconnectToRestartedMember(t *testing.T) {
	t.Parallel()
	a, _ := startWithoutRejoin(t, testConfig("a"))
	b := start(t, testConfig("b", a))
	waitConverged(t, time.Minute, a, b)
	c := testConfig("b")
	c.BindAddr, c.Boot = b.Self().GossipAddr, 2
	require.NoError(t, b.Close())
	waitConverged(t, time.Minute, a, start(t, c))
}

// TestReconnectToForgottenMember checks that a dead member is found at its address once memberlist has
// forgotten it. Until then memberlist's own gossip may find it too. Here memberlist has never heard of the
// member, and no rejoin round is due, so only reconnect can.
func TestReconnectToForgottenMember(t *testing.T) {
	t.Parallel()
	for name, boot := range map[string]uint64{"partition has healed": 1, "member has restarted": 2} {
		t.Run(name, func(t *testing.T) {
			c := testConfig("b")
			c.Boot = boot
			a, _ := startWithoutRejoin(t, testConfig("a"))
			b, _ := startWithoutRejoin(t, c)
			<-a.SeedsTried()
			dead := b.Self()
			dead.Boot = 1
			a.Gossip.mu.Lock()
			a.table.set(dead, time.Now())
			a.table.markDead(&dead, time.Now())
			a.Gossip.mu.Unlock()
			waitConverged(t, time.Minute, a, b)
		})
	}
}

// TestTableKeepsReturning checks that a returning incarnation takes over when its predecessor is declared
// dead, in whichever order the two were seen. Two restarted members may need each other to be admitted.
func TestTableKeepsReturning(t *testing.T) {
	old, next, crashed := testNode("a", 1), testNode("a", 2), testNode("a", 3)
	next.Returning, crashed.Returning = true, true
	for _, order := range [][]Node{{old, next, crashed}, {next, old, crashed}} {
		tb := newTable()
		for _, n := range order {
			tb.set(n, testTime)
		}
		require.False(t, tb.markDead(&crashed, testTime))
		require.Empty(t, tb.returning(), "the predecessor still responds")
		require.True(t, tb.recordPing(&old, false, testTime))
		require.Len(t, tb.returning(), 1)
		require.Equal(t, next.Boot, tb.returning()[0].Boot)

		require.True(t, tb.markDead(&old, testTime))
		require.Equal(t, Suspect, tb.state("a"))
		require.Equal(t, 1, tb.liveCount())
		require.Empty(t, tb.returning())
		require.True(t, tb.recordPing(&next, true, testTime))
		require.Equal(t, Alive, tb.state("a"))
		require.True(t, tb.markDead(&next, testTime))
		require.Equal(t, Dead, tb.state("a"))
		require.Zero(t, tb.liveCount())
	}
}

func TestTableBoundsWaiting(t *testing.T) {
	tb := newTable()
	tb.set(testNode("a", 1), testTime)
	for boot := range uint64(2 * maxWaiting) {
		n := testNode("a", 2+boot)
		n.Returning = true
		require.False(t, tb.set(n, testTime))
	}
	require.Len(t, tb.nodes[testID("a")].waiting, maxWaiting)
	require.True(t, tb.markDead(incarnation("a", 1), testTime))
	require.EqualValues(t, 1+2*maxWaiting, tb.nodes[testID("a")].Boot, "the most recent one takes over")
}

// TestReconnectIsRateLimited checks that a member is joined at most once per rejoin interval while it is
// suspect, however often its state changes, and once more when it is declared dead.
func TestReconnectIsRateLimited(t *testing.T) {
	g := &Gossip{table: newTable(), interval: time.Minute, self: Node{GossipAddr: "self:1"}}
	n := testNode("a", 1)
	n.Role, n.GossipAddr = RoleMember, "a:1"
	g.table.set(n, testTime)
	require.Empty(t, g.reconnectTargets(testTime))
	g.table.recordPing(&n, false, testTime)
	require.Len(t, g.reconnectTargets(testTime), 1)

	g.table.nodes[n.ID].contacted = testTime
	later := testTime.Add(time.Second)
	g.table.recordPing(&n, true, later)
	g.table.recordPing(&n, false, later)
	require.Empty(t, g.reconnectTargets(later))
	require.Len(t, g.reconnectTargets(testTime.Add(time.Minute)), 1)
	g.table.markDead(&n, later)
	require.Len(t, g.reconnectTargets(later), 1)
}
