package mesh

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"net/netip"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/internal/testutil/virtual"
)

// namedPeer is a member b that advertises the name b.test, and a member a that knows b's IP address from gossip.
type namedPeer struct {
	t *testing.T
	// byName and byIP stand for a's dials of b's name and of its IP address.
	byName, byIP func(ctx context.Context) (net.Conn, error)
	// certified is the name in b's certificate.
	certified string
	ca        *authority
	a, b      *Mesh
}

func newNamedPeer(t *testing.T) *namedPeer {
	n := &namedPeer{t: t, certified: "b.test", ca: newAuthority(t)}
	n.byName, n.byIP = n.reach, n.reach
	return n
}

func (n *namedPeer) config(name, certified string) Config {
	der, key, err := n.ca.Issue(func(c *x509.Certificate) { c.DNSNames = []string{certified} })
	require.NoError(n.t, err)
	cfg := testConfig(name)
	cfg.TLS = n.ca.config(n.t, "127.0.0.1")
	cfg.TLS.Certificates = []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: key}}
	return cfg
}

func (n *namedPeer) reach(ctx context.Context) (net.Conn, error) {
	return n.a.cfg.Env.Network.Dial(ctx, n.b.Addr())
}

// stranger returns a dial that leads to a third node.
func (n *namedPeer) stranger(certified string) func(context.Context) (net.Conn, error) {
	c := newMesh(n.t, n.config("c", certified))
	return func(ctx context.Context) (net.Conn, error) { return n.a.cfg.Env.Network.Dial(ctx, c.Addr()) }
}

func silence(ctx context.Context) (net.Conn, error) {
	<-ctx.Done()
	return nil, ctx.Err()
}

// dial starts both members, and tells a about b.
func (n *namedPeer) dial() {
	cfgB := n.config("b", n.certified)
	cfgB.AdvertiseAddr = "b.test:7947"
	n.b = newMesh(n.t, cfgB)
	cfgA := n.config("a", "a.test")
	cfgA.Dialer = func(ctx context.Context, addr string) (net.Conn, error) {
		switch addr {
		case "b.test:7947":
			return n.byName(ctx)
		case "127.0.0.2:7947":
			return n.byIP(ctx)
		}
		return silence(ctx)
	}
	n.a = newMesh(n.t, cfgA, func(m *Mesh) {
		m.LocateWith(func(ring.ID) []netip.Addr { return []netip.Addr{netip.MustParseAddr("127.0.0.2")} })
	})
	n.a.HandlePeers([]Peer{n.b.self()})
}

func TestNamedPeerIsReachedWhateverDNSDoes(t *testing.T) {
	for name, arrange := range map[string]func(*namedPeer){
		"no record": func(n *namedPeer) {
			n.byName = func(context.Context) (net.Conn, error) { return nil, &net.DNSError{IsNotFound: true} }
		},
		"silence":                     func(n *namedPeer) { n.byName = silence },
		"record of another node":      func(n *namedPeer) { n.byName = n.stranger("c.test") },
		"the same, with one wildcard": func(n *namedPeer) { n.byName = n.stranger("b.test") },
		"a working name is preferred": func(n *namedPeer) {
			n.byIP = func(ctx context.Context) (net.Conn, error) {
				n.t.Error("dialed the address of gossip")
				return silence(ctx)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			virtual.Test(t, func(t *testing.T) {
				n := newNamedPeer(t)
				arrange(n)
				began := time.Now()
				n.dial()
				eventually(t, func() bool { return n.a.Connected(n.b.node) }, "connected")
				require.Less(t, time.Since(began), 2*headStart)
			})
		})
	}
}

// A name that takes longer than its head start still works if gossip's address leads to another node.
func TestSlowNameBeatsWrongAddress(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		n := newNamedPeer(t)
		n.byIP = n.stranger("c.test")
		n.byName = func(ctx context.Context) (net.Conn, error) {
			select {
			case <-time.After(4 * headStart):
				return n.reach(ctx)
			case <-ctx.Done():
				return nil, ctx.Err()
			}
		}
		n.dial()
		eventually(t, func() bool { return n.a.Connected(n.b.node) }, "connected")
	})
}

func TestTLSVerifiesTheNameAtGossipsAddress(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		n := newNamedPeer(t)
		n.byName, n.certified = silence, "other.test"
		n.dial()
		eventually(t, func() bool { return contains(fmt.Sprint(n.a.Awaiting()), "other.test, not b.test") }, "refused")
		require.Empty(t, n.a.RoutingTable())
	})
}
