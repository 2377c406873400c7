package agent

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"time"

	"github.com/chord-plugin/chord-plugin/chord"
	"github.com/chord-plugin/chord-plugin/internal/format/pki"
	"github.com/chord-plugin/chord-plugin/mesh"
)

var (
	memberUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth, x509.ExtKeyUsageServerAuth}
	clientUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth} // clients accept no connections
	serverUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}
)

// Values of tls_peers.
const (
	peersNamed = "named"
	peersAny   = "any"
)

// loadTLS loads the mesh certificates.
func (c *Config) loadTLS() error {
	missing, given := "", ""
	for _, s := range []struct{ key, value string }{{"tls_ca", c.tlsCA}, {"tls_cert", c.tlsCert}, {"tls_key", c.tlsKey}} {
		if s.value == "" {
			missing = s.key
		} else {
			given = s.key
		}
	}
	switch {
	case c.tlsCA == "" && c.tlsCert == "" && c.tlsKey == "":
		if c.tlsPeers != "" {
			return fmt.Errorf("%s: requires mesh TLS; set tls_ca, tls_cert and tls_key, or remove it", c.label("tls_peers"))
		}
		return nil
	case missing != "":
		return fmt.Errorf("%s: not set, but %s is set, and mesh TLS requires all of tls_ca, tls_cert and tls_key", missing, c.source(given))
	}
	own := &certificate{purpose: "the mesh", usages: memberUsage, signedByCA: true, reloadRequests: make(chan struct{}, 1)}
	if c.node.Role == chord.RoleClient {
		own.usages = clientUsage
	}
	own.ca, own.cert, own.key = c.pemFiles("tls", c.tlsCA, c.tlsCert, c.tlsKey)
	if _, err := own.reload(time.Now()); err != nil {
		return err
	}
	c.certificate = own
	err := c.requireNamedPeers(own.current.Load().pair.Leaf)
	c.node.TLS, c.node.RenewTLS, c.node.Trusts = own.mesh(), own.mesh, own.trustsPeer
	return err
}

// requireNamedPeers makes the mesh reject peers whose certificates do not name their role, if tls_peers
// calls for that.
//
// That name then replaces the check of a dialed member's address, which would exclude nobody: the holder of a member's
// certificate can dial any node, from any address and as any member. The mesh keeps the check for a certificate that
// cannot dial. Without names, the address is all that tells a member from the other servers of the same CA.
func (c *Config) requireNamedPeers(own *x509.Certificate) error {
	named := pki.MayBe(own, c.node.Role == chord.RoleMember)
	switch {
	case c.tlsPeers == peersAny, c.tlsPeers == "" && !named:
		return nil
	case !named:
		return fmt.Errorf("%s: is %s, but the node's own certificate, %s, lacks the name %s; create one with chord-plugin tls cert",
			c.label("tls_peers"), peersNamed, c.tlsCert, pki.MemberName)
	}
	c.certificate.peerName = pki.MemberName
	c.node.Vouches = func(cert *x509.Certificate, p mesh.Peer) error {
		if pki.MayBe(cert, p.Role == mesh.RoleMember) {
			return nil
		}
		return fmt.Errorf("the certificate of %q is not valid for a %s: it lacks the name %s; create one with chord-plugin tls cert, or see tls_peers",
			cert.Subject.CommonName, p.Role, map[bool]string{true: pki.MemberName, false: pki.ClientName}[p.Role == mesh.RoleMember])
	}
	return nil
}

// trustsPeer returns an error if the holder of a verified certificate may not use the mesh now.
func (c *certificate) trustsPeer(chains [][]*x509.Certificate) error {
	return c.current.Load().trustsNode(chains)
}

func (s *loadedCertificate) trustsNode(chains [][]*x509.Certificate) error {
	if err := s.trust.check(chains); err != nil {
		return err
	}
	if leaf := chains[0][0]; pki.HTTPOnly(leaf) {
		return fmt.Errorf("the certificate of %q is only for callers of the HTTP API; create one for the mesh with chord-plugin tls cert, without -http", leaf.Subject)
	}
	return nil
}

// mesh returns the TLS configuration for the next mesh connection.
func (c *certificate) mesh() *tls.Config {
	now := c.current.Load()
	return &tls.Config{
		GetCertificate:       func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return c.current.Load().pair, nil },
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return c.current.Load().pair, nil },
		RootCAs:              now.ca, ClientCAs: now.ca, ServerName: c.peerName, MinVersion: tls.VersionTLS12,
	}
}

// loadHTTPS loads the certificate of the HTTP API.
func (c *Config) loadHTTPS() error {
	switch {
	case c.httpTLSCert == "" && c.httpTLSKey == "" && c.httpTLSCA == "":
		return nil
	case c.httpTLSCert == "" || c.httpTLSKey == "":
		return fmt.Errorf("%s: HTTPS requires both http_tls_cert and http_tls_key", cmp.Or(c.from["http_tls_cert"], c.from["http_tls_key"], c.from["http_tls_ca"]))
	case c.httpSocket != "" && c.metricsAddr == "":
		return fmt.Errorf("%s: http_addr is a unix socket, which does not use TLS; remove the http_tls settings, or set http_addr to a host:port", c.label("http_tls_cert"))
	case c.httpAddr == "" && c.metricsAddr == "":
		return fmt.Errorf("%s: the HTTP API is disabled; set http_addr, or remove it", c.label("http_tls_cert"))
	}
	own := &certificate{purpose: "the HTTP API", usages: serverUsage, mayStartExpired: true, reloadRequests: make(chan struct{}, 1)}
	own.ca, own.cert, own.key = c.pemFiles("http_tls", c.httpTLSCA, c.httpTLSCert, c.httpTLSKey)
	if _, err := own.reload(time.Now()); err != nil {
		return err
	}
	c.httpCertificate = own
	return nil
}
