package cluster

import (
	"bufio"
	"fmt"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// TestNetwork partitions and delays two members. This process plays the first, and an echo server plays the second.
func TestNetwork(t *testing.T) {
	c, err := New(Config{Binary: "x", Dir: t.TempDir(), Members: 3, Proxied: true})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	a, b := c.Members[0], c.Members[1]
	a.Attach(os.Getpid())
	gossipOfA, _ := a.Advertised()
	gossipOfB, meshOfB := b.Advertised()
	require.Contains(t, strings.Join(a.Args(), " "), gossipOfB, "other members must be reached through their proxies")

	packets, err := net.ListenPacket("udp", b.GossipAddr)
	require.NoError(t, err)
	t.Cleanup(func() { packets.Close() })
	mesh, err := net.Listen("tcp", b.MeshAddr)
	require.NoError(t, err)
	t.Cleanup(func() { mesh.Close() })
	go func() {
		for {
			conn, err := mesh.Accept()
			if err != nil {
				return
			}
			go func() {
				defer conn.Close()
				for lines := bufio.NewScanner(conn); lines.Scan(); {
					fmt.Fprintln(conn, lines.Text())
				}
			}()
		}
	}()

	const soon, never = 5 * time.Second, 100 * time.Millisecond
	dial := func() (net.Conn, *bufio.Reader) {
		conn, err := net.Dial("tcp", meshOfB)
		require.NoError(t, err)
		t.Cleanup(func() { conn.Close() })
		return conn, bufio.NewReader(conn)
	}
	echo := func(conn net.Conn, r *bufio.Reader, want string, timeout time.Duration) error {
		require.NoError(t, conn.SetReadDeadline(time.Now().Add(timeout)))
		line, err := r.ReadString('\n')
		if err == nil {
			require.Equal(t, want+"\n", line)
		}
		return err
	}
	from, err := net.ListenPacket("udp", a.GossipAddr)
	require.NoError(t, err)
	t.Cleanup(func() { from.Close() })
	to, err := net.ResolveUDPAddr("udp", gossipOfB)
	require.NoError(t, err)
	packet := func(text string, timeout time.Duration) error {
		_, err := from.WriteTo([]byte(text), to)
		require.NoError(t, err)
		require.NoError(t, packets.SetReadDeadline(time.Now().Add(timeout)))
		buf := make([]byte, 64)
		n, sender, err := packets.ReadFrom(buf)
		if err == nil {
			require.Equal(t, text, string(buf[:n]))
			require.Equal(t, gossipOfA, sender.String(), "the packet must come from the sender's advertised address")
		}
		return err
	}

	before, beforeLines := dial()
	fmt.Fprintln(before, "one")
	require.NoError(t, echo(before, beforeLines, "one", soon))
	require.NoError(t, packet("one", soon))

	c.Network.Cut([]*Member{a}, []*Member{b})
	fmt.Fprintln(before, "two")
	during, duringLines := dial()
	fmt.Fprintln(during, "three")
	require.Error(t, echo(before, beforeLines, "two", never), "connection opened before the partition")
	require.Error(t, echo(during, duringLines, "three", never), "connection opened during the partition")
	require.Error(t, packet("two", never))

	c.Network.Cut([]*Member{a, b}) // now only the third member is isolated
	require.NoError(t, echo(before, beforeLines, "two", soon), "TCP data must arrive once the partition heals")
	require.NoError(t, echo(during, duringLines, "three", soon))
	require.NoError(t, packet("three", soon))

	c.Network.Cut([]*Member{b})
	require.Error(t, packet("four", never))
	c.Network.Heal()
	require.NoError(t, packet("five", soon))

	const oneWay = 20 * time.Millisecond
	c.Network.DelayBetween(a, c.Members[2], time.Hour) // must not affect the link to b
	c.Network.DelayBetween(b, a, oneWay)
	start := time.Now()
	fmt.Fprintln(before, "six")
	require.NoError(t, echo(before, beforeLines, "six", soon))
	require.GreaterOrEqual(t, time.Since(start), 2*oneWay)
	start = time.Now()
	require.NoError(t, packet("six", soon))
	require.GreaterOrEqual(t, time.Since(start), oneWay)
}
