package mesh

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"net"
	"slices"
)

// startTLS secures a connection to the peer that advertises addr.
//
// A ServerName in cfg replaces the check of that address only for a certificate whose holder could also dial in, which
// works from any address.
func startTLS(ctx context.Context, nc net.Conn, cfg *tls.Config, addr string) (net.Conn, error) {
	host, _, err := net.SplitHostPort(addr)
	if err != nil {
		return nil, err
	}
	cfg = cfg.Clone()
	cfg.ServerName = cmp.Or(cfg.ServerName, host)
	tc := tls.Client(nc, cfg)
	err = tc.HandshakeContext(ctx)
	if err != nil {
		return nil, err
	}
	state := tc.ConnectionState()
	if len(state.VerifiedChains) > 0 && !slices.ContainsFunc(state.VerifiedChains, allowsClientAuth) {
		return tc, state.PeerCertificates[0].VerifyHostname(host)
	}
	return tc, nil
}

// allowsClientAuth reports whether no certificate of a chain rules out that usage.
func allowsClientAuth(chain []*x509.Certificate) bool {
	return !slices.ContainsFunc(chain, func(c *x509.Certificate) bool {
		restricted := len(c.ExtKeyUsage)+len(c.UnknownExtKeyUsage) > 0
		return restricted && !slices.Contains(c.ExtKeyUsage, x509.ExtKeyUsageClientAuth) && !slices.Contains(c.ExtKeyUsage, x509.ExtKeyUsageAny)
	})
}
