package mesh

import (
	"crypto/tls"
	"crypto/x509"
	"net"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestServerNameReplacesAddressOnlyForPeersThatCanDial(t *testing.T) {
	ca := newAuthority(t)
	dialer := ca.config(t, "127.0.0.1")
	dialer.ServerName = "member"
	dial := func(addr string, usages ...x509.ExtKeyUsage) error {
		der, key, err := ca.Issue(func(c *x509.Certificate) { c.DNSNames, c.ExtKeyUsage = []string{"member"}, usages })
		require.NoError(t, err)
		out, in := net.Pipe()
		defer out.Close()
		defer in.Close()
		go tls.Server(in, &tls.Config{Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: key}}}).Handshake()
		_, err = startTLS(t.Context(), out, dialer, addr)
		return err
	}
	require.NoError(t, dial("127.0.0.2:1", x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth))
	require.NoError(t, dial("127.0.0.2:1"))
	require.NoError(t, dial("127.0.0.1:1", x509.ExtKeyUsageServerAuth))
	require.ErrorContains(t, dial("127.0.0.2:1", x509.ExtKeyUsageServerAuth), "not 127.0.0.2")
}
