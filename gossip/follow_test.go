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

	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/internal/testutil/virtual"
)

// fakeDNS resolves every name to the addresses in ip, which spaces separate. It fails if there are none.
type fakeDNS struct {
	ip      atomic.Value
	lookups atomic.Int64
}

func (d *fakeDNS) lookup(context.Context, string) (ips []net.IP, err error) {
	defer d.lookups.Add(1)
	for ip := range strings.FieldsSeq(d.ip.Load().(string)) {
		ips = append(ips, net.ParseIP(ip))
	}
	if len(ips) == 0 {
		return nil, errors.New("no such host")
	}
	return ips, nil
}

// answer changes the addresses, and waits until the node has acted on them.
func (d *fakeDNS) answer(t *testing.T, ips string) {
	t.Helper()
	d.ip.Store(ips)
	lookups := d.lookups.Load()
	eventually(t, time.Minute, "the node resolves its name", func() bool { return d.lookups.Load() > lookups+2 })
}

// startNamed starts a node on 127.0.0.1 whose advertised name resolves to ip.
func startNamed(t *testing.T, c Config, ip string) (*peer, *fakeDNS) {
	dns := &fakeDNS{}
	dns.ip.Store(ip)
	c.AdvertiseAddr, c.lookupIP, c.RejoinInterval = "b.ring.test:0", dns.lookup, 100*time.Millisecond
	return start(t, c), dns
}

func TestMemberStartsWhileItsNameDoesNotResolve(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c, down := testConfig("b"), &fakeDNS{}
		down.ip.Store("")
		c.AdvertiseAddr, c.lookupIP = "b.ring.test:0", down.lookup
		_, err := New(c)
		require.ErrorContains(t, err, "no such host", "for a new node, it is probably a typo")

		c.RingID = ring.RingID(strings.Repeat("a", 32))
		b, dns := startNamed(t, c, "")
		require.Contains(t, b.Self().GossipAddr, "127.0.0.1:")
		dns.answer(t, "127.0.0.9") // as behind NAT
		require.Contains(t, b.Self().GossipAddr, "127.0.0.9:")
	})
}

func TestAdvertisedNameFollowsItsAddress(t *testing.T) {
	virtual.Test(t, testAdvertisedNameFollowsItsAddress)
}

func testAdvertisedNameFollowsItsAddress(t *testing.T) {
	a := start(t, testConfig("a"))
	b, dns := startNamed(t, testConfig("b", a), "127.0.0.9") // a stale record
	before := b.Self()
	eventually(t, time.Minute, "a cannot reach b", func() bool {
		return slices.ContainsFunc(a.seen("b"), func(s State) bool { return s != Alive })
	})

	dns.answer(t, "")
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

// A resolver with a stale cache, or a name that now belongs to this node's replacement, must not take a node
// away from the address at which it listens.
func TestNodeStaysWhereItListens(t *testing.T) {
	b, dns := startNamed(t, testConfig("b"), "127.0.43.9")
	dns.answer(t, "127.0.0.1")
	before := b.Self()
	dns.answer(t, "127.0.43.9")
	require.Equal(t, before, b.Self())
	require.Contains(t, b.log.String(), "does not listen at 127.0.43.9")
}

// If only the query for A records fails, the resolver returns the AAAA records without an error. Both come back
// in later answers, so a node that moved would stay there.
func TestPartialAnswerDoesNotChangeAddressFamily(t *testing.T) {
	b, dns := startNamed(t, testConfig("b"), "127.0.43.9 2001:db8::9")
	before := b.Self()
	dns.answer(t, "2001:db8::9") // b has no peers, so it sends nothing
	dns.answer(t, "127.0.43.9 2001:db8::9")
	require.Equal(t, before, b.Self())
}

func TestMoveSkipsUnusableAddresses(t *testing.T) {
	b, dns := startNamed(t, testConfig("b"), "127.0.43.9")
	b.isolated.Store(true)
	dns.answer(t, "0.0.0.0 127.0.0.1")
	require.True(t, strings.HasPrefix(b.Self().GossipAddr, "127.0.0.1:"), b.Self().GossipAddr)
	require.False(t, b.isolated.Load(), "a warning about the previous address still hides send errors")
}

func TestMoveIsRefused(t *testing.T) {
	g := &Gossip{table: newTable(), advertise: hostPort{net.ParseIP("10.0.0.1"), 7946}}
	to := hostPort{net.ParseIP("10.0.0.2"), 7946}
	require.NoError(t, g.checkMove(to))
	require.ErrorContains(t, g.checkMove(hostPort{net.ParseIP("127.0.1.1"), 7946}), "other machines cannot reach")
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
