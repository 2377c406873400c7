package agent

import (
	"crypto/tls"
	"crypto/x509"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/internal/format/pki"
	"github.com/chord-plugin/chord-plugin/mesh"
)

// TestPeersByName checks that a node whose certificate names its role requires the same of its peers.
func TestPeersByName(t *testing.T) {
	i := newIssuer(t)
	sign := func(client bool) *x509.Certificate {
		cert, key, err := i.Sign(pki.Request{Name: "n", Client: client, Until: time.Now().Add(time.Hour)})
		require.NoError(t, err)
		require.NoError(t, os.WriteFile(filepath.Join(i.dir, "cert.pem"), cert, 0o600))
		require.NoError(t, os.WriteFile(filepath.Join(i.dir, "key.pem"), key, 0o600))
		pair, err := tls.X509KeyPair(cert, key)
		require.NoError(t, err)
		return pair.Leaf
	}
	client := sign(true)
	c, err := Load(fromHost(i.settings("role", "client", "seeds", "127.0.0.1:1")), nil, Standalone)
	require.NoError(t, err)
	require.NotNil(t, c.node.Vouches)
	member := sign(false)
	c, err = Load(fromHost(i.settings()), nil, Standalone)
	require.NoError(t, err)
	require.NoError(t, c.node.Vouches(member, mesh.Peer{Role: mesh.RoleMember}))
	require.NoError(t, c.node.Vouches(member, mesh.Peer{Role: mesh.RoleClient}))
	require.NoError(t, c.node.Vouches(client, mesh.Peer{Role: mesh.RoleClient}))
	require.ErrorContains(t, c.node.Vouches(client, mesh.Peer{Role: mesh.RoleMember}), `lacks the name member.chord.internal; create one with chord-plugin tls cert`)
	c, err = Load(fromHost(i.settings("tls_peers", "any")), nil, Standalone)
	require.NoError(t, err)
	require.Nil(t, c.node.Vouches)

	// A certificate without a role name still works, unless tls_peers is named.
	i.issue(t, 7, year, nil)
	c, err = Load(fromHost(i.settings()), nil, Standalone)
	require.NoError(t, err)
	require.Nil(t, c.node.Vouches)
	_, err = Load(fromHost(i.settings("tls_peers", "named")), nil, Standalone)
	require.ErrorContains(t, err, "tls_peers: is named, but the node's own certificate")
	_, err = Load(fromHost(map[string]string{"tls_peers": "any"}), nil, Standalone)
	require.ErrorContains(t, err, "requires mesh TLS")
}

// TestHTTPS checks that the API presents a renewed certificate, and requires client certificates from its
// CA.
func TestHTTPS(t *testing.T) {
	i := newIssuer(t)
	i.issue(t, 7, year, nil)
	settings := map[string]string{"http_addr": "127.0.0.1:0"}
	for name, file := range map[string]string{"ca": "ca.pem", "cert": "cert.pem", "key": "key.pem"} {
		settings["http_tls_"+name] = filepath.Join(i.dir, file)
	}
	c, err := Load(fromHost(withStorage(settings)), nil, InPlugin)
	require.NoError(t, err)
	m, err := NewMetrics(InPlugin)
	require.NoError(t, err)
	n, err := Open(c, hclog.NewNullLogger(), m, "test")
	require.NoError(t, err)
	defer func() { require.NoError(t, n.Close()) }()
	require.Equal(t, "https", n.Scheme())
	pool := x509.NewCertPool()
	pool.AddCert(i.Cert)
	ask := func(show []tls.Certificate) (serial int64, err error) {
		client := &http.Client{Transport: &http.Transport{ForceAttemptHTTP2: true, TLSClientConfig: &tls.Config{RootCAs: pool, Certificates: show}}}
		defer client.CloseIdleConnections()
		resp, err := client.Get("https://" + n.HTTPAddr() + "/v1/health")
		if err != nil {
			return 0, err
		}
		require.Equal(t, 2, resp.ProtoMajor)
		return resp.TLS.PeerCertificates[0].SerialNumber.Int64(), resp.Body.Close()
	}
	bare, err := tls.Dial("tcp", n.HTTPAddr(), &tls.Config{RootCAs: pool})
	require.NoError(t, err, "the client finishes the handshake before the server checks its certificate")
	defer bare.Close()
	_, err = bare.Read(make([]byte, 1)) // sending a request could mask the alert
	require.ErrorContains(t, err, "certificate required")
	pair, err := tls.LoadX509KeyPair(filepath.Join(i.dir, "cert.pem"), filepath.Join(i.dir, "key.pem"))
	require.NoError(t, err)
	serial, err := ask([]tls.Certificate{pair})
	require.NoError(t, err)
	require.EqualValues(t, 7, serial)
	i.issue(t, 8, year, nil)
	n.Reload(func() (*Config, error) { return c, nil }, hclog.NewNullLogger())
	require.Eventually(t, func() bool {
		serial, err := ask([]tls.Certificate{pair})
		return err == nil && serial == 8
	}, 20*time.Second, time.Millisecond)
	for wrong, want := range map[string]string{"http_tls_key": "HTTPS requires both", "http_addr": "the HTTP API is disabled"} {
		less := map[string]string{"http_addr": "127.0.0.1:0"}
		maps.Copy(less, settings)
		delete(less, wrong)
		_, err := Load(fromHost(less), nil, InPlugin)
		require.ErrorContains(t, err, want)
	}
}
