package gossip

import (
	"context"
	"errors"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// fakeDNS resolves every name to one address, or fails if that is empty.
type fakeDNS struct {
	ip      atomic.Value
	lookups atomic.Int64
}

func (d *fakeDNS) lookup(context.Context, string) ([]net.IP, error) {
	defer d.lookups.Add(1)
	if ip := d.ip.Load().(string); ip != "" {
		return []net.IP{net.ParseIP(ip)}, nil
	}
	return nil, errors.New("no such host")
}

// startNamed starts a node on 127.0.0.1 whose advertised name resolves to ip.
func startNamed(t *testing.T, c Config, ip string) (*peer, *fakeDNS) {
	dns := &fakeDNS{}
	dns.ip.Store(ip)
	c.AdvertiseAddr, c.lookupIP, c.RejoinInterval = "b.ring.test:0", dns.lookup, 100*time.Millisecond
	return start(t, c), dns
}

func TestAdvertisedNameFollowsItsAddress(t *testing.T) {
	a := start(t, testConfig("a"))
	b, dns := startNamed(t, testConfig("b", a), "127.0.0.9") // a stale record
	before := b.Self()
	eventually(t, time.Minute, "a cannot reach b", func() bool {
		return slices.ContainsFunc(a.seen("b"), func(s State) bool { return s != Alive })
	})

	dns.ip.Store("")
	lookups := dns.lookups.Load()
	eventually(t, time.Minute, "lookups fail", func() bool { return dns.lookups.Load() > lookups+2 })
	require.Equal(t, before.GossipAddr, b.Self().GossipAddr)

	dns.ip.Store("127.0.0.1")
	eventually(t, time.Minute, "a reaches b at its new address", func() bool {
		n := a.Members()[1]
		return n.State == Alive && strings.HasPrefix(n.GossipAddr, "127.0.0.1:") && a.ping(&n)
	})
	after := a.Members()[1]
	require.True(t, after.sameIncarnation(&before), "a new incarnation would look like a copy of the data directory")

	require.NoError(t, b.SetHTTPAddr("127.0.0.1:8500"))
	eventually(t, time.Minute, "updates still spread", func() bool { return a.Members()[1].HTTPAddr != "" })
	waitConverged(t, time.Minute, a, b)
	require.NoError(t, b.CheckConflicts())
}

func TestMoveIsRefused(t *testing.T) {
	g := &Gossip{table: newTable(), advertise: hostPort{net.ParseIP("10.0.0.1"), 7946}, self: Node{Level: moveLevel}}
	to := hostPort{net.ParseIP("10.0.0.2"), 7946}
	require.NoError(t, g.checkMove(to))
	require.ErrorContains(t, g.checkMove(hostPort{net.ParseIP("127.0.1.1"), 7946}), "other machines cannot reach")
	g.table.set(Node{ID: testID("old"), Name: "old", Level: moveLevel - 1}, testTime)
	require.ErrorContains(t, g.checkMove(to), "restart this node")
}

func TestTableIgnoresPreviousAddress(t *testing.T) {
	old := Node{ID: testID("b"), Boot: 2, GossipAddr: "10.0.0.1:1"}
	moved := old
	moved.GossipAddr, moved.moves = "10.0.0.2:1", 1
	require.Equal(t, moved.moves, movesOf(moved.listName()))

	nodes := newTable()
	nodes.set(old, testTime)
	nodes.recordPing(&old, false, testTime)
	require.True(t, nodes.set(moved, testTime))
	require.False(t, nodes.set(old, testTime))
	require.False(t, nodes.recordPing(&old, false, testTime))
	require.False(t, nodes.markDead(&old, testTime))
	moved.State = Alive
	require.Equal(t, []Node{moved}, nodes.list())

	// A restarted member moves while it waits for its previous incarnation to be declared dead.
	previous := Node{ID: old.ID, Boot: 1}
	old.Returning, moved.Returning = true, true
	nodes = newTable()
	for _, n := range []Node{previous, old, moved, old} {
		nodes.set(n, testTime)
	}
	nodes.markDead(&old, testTime)
	nodes.markDead(&previous, testTime)
	require.Equal(t, moved.GossipAddr, nodes.list()[0].GossipAddr)
}

// A node that dies around a move is unknown to the new memberlist, and must be declared dead all the same.
func TestOrphanIsDeclaredDead(t *testing.T) {
	a := start(t, testConfig("a"))
	orphan := Node{ID: testID("orphan"), Name: "orphan", Role: RoleClient, GossipAddr: a.Self().GossipAddr}
	long := time.Now().Add(-time.Hour)
	a.Gossip.mu.Lock()
	a.table.set(orphan, long)
	a.table.recordPing(&orphan, false, long)
	a.Gossip.mu.Unlock()
	require.True(t, a.rejoinOrphans(long))
	require.Equal(t, Dead, a.states()["orphan"])
	require.False(t, a.rejoinOrphans(long))
}
