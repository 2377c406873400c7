package agent

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/chord-plugin/chord-plugin/internal/problem"
)

// certPollInterval is how often a node checks for a renewed certificate.
const certPollInterval = time.Minute

// certificate is a TLS certificate that the node presents, on the mesh or over HTTP. Renewed files are
// reloaded without a restart, either all together or not at all.
type certificate struct {
	purpose string // for log messages
	// ca verifies the certificates of peers and, on the mesh, this certificate too. For HTTP its path may
	// be empty, in which case clients need no certificate.
	ca, cert, key pemFile
	usages        []x509.ExtKeyUsage // all are required
	// signedByCA requires the certificate to chain to ca.
	signedByCA bool
	// mayStartExpired lets the first load succeed with an expired certificate, because the ring does not need it.
	mayStartExpired bool
	// host is the name or address at which peers dial this member. It is empty for other certificates.
	host string
	// peerName, if set, is the name for which a member's certificate must be valid, in place of its address.
	peerName string

	current atomic.Pointer[loadedCertificate]
	callers callers
	// problems says why the last reload failed.
	problems problem.Set
	// reloadRequests asks watch to check the files immediately.
	reloadRequests chan struct{}
}

// loadedCertificate is the most recent valid content of the files.
type loadedCertificate struct {
	pair     *tls.Certificate
	ca       *x509.CertPool // nil without a CA
	caPEM    []byte         // contents of the CA file
	expiries []expiry
	trust    *trust // nil without a CA
}

// pemFiles returns the CA, certificate and key files of the settings that begin with prefix.
func (c *Config) pemFiles(prefix, ca, cert, key string) (authority, own, secret pemFile) {
	file := func(path, name string) pemFile { return pemFile{path, prefix + name, c.label(prefix + name)} }
	return file(ca, "_ca"), file(cert, "_cert"), file(key, "_key")
}

// reload reads the files and switches to their content if it is new and valid.
func (c *certificate) reload(now time.Time) (renewed bool, err error) {
	next := &loadedCertificate{}
	var ca pemText
	if c.ca.path != "" {
		if ca, err = c.ca.read(); err != nil {
			return false, err
		}
		if next.ca, err = ca.authorities(); err != nil {
			return false, err
		}
		if next.trust, err = ca.trust(); err != nil {
			return false, err
		}
		if was := c.current.Load(); was != nil {
			next.trust.keepRevocations(was.trust)
		}
		next.caPEM = ca.text
	}
	cert, err := c.cert.read()
	if err != nil {
		return false, err
	}
	key, err := c.key.read()
	if err != nil {
		return false, err
	}
	pair, err := keyPair(cert, key, false)
	if err != nil {
		return false, err
	}
	was := c.current.Load()
	inUse := was != nil && slices.EqualFunc(was.pair.Certificate, pair.Certificate, bytes.Equal)
	if inUse && bytes.Equal(was.caPEM, next.caPEM) {
		return false, nil
	}
	next.pair = &pair
	// The expiry of the certificate in use must not hold up a revocation in the CA file.
	mayBeExpired := inUse || (was == nil && c.mayStartExpired)
	if mayBeExpired && now.After(pair.Leaf.NotAfter) {
		now = pair.Leaf.NotAfter
	}
	chain, err := c.check(next, now)
	if err != nil {
		return false, c.explain(err, ca, cert, now)
	}
	next.expiries = c.expiries(next, chain)
	c.current.Store(next)
	c.closeUntrusted()
	return true, nil
}

// check verifies a certificate as a peer would, and returns the chain that lasts longest.
func (c *certificate) check(s *loadedCertificate, now time.Time) (chain []*x509.Certificate, err error) {
	intermediates, roots := x509.NewCertPool(), s.ca
	if !c.signedByCA {
		roots = x509.NewCertPool() // only the clients know which CAs they trust
		roots.AddCert(s.pair.Leaf)
	}
	presented := []*x509.Certificate{s.pair.Leaf}
	for _, der := range s.pair.Certificate[1:] {
		cert, err := x509.ParseCertificate(der)
		if err != nil {
			return nil, err
		}
		intermediates.AddCert(cert)
		presented = append(presented, cert)
	}
	for _, usage := range c.usages {
		chains, err := s.pair.Leaf.Verify(x509.VerifyOptions{Roots: roots, Intermediates: intermediates, CurrentTime: now, KeyUsages: []x509.ExtKeyUsage{usage}})
		if err == nil && c.signedByCA {
			err = s.trustsNode(chains)
		}
		if err != nil {
			return nil, err
		}
		chain = slices.MaxFunc(chains, func(a, b []*x509.Certificate) int { return chainEnd(a).Compare(chainEnd(b)) })
	}
	if !c.signedByCA {
		return presented, nil
	}
	return chain, nil
}

// explain turns a verification error into one that names the file and line at fault, and gives advice.
func (c *certificate) explain(err error, ca, own pemText, now time.Time) error {
	chain, damaged := own.certificates()
	if damaged != nil {
		return damaged
	}
	var authorities []locatedCertificate
	if c.signedByCA {
		authorities, damaged = ca.certificates()
	}
	var invalid x509.CertificateInvalidError
	errors.As(err, &invalid)
	file, line := own, chain[0].line
	isInvalid := func(l locatedCertificate) bool { return l.Equal(invalid.Cert) }
	if i := slices.IndexFunc(chain, isInvalid); i >= 0 {
		line = chain[i].line
	} else if i := slices.IndexFunc(authorities, isInvalid); i >= 0 {
		file, line = ca, authorities[i].line
	}
	switch {
	case invalid.Cert != nil && invalid.Reason == x509.Expired && now.Before(invalid.Cert.NotBefore):
		return file.errorf(line, "the certificate of %q is not valid until %s; correct the clock of this machine or of the one that issued it",
			invalid.Cert.Subject, invalid.Cert.NotBefore.UTC().Format(time.RFC3339))
	case invalid.Cert != nil && invalid.Reason == x509.Expired:
		return file.errorf(line, "the certificate of %q expired at %s; renew it, or correct this machine's clock",
			invalid.Cert.Subject, invalid.Cert.NotAfter.UTC().Format(time.RFC3339))
	case invalid.Cert != nil && invalid.Reason == x509.IncompatibleUsage && slices.Equal(c.usages, clientUsage):
		return file.errorf(line, "%w; a client's certificate must be issued for clientAuth", err)
	case invalid.Cert != nil && invalid.Reason == x509.IncompatibleUsage && len(c.usages) == 1:
		return file.errorf(line, "%w; the certificate must be issued for serverAuth", err)
	case invalid.Cert != nil && invalid.Reason == x509.IncompatibleUsage:
		return file.errorf(line, "%w; a member's certificate must be issued for both serverAuth and clientAuth", err)
	case !errors.As(err, new(x509.UnknownAuthorityError)):
		return file.errorf(line, "%w", err)
	case damaged != nil:
		return damaged
	case c.signedByCA && !slices.ContainsFunc(authorities, func(l locatedCertificate) bool { return l.IsCA }):
		return fmt.Errorf("%s: %s holds no CA certificate, only that of %q; use the certificate of the CA that signed %s", ca.label, ca.path, authorities[0].Subject, own.key)
	}
	return file.errorf(line, "%w; the certificate was issued by %q, and must be signed by the CA in %s (%s). Append any intermediate certificates to the certificate file",
		err, chain[0].Issuer, c.ca.key, c.ca.path)
}

// poll reloads the certificate if it was renewed. A failure lasts as a problem until the next success.
func (c *certificate) poll(now time.Time) (renewed bool) {
	renewed, err := c.reload(now)
	if err != nil {
		c.problems.Put("reload", problem.CertificateReloadFailed.About(c.cert.key,
			"the TLS files for %s cannot be reloaded, so renewals and revocations have no effect: %v", c.purpose, err))
		return false
	}
	c.problems.Put("reload")
	return renewed
}

// diagnose describes what is wrong with the files, and with the certificate in use.
//
// A certificate for another host does not keep a member from starting, because a ring works as long as that member
// dials all others.
func (c *certificate) diagnose(now time.Time) []problem.Problem {
	loaded := c.current.Load()
	all := append(c.problems.All(), loaded.diagnose(now)...)
	leaf := loaded.pair.Leaf
	if c.host != "" && c.peerName == "" && leaf.VerifyHostname(c.host) != nil {
		all = append(all, problem.CertificateWrongHost.New("%s: the certificate of %q in %s is not valid for this "+
			"member's address, %s, so other nodes cannot connect to it. It may be another member's. "+
			"Install one for that address (the files are reloaded within a minute)",
			c.cert.key, leaf.Subject, c.cert.path, c.host))
	}
	return all
}

// watch polls the files until ctx is canceled, and logs renewals.
func (c *certificate) watch(ctx context.Context, log hclog.Logger) {
	tick := time.NewTicker(certPollInterval)
	defer tick.Stop()
	for {
		renewed := c.poll(time.Now())
		if renewed {
			log.Info("loaded a renewed certificate for "+c.purpose, "expires", c.current.Load().expires())
		}
		select {
		case <-tick.C:
		case <-c.reloadRequests:
		case <-ctx.Done():
			return
		}
	}
}

// requestReload makes watch check the files immediately.
func (c *certificate) requestReload() {
	select {
	case c.reloadRequests <- struct{}{}:
	default: // a request is already pending
	}
}
