package mesh

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/internal/format/pki"
)

// authority is a test CA.
type authority struct{ *pki.Authority }

func newAuthority(t *testing.T) *authority {
	t.Helper()
	a, err := pki.NewAuthority()
	require.NoError(t, err)
	return &authority{a}
}

// config returns the TLS configuration of a node with a certificate from this CA.
func (ca *authority) config(t *testing.T, ip string) *tls.Config {
	t.Helper()
	der, key, err := ca.Issue(func(c *x509.Certificate) { c.IPAddresses = []net.IP{net.ParseIP(ip)} })
	require.NoError(t, err)
	pool := x509.NewCertPool()
	pool.AddCert(ca.Cert)
	return &tls.Config{Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: key}}, RootCAs: pool, ClientCAs: pool}
}

func TestTLS(t *testing.T) {
	ca := newAuthority(t)
	cfgA, cfgB := testConfig("a"), testConfig("b")
	cfgA.TLS, cfgB.TLS = ca.config(t, "127.0.0.1"), ca.config(t, "127.0.0.1")
	a, b := pair(t, cfgA, cfgB, echo)
	var p point
	require.NoError(t, a.Call(withTimeout(t, time.Minute), b.node, typeEcho, &point{X: 1, Value: make([]byte, 1<<20)}, &p))
	require.IsType(t, new(tls.Conn), a.RoutingTable()[b.cfg.ID].nc)
}

// TestTLSRefused checks that each side verifies the other and reports the problem.
func TestTLSRefused(t *testing.T) {
	ca, wrong := newAuthority(t), newAuthority(t)
	trusting := wrong.config(t, "127.0.0.1")
	trusting.RootCAs = ca.config(t, "127.0.0.1").RootCAs
	for _, tc := range []struct {
		name           string
		client, server *tls.Config
		atA, atB       string
	}{
		{"client from another CA", trusting, ca.config(t, "127.0.0.1"), "tls: ", "unknown authority"},
		{"server from another CA", ca.config(t, "127.0.0.1"), wrong.config(t, "127.0.0.1"), "unknown authority", "bad certificate"},
		{"server under another name", ca.config(t, "127.0.0.1"), ca.config(t, "127.0.0.2"), "127.0.0.2", "bad certificate"},
		{"plain client", nil, ca.config(t, "127.0.0.1"), "it may require TLS", "does not look like a TLS handshake"},
		{"plain server", ca.config(t, "127.0.0.1"), nil, "TLS", "the peer uses TLS"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			var logA, logB logBuffer
			a, b := testConfig("a"), testConfig("b")
			a.Logger, b.Logger, a.TLS, b.TLS = logA.logger(), logB.logger(), tc.client, tc.server
			mb := newMesh(t, b)
			ma := newMesh(t, a)
			ma.HandlePeers([]Peer{mb.self()})
			eventually(t, func() bool { return contains(logB.String(), "refused", tc.atB) }, "the listener says: "+tc.atB)
			eventually(t, func() bool { return contains(fmt.Sprint(ma.Awaiting()), tc.atA) }, "the dialer says: "+tc.atA)
			require.Empty(t, ma.RoutingTable())
			require.Empty(t, mb.RoutingTable())
		})
	}
}

// TestVouches checks that either end refuses a certificate that does not match its holder's claims.
func TestVouches(t *testing.T) {
	ca := newAuthority(t)
	for _, at := range []string{"dialer", "listener"} {
		t.Run(at, func(t *testing.T) {
			var logA, logB logBuffer
			a, b := testConfig("a"), testConfig("b")
			a.Logger, b.Logger, a.TLS, b.TLS = logA.logger(), logB.logger(), ca.config(t, "127.0.0.1"), ca.config(t, "127.0.0.1")
			strict := &b
			if at == "dialer" {
				strict = &a
			}
			strict.Vouches = func(cert *x509.Certificate, p Peer) error {
				return fmt.Errorf("%s is not a %s", cert.Subject.CommonName, p.Role)
			}
			mb := newMesh(t, b)
			ma := newMesh(t, a)
			ma.HandlePeers([]Peer{mb.self()})
			eventually(t, func() bool { return contains(logB.String(), "refused", "node is not a member") }, "the listener says why")
			eventually(t, func() bool { return contains(fmt.Sprint(ma.Awaiting()), "node is not a member") }, "the dialer says why")
			require.Empty(t, ma.RoutingTable())
			require.Empty(t, mb.RoutingTable())
		})
	}
}

// TestRenewedTLS checks that a rotated CA applies to the next connection.
func TestRenewedTLS(t *testing.T) {
	ca, next := newAuthority(t), newAuthority(t)
	now := next.config(t, "127.0.0.1")
	cfgA, cfgB := testConfig("a"), testConfig("b")
	cfgA.TLS, cfgB.TLS = ca.config(t, "127.0.0.1"), next.config(t, "127.0.0.1")
	cfgA.RenewTLS = func() *tls.Config { return now }
	pair(t, cfgA, cfgB, echo)
}

func TestTLSConfigMistakes(t *testing.T) {
	ca := newAuthority(t)
	for name, edit := range map[string]func(*tls.Config){
		"InsecureSkipVerify": func(c *tls.Config) { c.InsecureSkipVerify = true },
		"RootCAs":            func(c *tls.Config) { c.RootCAs = nil },
		"ClientCAs":          func(c *tls.Config) { c.ClientCAs = nil },
		"certificate":        func(c *tls.Config) { c.Certificates = nil },
	} {
		cfg := Config{ID: ring.NodeID([]byte("x")), Role: RoleMember, BindAddr: "127.0.0.1:0", TLS: ca.config(t, "127.0.0.1")}
		edit(cfg.TLS)
		_, err := New(cfg)
		require.ErrorContains(t, err, name)
	}
}

// TestWithdrawnTrust checks that a peer that is no longer trusted loses its connection and gets no new one.
func TestWithdrawnTrust(t *testing.T) {
	ca := newAuthority(t)
	var revoked atomic.Bool
	cfgA, cfgB := testConfig("a"), testConfig("b")
	cfgA.TLS, cfgB.TLS = ca.config(t, "127.0.0.1"), ca.config(t, "127.0.0.1")
	cfgB.Trusts = func(chains [][]*x509.Certificate) error {
		if revoked.Load() {
			return fmt.Errorf("%s is revoked", chains[0][0].Subject.CommonName)
		}
		return nil
	}
	a, b := pair(t, cfgA, cfgB, echo)
	revoked.Store(true)
	eventually(t, func() bool {
		return len(b.RoutingTable()) == 0 && contains(fmt.Sprint(a.Awaiting()), "node is revoked")
	}, "the peer is refused")
}

// TestUntrustedRefusalIsIgnored checks that a peer whose certificate is rejected cannot stop a node by claiming that
// the node has been superseded.
func TestUntrustedRefusalIsIgnored(t *testing.T) {
	ca := newAuthority(t)
	var outlived atomic.Bool
	a, b := testConfig("a"), testConfig("b")
	a.TLS, b.TLS = ca.config(t, "127.0.0.1"), ca.config(t, "127.0.0.1")
	a.Start, a.OnOutlived = 1, func(*RefusedError) { outlived.Store(true) }
	a.Trusts = func([][]*x509.Certificate) error { return errors.New("it is revoked") }
	b.Later = func(ring.ID, uint64) uint64 { return 2 }
	ma, mb := newMesh(t, a), newMesh(t, b)

	nc, err := tls.Dial("tcp", ma.self().Addr, b.TLS)
	require.NoError(t, err)
	defer nc.Close()
	mb.sendRefusal(nc, refuse(RefusedSuperseded, "superseded"), true)
	_, _ = io.Copy(io.Discard, nc) // until a closes the connection
	require.False(t, outlived.Load(), "as the listener")

	ma.HandlePeers([]Peer{mb.self()})
	eventually(t, func() bool { return outlived.Load() || contains(fmt.Sprint(ma.Awaiting()), "it is revoked") }, "the dial fails")
	require.False(t, outlived.Load(), "as the dialer")
}
