package agent

import (
	"crypto/tls"
	"crypto/x509"
	"net"
	"net/http"
	"sync"
)

// callers holds the open HTTPS connections that presented a client certificate, by the connection below TLS.
// The servers' connection limits bound it.
type callers struct {
	mu     sync.Mutex
	chains map[net.Conn][][]*x509.Certificate
}

// https returns the TLS configuration for server. It wraps server.ConnState, which must not be replaced afterwards.
// clientAuth applies if there is a CA for clients.
func (c *certificate) https(server *http.Server, clientAuth tls.ClientAuthType) *tls.Config {
	next := server.ConnState
	server.ConnState = func(conn net.Conn, state http.ConnState) {
		if secured, ok := conn.(*tls.Conn); ok && (state == http.StateClosed || state == http.StateHijacked) {
			c.callers.mu.Lock()
			delete(c.callers.chains, secured.NetConn())
			c.callers.mu.Unlock()
		}
		if next != nil {
			next(conn, state)
		}
	}
	return &tls.Config{MinVersion: tls.VersionTLS12, GetConfigForClient: func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		now := c.current.Load()
		config := &tls.Config{MinVersion: tls.VersionTLS12, Certificates: []tls.Certificate{*now.pair}, NextProtos: []string{"h2", "http/1.1"}}
		if now.ca != nil {
			config.ClientCAs, config.ClientAuth = now.ca, clientAuth
			// Unlike VerifyPeerCertificate, this also runs for a resumed session.
			config.VerifyConnection = func(s tls.ConnectionState) error {
				if len(s.PeerCertificates) == 0 && clientAuth == tls.VerifyClientCertIfGiven {
					return nil
				}
				return c.admitCaller(hello.Conn, s.VerifiedChains)
			}
		}
		return config, nil
	}}
}

// admitCaller checks and records a caller in one step, so that a concurrent reload cannot miss it.
func (c *certificate) admitCaller(conn net.Conn, chains [][]*x509.Certificate) error {
	c.callers.mu.Lock()
	defer c.callers.mu.Unlock()
	if err := c.current.Load().trust.check(chains); err != nil {
		return err
	}
	if c.callers.chains == nil {
		c.callers.chains = map[net.Conn][][]*x509.Certificate{}
	}
	c.callers.chains[conn] = chains
	return nil
}

// closeUntrusted closes the HTTPS connections that the CA file no longer vouches for, which ends their requests.
func (c *certificate) closeUntrusted() {
	c.callers.mu.Lock()
	defer c.callers.mu.Unlock()
	for conn, chains := range c.callers.chains {
		if c.current.Load().trust.check(chains) != nil {
			conn.Close() // the server notices when a read or a write fails
		}
	}
}
