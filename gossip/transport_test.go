package gossip

import (
	"fmt"
	"net"
	"testing"
	"time"

	"github.com/hashicorp/memberlist"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/internal/testutil/virtual"
)

func TestCloseEndsOpenConnections(t *testing.T) { virtual.Test(t, testCloseEndsOpenConnections) }

func testCloseEndsOpenConnections(t *testing.T) {
	c := testConfig("a")
	c.Profile = "wan" // where memberlist itself would wait for 30 s
	a := start(t, c)
	other := virtual.Network(t, "other")
	hung, err := other.Dial(t.Context(), a.Self().GossipAddr)
	require.NoError(t, err)
	defer hung.Close()
	silent, err := other.Listen("127.0.0.1:0") // accepts connections and never responds
	require.NoError(t, err)
	defer silent.Close()
	joined := make(chan error, 1)
	go func() {
		_, err := a.Join([]string{silent.Addr().String()})
		joined <- err
	}()
	eventually(t, 5*time.Second, "both connections are open", func() bool {
		a.transport.mu.Lock()
		defer a.transport.mu.Unlock()
		return len(a.transport.open) == 2
	})
	begin := time.Now()
	require.NoError(t, a.Close())
	require.Zero(t, time.Since(begin))
	require.Error(t, <-joined)
	require.Empty(t, a.transport.open)
	_, err = a.transport.DialAddressTimeout(memberlist.Address{Addr: silent.Addr().String()}, time.Second)
	require.Error(t, err)
	require.NoError(t, a.Close(), "again")
}

func TestBlockedNodesAreBoundedAndExpire(t *testing.T) {
	a := start(t, testConfig("a"))
	now := time.Now()
	for i := range maxBlocked + 5 {
		a.transport.block(fmt.Sprint(i), fmt.Sprintf("192.0.2.1:%d", i+1), now.Add(time.Hour))
	}
	require.Len(t, a.transport.blocked, maxBlocked)
	require.True(t, a.transport.isBlocked("0"))
	require.True(t, a.transport.drops("192.0.2.1:1", now))
	require.False(t, a.transport.drops("192.0.2.1:1", now.Add(2*time.Hour)))
	a.transport.unblock("192.0.2.1:1")
	require.False(t, a.transport.isBlocked("0"))
	require.False(t, a.transport.drops("192.0.2.1:1", now))
	a.transport.block("old", "192.0.2.2:1", now.Add(-time.Hour))
	require.False(t, a.transport.isBlocked("old"))
}

func TestTooManyNodesAreRefused(t *testing.T) {
	a := start(t, testConfig("a"))
	peerOf := func(i int) *memberlist.Node {
		n := Node{ID: testID(fmt.Sprint(i)), Name: fmt.Sprint(i), Role: RoleClient, Boot: 1}
		meta, err := encodeMeta(&n)
		require.NoError(t, err)
		return &memberlist.Node{Name: n.listName(), Addr: net.IPv4(192, 0, 2, 1), Port: uint16(i + 1), Meta: meta}
	}
	a.Gossip.mu.Lock()
	for i := range MaxNodes {
		n, err := decodePeer(peerOf(i))
		require.NoError(t, err)
		a.table.set(n, testTime)
	}
	a.Gossip.mu.Unlock()
	h := delegate{a.Gossip}
	require.NoError(t, h.NotifyAlive(peerOf(7)), "a known node")
	require.ErrorIs(t, h.NotifyAlive(peerOf(MaxNodes)), ErrRefused)
	require.Contains(t, a.log.String(), "node limit reached")
}
