package agent

import (
	"crypto/x509"
	"fmt"
	"slices"
	"time"

	"github.com/chord-plugin/chord-plugin/internal/problem"
)

// certExpiryWarning is how long before expiry the warnings begin. For a certificate that is valid for less than
// eight weeks, they begin in the last quarter of its lifetime. Halfway through, the warning becomes a problem.
const certExpiryWarning = 14 * 24 * time.Hour

// expiry is a certificate whose end will make connections fail.
type expiry struct {
	*x509.Certificate
	file pemFile
	// spare is set for a CA of HTTP callers that another one outlasts. It may have no callers left.
	spare bool
}

// expiries returns the certificates that s depends on. chain is the verified chain of its own certificate.
func (c *certificate) expiries(s *loadedCertificate, chain []*x509.Certificate) (all []expiry) {
	for i, cert := range chain {
		file := c.cert
		if c.signedByCA && i == len(chain)-1 {
			file = c.ca
		}
		all = append(all, expiry{Certificate: cert, file: file})
	}
	if c.signedByCA || s.trust == nil {
		return all // A peer with another CA reports that one itself.
	}
	for _, ca := range s.trust.authorities {
		outlasts := func(other *x509.Certificate) bool { return other.NotAfter.After(ca.NotAfter) }
		all = append(all, expiry{Certificate: ca, file: c.ca, spare: slices.ContainsFunc(s.trust.authorities, outlasts)})
	}
	return all
}

// chainEnd returns when the first certificate of a chain expires.
func chainEnd(chain []*x509.Certificate) time.Time {
	return slices.MinFunc(chain, func(a, b *x509.Certificate) int { return a.NotAfter.Compare(b.NotAfter) }).NotAfter
}

// expires returns when the first certificate expires that is certainly in use.
func (s *loadedCertificate) expires() time.Time {
	var used []*x509.Certificate
	for _, e := range s.expiries {
		if !e.spare {
			used = append(used, e.Certificate)
		}
	}
	return chainEnd(used)
}

// diagnose describes the certificates that have expired or will soon, and revocations that the CA file has lost.
func (s *loadedCertificate) diagnose(now time.Time) (all []problem.Problem) {
	for _, e := range s.expiries {
		left, notice := e.NotAfter.Sub(now), min(certExpiryWarning, e.NotAfter.Sub(e.NotBefore)/4)
		switch {
		case left >= notice, e.spare && left <= 0:
		case left <= 0:
			all = append(all, e.describe(problem.CertificateExpired, "expired at %s, so new connections fail"))
		case left < notice/2 && !e.spare:
			all = append(all, e.describe(problem.CertificateExpiring, "expires at %s"))
		default:
			all = append(all, e.describe(problem.CertificateRenewalDue, "expires at %s"))
		}
	}
	return append(all, s.trust.diagnose()...)
}

// describe returns a problem. condition is a format for the time of expiry.
func (e expiry) describe(kind *problem.Kind, condition string) problem.Problem {
	condition = fmt.Sprintf(condition, e.NotAfter.UTC().Format(time.RFC3339))
	return kind.About(e.file.key, "%s: the certificate of %q in %s %s; renew it (the files are reloaded within a minute)",
		e.file.key, e.Subject, e.file.path, condition)
}
