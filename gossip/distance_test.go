package gossip

import (
	"bytes"
	"fmt"
	"net"
	"testing"
	"time"

	"github.com/hashicorp/memberlist"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/internal/testutil/virtual"
)

func TestDistances(t *testing.T) {
	const ms = time.Millisecond
	var d distances
	require.Zero(t, d.roundTrip("a"))
	require.Equal(t, 2*maxRoundTrip, d.minStreamTimeout("a"))

	d.record("a", 80*ms)
	for range rttSamples - 1 {
		d.record("a", time.Minute)
	}
	require.Equal(t, 80*ms, d.roundTrip("a"), "delayed responses do not count")
	require.Equal(t, 160*ms, d.minStreamTimeout("a"))
	require.False(t, d.anyBeyond(100*ms))
	d.record("a", time.Minute)
	require.Equal(t, maxRoundTrip, d.roundTrip("a"))
	require.True(t, d.anyBeyond(100*ms))

	d.record("b", ms)
	d.record("c", 20*ms)
	require.Equal(t, 20*ms, d.roundTrip("unknown"))
	for i := range 2 * maxMeasured {
		d.record(fmt.Sprint(i), ms)
	}
	require.Len(t, d.samples, maxMeasured)
}

// farTransport delays everything that a node sends, and the responses to its connections.
type farTransport struct {
	*transport
	oneWay time.Duration
}

func (f farTransport) WriteToAddress(b []byte, a memberlist.Address) (time.Time, error) {
	b = bytes.Clone(b)
	time.AfterFunc(f.oneWay, func() {
		_, _ = f.transport.WriteToAddress(b, a) // UDP may lose packets
	})
	return time.Now(), nil
}

func (f farTransport) DialAddressTimeout(a memberlist.Address, timeout time.Duration) (net.Conn, error) {
	c, err := f.transport.DialAddressTimeout(a, timeout)
	if err != nil {
		return nil, err
	}
	tracked := c.(*conn)
	f.mu.Lock()
	defer f.mu.Unlock()
	tracked.Conn = farConn{tracked.Conn, 2 * f.oneWay}
	return c, nil
}

type farConn struct {
	net.Conn
	roundTrip time.Duration
}

func (c farConn) Write(b []byte) (int, error) {
	<-time.After(c.roundTrip)
	return c.Conn.Write(b)
}

// TestDistantNodesInLocalProfile checks that both kinds of probe succeed between nodes whose round trip is
// three times the profile's probe timeout.
func TestDistantNodesInLocalProfile(t *testing.T) {
	virtual.Test(t, testDistantNodesInLocalProfile)
}

func testDistantNodesInLocalProfile(t *testing.T) {
	const oneWay = 150 * time.Millisecond
	startFar := func(c Config) *peer {
		c.Profile, c.Keys = "local", [][]byte{bytes.Repeat([]byte{7}, 32)}
		return startOver(t, c, func(w *transport) memberlist.NodeAwareTransport { return farTransport{w, oneWay} })
	}
	a := startFar(testConfig("a"))
	b := startFar(testConfig("b", a))
	waitConverged(t, time.Minute, a, b)
	other := b.Self()
	eventually(t, time.Minute, "a ping is answered in time", func() bool { return a.ping(&other) })
	require.GreaterOrEqual(t, a.transport.distances.roundTrip(other.GossipAddr), 2*oneWay)

	// memberlist's fallback has 100 ms by the profile.
	eventually(t, time.Minute, "an exchange over TCP gets the time that it needs", func() bool {
		c, err := a.sender.DialAddressTimeout(memberlist.Address{Addr: other.GossipAddr}, time.Nanosecond)
		if err != nil {
			return false
		}
		defer c.Close()
		if c.SetDeadline(time.Now().Add(100*time.Millisecond)) != nil {
			return false
		}
		_, err = c.Write([]byte{pingKind})
		return err == nil
	})
	require.NotContains(t, a.log.String(), "network may be misconfigured")
}
