package agent

import (
	"bytes"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"slices"

	"github.com/chord-plugin/chord-plugin/internal/format/pki"
	"github.com/chord-plugin/chord-plugin/internal/problem"
)

// trust is what a CA file vouches for: the certificates of its CAs, except those in its revocation lists.
// Whoever can write the file can also add a CA, so the lists' signatures and dates are not checked.
type trust struct {
	path        string
	authorities []*x509.Certificate
	// revoked maps a serial number, in hexadecimal, to the lists that contain it.
	revoked map[string][]*x509.RevocationList
	// omitted lists the serial numbers in revoked that the file itself lacks; see keepRevocations.
	omitted []string
}

// trust parses a CA file. It skips a damaged certificate, as crypto/x509 does, because that grants nothing.
// A damaged revocation list is an error.
func (t pemText) trust() (*trust, error) {
	all := &trust{path: t.path, revoked: map[string][]*x509.RevocationList{}}
	for block, rest := pem.Decode(t.text); block != nil; block, rest = pem.Decode(rest) {
		if cert, err := x509.ParseCertificate(block.Bytes); err == nil && block.Type == "CERTIFICATE" {
			all.authorities = append(all.authorities, cert)
		}
	}
	if !bytes.Contains(t.text, []byte(pemBegin+pki.CRLType)) {
		return all, nil
	}
	sections, err := t.sections()
	if err != nil {
		return nil, err
	}
	for _, s := range sections {
		if s.Type != pki.CRLType {
			continue
		}
		list, err := parseCRL(s.Bytes)
		if err != nil {
			return nil, t.errorf(s.line, "cannot read the revocation list: %w; replace it with an intact CRL", err)
		}
		for _, entry := range list.RevokedCertificateEntries {
			serial := fmt.Sprintf("%X", entry.SerialNumber)
			all.revoked[serial] = append(all.revoked[serial], list)
		}
	}
	return all, nil
}

// check returns an error unless the file vouches for one of the chains, which a handshake has verified, perhaps
// against an earlier file. It ignores expiry, so that a missed renewal does not take a running ring down.
func (t *trust) check(chains [][]*x509.Certificate) error {
	err := errors.New("the peer has no verified certificate")
	for _, chain := range chains {
		if i := slices.IndexFunc(chain, t.revokes); i >= 0 {
			err = fmt.Errorf("the certificate of %q is revoked in %s; issue a new one", chain[i].Subject, t.path)
		} else if slices.ContainsFunc(chain, t.hasAuthority) {
			return nil
		} else {
			err = fmt.Errorf("the CA of %q is no longer in %s; issue a new certificate", chain[0].Subject, t.path)
		}
	}
	return err
}

// hasAuthority compares names and keys, which stay the same when a CA's certificate is extended.
func (t *trust) hasAuthority(cert *x509.Certificate) bool {
	return slices.ContainsFunc(t.authorities, func(ca *x509.Certificate) bool {
		return bytes.Equal(ca.RawSubject, cert.RawSubject) && bytes.Equal(ca.RawSubjectPublicKeyInfo, cert.RawSubjectPublicKeyInfo)
	})
}

func (t *trust) revokes(cert *x509.Certificate) bool {
	return len(t.revoked) > 0 && slices.ContainsFunc(t.revoked[fmt.Sprintf("%X", cert.SerialNumber)], func(list *x509.RevocationList) bool {
		return issuedBy(list, cert.RawIssuer, cert.AuthorityKeyId)
	})
}

// issuedBy reports whether a list applies to the CA with the given name and key ID. Either side may lack that ID.
func issuedBy(list *x509.RevocationList, name, keyID []byte) bool {
	sameKey := len(list.AuthorityKeyId) == 0 || len(keyID) == 0 || bytes.Equal(list.AuthorityKeyId, keyID)
	return sameKey && bytes.Equal(list.RawIssuer, name)
}

// keepRevocations adds what an earlier file has revoked with chord-plugin tls revoke, and this one omits. That
// command never takes an entry back, so this file must derive from an outdated copy. The lists of other tools, which
// end before their CA does, drop expired certificates.
func (t *trust) keepRevocations(earlier *trust) {
	for serial, lists := range earlier.revoked {
		for _, list := range lists {
			ours := slices.ContainsFunc(t.authorities, func(ca *x509.Certificate) bool {
				return issuedBy(list, ca.RawSubject, ca.SubjectKeyId) && list.NextUpdate.Equal(ca.NotAfter)
			})
			if ours && len(t.revoked[serial]) == 0 {
				t.revoked[serial] = append(t.revoked[serial], list)
				t.omitted = append(t.omitted, serial)
			}
		}
	}
	slices.Sort(t.omitted)
}

// diagnose describes the revocations that only this process remembers. t may be nil.
func (t *trust) diagnose() []problem.Problem {
	if t == nil || len(t.omitted) == 0 {
		return nil
	}
	return []problem.Problem{problem.RevocationsMissing.About(t.path,
		"%s lacks revocations that it had before (%d, including serial %s), so it may derive from an outdated copy. "+
			"They apply until this node restarts. Run chord-plugin tls revoke for those certificates again, and distribute the result",
		t.path, len(t.omitted), t.omitted[0])}
}
