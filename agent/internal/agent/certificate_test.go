package agent

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/internal/format/pki"
)

// issuer is a test CA whose files are in dir.
type issuer struct {
	*pki.Authority
	dir string
}

func newIssuer(t *testing.T) *issuer {
	t.Helper()
	a, err := pki.NewAuthority()
	require.NoError(t, err)
	i := &issuer{a, t.TempDir()}
	require.NoError(t, i.WriteAuthority(i.dir))
	return i
}

// issue writes a node certificate that is valid from now. change can modify the template.
func (i *issuer) issue(t *testing.T, serial int64, lasts time.Duration, change func(*x509.Certificate)) {
	t.Helper()
	require.NoError(t, i.WriteNode(i.dir, func(c *x509.Certificate) {
		c.SerialNumber, c.NotBefore, c.NotAfter = big.NewInt(serial), time.Now().Add(-time.Second), time.Now().Add(lasts)
		if change != nil {
			change(c)
		}
	}))
}

// settings returns the settings of a node that uses these files.
func (i *issuer) settings(more ...string) map[string]string {
	values := map[string]string{
		"tls_ca": filepath.Join(i.dir, "ca.pem"), "tls_cert": filepath.Join(i.dir, "cert.pem"), "tls_key": filepath.Join(i.dir, "key.pem"),
	}
	for k := 0; k < len(more); k += 2 {
		values[more[k]] = more[k+1]
	}
	return values
}

const year = 365 * 24 * time.Hour

// TestCertificateIsChecked checks that a certificate that peers would reject fails at startup, with advice.
func TestCertificateIsChecked(t *testing.T) {
	usage := func(all ...x509.ExtKeyUsage) func(*x509.Certificate) {
		return func(c *x509.Certificate) { c.ExtKeyUsage = all }
	}
	client := []string{"role", "client", "seeds", "127.0.0.1:1"}
	for _, test := range []struct {
		name   string
		lasts  time.Duration
		change func(*x509.Certificate)
		more   []string
		want   string
	}{
		{"good", year, nil, nil, ""},
		{"expired", -time.Minute, func(c *x509.Certificate) { c.NotBefore = time.Now().Add(-time.Hour) }, nil, "renew it, or correct this machine's clock"},
		{"not yet valid", year, func(c *x509.Certificate) { c.NotBefore = time.Now().Add(time.Hour) }, nil, "is not valid until"},
		{"serverAuth only", year, usage(x509.ExtKeyUsageServerAuth), nil, "must be issued for both serverAuth and clientAuth"},
		{"clientAuth only", year, usage(x509.ExtKeyUsageClientAuth), nil, "must be issued for both serverAuth and clientAuth"},
		{"client role, clientAuth only", year, usage(x509.ExtKeyUsageClientAuth), client, ""},
		{"client role, serverAuth only", year, usage(x509.ExtKeyUsageServerAuth), client, "must be issued for clientAuth"},
		{"any usage", year, usage(), nil, ""},
	} {
		t.Run(test.name, func(t *testing.T) {
			i := newIssuer(t)
			i.issue(t, 7, test.lasts, test.change)
			_, err := Load(fromHost(i.settings(test.more...)), nil, Standalone)
			if test.want == "" {
				require.NoError(t, err)
				return
			}
			require.ErrorContains(t, err, "tls_cert: "+filepath.Join(i.dir, "cert.pem"))
			require.ErrorContains(t, err, test.want)
		})
	}
	mine, other := newIssuer(t), newIssuer(t)
	mine.issue(t, 7, year, nil)
	_, err := Load(fromHost(mine.settings("tls_ca", filepath.Join(other.dir, "ca.pem"))), nil, Standalone)
	require.ErrorContains(t, err, "must be signed by the CA in tls_ca")
}

// presentedSerials performs a handshake with the node's TLS configuration, and returns the serial numbers
// that the two sides presented.
func presentedSerials(t *testing.T, c *Config) (server, client int64) {
	t.Helper()
	a, b := net.Pipe()
	defer a.Close()
	defer b.Close()
	conf := c.node.TLS.Clone()
	conf.ClientAuth, conf.ServerName = tls.RequireAndVerifyClientCert, "127.0.0.1" // as the mesh does
	answers, asks := tls.Server(a, conf), tls.Client(b, conf)
	done := make(chan error, 1)
	go func() { done <- answers.HandshakeContext(t.Context()) }()
	require.NoError(t, asks.HandshakeContext(t.Context()))
	require.NoError(t, <-done)
	return asks.ConnectionState().PeerCertificates[0].SerialNumber.Int64(), answers.ConnectionState().PeerCertificates[0].SerialNumber.Int64()
}

// TestRenewedCertificate replaces the files of a running node. A complete and valid certificate is used for
// the next handshake, and until then the previous one stays in use. The test runs on synctest's clock,
// which starts in the year 2000.
func TestRenewedCertificate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		i := newIssuer(t)
		i.issue(t, 7, 10*24*time.Hour, nil)
		c, err := Load(fromHost(i.settings()), nil, Standalone)
		require.NoError(t, err)
		var mu sync.Mutex // guards log
		var log bytes.Buffer
		ctx, cancel := context.WithCancel(t.Context())
		var wg sync.WaitGroup
		wg.Go(func() { c.certificate.watch(ctx, hclog.New(&hclog.LoggerOptions{Output: &log, Mutex: &mu})) })
		after := func(d time.Duration) (said string) {
			<-time.After(d)
			synctest.Wait()
			mu.Lock()
			defer mu.Unlock()
			defer log.Reset()
			return log.String() + messages(c.certificate.diagnose(time.Now()))
		}
		serves := func(serial int64) {
			t.Helper()
			server, client := presentedSerials(t, c)
			require.Equal(t, serial, server)
			require.Equal(t, serial, client)
		}
		serves(7)
		require.Empty(t, after(time.Hour))

		i.issue(t, 8, 100*24*time.Hour, nil)
		require.Contains(t, after(certPollInterval), "loaded a renewed certificate")
		serves(8)

		// A half-written renewal, a certificate from another CA, and a missing file are all rejected.
		good, err := os.ReadFile(filepath.Join(i.dir, "key.pem"))
		require.NoError(t, err)
		i.issue(t, 9, year, nil)
		require.NoError(t, os.WriteFile(filepath.Join(i.dir, "key.pem"), good, 0o600))
		require.Contains(t, after(certPollInterval), "does not belong to the certificate")
		serves(8)
		other := newIssuer(t)
		other.dir = i.dir
		other.issue(t, 10, year, nil)
		require.Contains(t, after(certPollInterval), "must be signed by the CA in tls_ca")
		serves(8)
		require.NoError(t, os.Remove(filepath.Join(i.dir, "cert.pem")))
		require.Contains(t, after(certPollInterval), "no such file")
		serves(8)
		i.issue(t, 9, 40*time.Hour, nil)
		require.Contains(t, after(certPollInterval), "loaded a renewed certificate")
		serves(9)

		// The node warns in the last quarter of the certificate's life, and after its expiry.
		require.Empty(t, after(29*time.Hour))
		require.Contains(t, after(3*time.Hour), "expires at")
		require.Contains(t, after(8*time.Hour), "so new connections fail")
		other.issue(t, 10, year, nil)
		said := after(certPollInterval)
		require.Contains(t, said, "must be signed by the CA in tls_ca")
		require.Contains(t, said, "so new connections fail")
		i.issue(t, 11, year, nil)
		require.Contains(t, after(certPollInterval), "loaded a renewed certificate")
		serves(11)
		cancel()
		wg.Wait()
	})
}

// TestNodeWatchesItsCertificate checks that Open starts the certificate watcher.
func TestNodeWatchesItsCertificate(t *testing.T) {
	i := newIssuer(t)
	i.issue(t, 7, year, nil)
	c, err := Load(fromHost(withStorage(i.settings())), nil, InPlugin)
	require.NoError(t, err)
	i.issue(t, 8, year, nil)
	m, err := NewMetrics(InPlugin)
	require.NoError(t, err)
	n, err := Open(c, hclog.NewNullLogger(), m, "test")
	require.NoError(t, err)
	require.Eventually(t, func() bool { return c.certificate.current.Load().pair.Leaf.SerialNumber.Int64() == 8 }, 20*time.Second, time.Millisecond)
	require.NoError(t, n.Close())
}
