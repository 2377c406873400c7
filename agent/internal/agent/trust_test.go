package agent

import (
	"bufio"
	"crypto/tls"
	"crypto/x509"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/internal/format/pki"
)

func (i *issuer) signPair(t *testing.T, r pki.Request) tls.Certificate {
	r.Name, r.Until = "holder", time.Now().Add(time.Hour)
	cert, key, err := i.Sign(r)
	require.NoError(t, err)
	pair, err := tls.X509KeyPair(cert, key)
	require.NoError(t, err)
	return pair
}

func (i *issuer) readFile(t *testing.T, name string) []byte {
	text, err := os.ReadFile(filepath.Join(i.dir, name))
	require.NoError(t, err)
	return text
}

func (i *issuer) writeFile(t *testing.T, name string, parts ...[]byte) {
	require.NoError(t, os.WriteFile(filepath.Join(i.dir, name), slices.Concat(parts...), 0o600))
}

func TestMeshTrust(t *testing.T) {
	i, removed := newIssuer(t), newIssuer(t)
	i.issue(t, 7, year, nil)
	c, err := Load(fromHost(i.settings("tls_peers", "any")), nil, Standalone)
	require.NoError(t, err)
	chains := func(by *issuer, r pki.Request) [][]*x509.Certificate {
		return [][]*x509.Certificate{{by.signPair(t, r).Leaf, by.Cert}}
	}
	caller, stolen := chains(i, pki.Request{HTTP: true}), chains(i, pki.Request{})
	require.ErrorContains(t, c.node.Trusts(caller), "only for callers of the HTTP API")
	require.False(t, pki.MayBe(caller[0][0], false), "older versions rely on this check")
	require.ErrorContains(t, c.node.Trusts(chains(removed, pki.Request{})), "is no longer in")
	require.NoError(t, c.node.Trusts(stolen))

	ca := i.readFile(t, "ca.pem")
	list, err := i.Revoke(stolen[0][0])
	require.NoError(t, err)
	i.writeFile(t, "ca.pem", ca, list)
	_, err = c.certificate.reload(time.Now())
	require.NoError(t, err)
	i.writeFile(t, "ca.pem", ca, list[:len(list)/2])
	require.False(t, c.certificate.poll(time.Now()))
	var status ringadmin.Status
	(&Node{audit: &audit{}, certificates: []*certificate{c.certificate}}).addProblems(&status)
	require.Regexp(t, "revocations have no effect.*truncated", (*status.Problems)[0])
	require.ErrorContains(t, c.node.Trusts(stolen), "is revoked")
	require.NoError(t, c.node.Trusts(chains(i, pki.Request{Client: true})))
}

func TestChangedChainIsLoaded(t *testing.T) {
	i := newIssuer(t)
	i.issue(t, 7, year, nil)
	c, err := Load(fromHost(i.settings()), nil, Standalone)
	require.NoError(t, err)
	i.writeFile(t, "cert.pem", i.readFile(t, "cert.pem"), i.readFile(t, "ca.pem"))
	_, err = c.certificate.reload(time.Now())
	require.NoError(t, err)
	require.Len(t, c.certificate.current.Load().pair.Certificate, 2)
}

// TestUntrustedCallersAreClosed covers open connections and resumed sessions, at the API and the metrics port.
func TestUntrustedCallersAreClosed(t *testing.T) {
	i, removed := newIssuer(t), newIssuer(t)
	i.issue(t, 7, year, nil)
	ca := i.readFile(t, "ca.pem")
	i.writeFile(t, "ca.pem", ca, removed.readFile(t, "ca.pem"))
	settings := map[string]string{"http_addr": "127.0.0.1:0", "metrics_addr": "127.0.0.1:0"}
	for key, path := range i.settings() {
		settings["http_"+key] = path
	}
	c, err := Load(fromHost(withStorage(settings)), nil, InPlugin)
	require.NoError(t, err)
	m, err := NewMetrics(InPlugin)
	require.NoError(t, err)
	n, err := Open(c, hclog.NewNullLogger(), m, "test")
	require.NoError(t, err)
	defer func() { require.NoError(t, n.Close()) }()
	ask := func(conn *tls.Conn) error {
		if _, err := io.WriteString(conn, "GET /v1/health HTTP/1.1\r\nHost: localhost\r\n\r\n"); err != nil {
			return err
		}
		resp, err := http.ReadResponse(bufio.NewReader(conn), nil)
		if err != nil {
			return err
		}
		return resp.Body.Close()
	}
	r := pki.Request{HTTP: true}
	pairs := map[string]tls.Certificate{"kept": i.signPair(t, r), "revoked": i.signPair(t, r), "removed": removed.signPair(t, r)}
	var checks []func()
	for name, pair := range pairs {
		for _, addr := range []string{n.HTTPAddr(), *n.metricsAddr.Load()} {
			config := &tls.Config{RootCAs: c.httpCertificate.current.Load().ca, Certificates: []tls.Certificate{pair}, ClientSessionCache: tls.NewLRUClientSessionCache(1)}
			conn, err := tls.Dial("tcp", addr, config)
			require.NoError(t, err)
			require.NoError(t, ask(conn))
			checks = append(checks, func() {
				defer conn.Close()
				require.Equal(t, name == "kept", ask(conn) == nil, name)
				again, err := tls.Dial("tcp", addr, config)
				if err == nil {
					defer again.Close()
					err = ask(again)
				}
				require.Equal(t, name == "kept", err == nil, name)
			})
		}
	}
	list, err := i.Revoke(pairs["revoked"].Leaf)
	require.NoError(t, err)
	i.writeFile(t, "ca.pem", ca, list)
	_, err = c.httpCertificate.reload(time.Now())
	require.NoError(t, err)
	for _, check := range checks {
		check()
	}
	require.Eventually(t, func() bool {
		c.httpCertificate.callers.mu.Lock()
		defer c.httpCertificate.callers.mu.Unlock()
		return len(c.httpCertificate.callers.chains) == 0
	}, time.Minute, time.Millisecond, "closed connections are forgotten")
}
