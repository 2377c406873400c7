package agent

import (
	"crypto"
	"crypto/tls"
	"crypto/x509"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/format/pki"
)

// The commands read their PEM files with the functions in this file, so that they accept the same files as
// a node and give the same explanations.

// PEMFile is a PEM file that a command reads. Label names the flag or variable that selects it.
type PEMFile struct {
	Label, Path string
	// Text, if not nil, is the content. Path then only names it in messages.
	Text []byte
}

func (f PEMFile) read() (pemText, error) {
	file := pemFile{f.Path, f.Label, f.Label}
	if f.Text != nil {
		return file.decode(f.Text), nil
	}
	return file.read()
}

// ReadCAs reads a file of trusted CA certificates. It calls warn if the file also has a damaged block, whose
// certificate is then not trusted.
func ReadCAs(file PEMFile, warn func(error)) (*x509.CertPool, error) {
	text, err := file.read()
	if err != nil {
		return nil, err
	}
	pool, err := text.authorities()
	if err != nil {
		return nil, err
	}
	if _, damaged := text.sections(); damaged != nil {
		warn(damaged)
	}
	return pool, nil
}

// readKeyPair reads and parses a certificate chain and its key; see keyPair. It also returns the text of the chain.
func readKeyPair(certFile, keyFile PEMFile, wantCA bool) (cert pemText, pair tls.Certificate, err error) {
	if cert, err = certFile.read(); err != nil {
		return cert, pair, err
	}
	key, err := keyFile.read()
	if err != nil {
		return cert, pair, err
	}
	pair, err = keyPair(cert, key, wantCA)
	return cert, pair, err
}

// ReadClientCertificate reads a certificate and its key, and returns a tls.Config.GetClientCertificate
// function. That function explains why a server would reject the certificate, which a TLS alert does not. A
// certificate that no server asks for does not have to be valid.
func ReadClientCertificate(certFile, keyFile PEMFile) (func(*tls.CertificateRequestInfo) (*tls.Certificate, error), error) {
	cert, pair, err := readKeyPair(certFile, keyFile, false)
	if err != nil {
		return nil, err
	}
	return func(request *tls.CertificateRequestInfo) (*tls.Certificate, error) {
		c, now := &certificate{usages: clientUsage}, time.Now()
		if _, err := c.check(&loadedCertificate{pair: &pair}, now); err != nil {
			return nil, backend.Errorf(backend.Invalid, "", "%w", c.explain(err, pemText{}, cert, now))
		}
		if err := request.SupportsCertificate(&pair); err != nil {
			return nil, backend.Errorf(backend.Invalid, "", "%s: the agent does not accept %s, which %q issued: %w; use a certificate from the CA in the agent's http_tls_ca",
				cert.label, cert.path, pair.Leaf.Issuer, err)
		}
		return &pair, nil
	}, nil
}

// ReadAuthority reads the certificate and key of a CA that is to sign certificates.
func ReadAuthority(certFile, keyFile PEMFile) (*pki.Authority, error) {
	cert, pair, err := readKeyPair(certFile, keyFile, true)
	if err != nil {
		return nil, err
	}
	chain, err := cert.certificates()
	if err != nil {
		return nil, err
	}
	switch ca := chain[0]; {
	case !ca.IsCA:
		return nil, cert.errorf(ca.line, "the certificate of %q is not a CA's, so it cannot sign others; use the files that chord-plugin tls ca created", ca.Subject)
	case time.Now().After(ca.NotAfter):
		return nil, cert.errorf(ca.line, "the certificate of %q expired at %s; create a new CA, or correct this machine's clock", ca.Subject, ca.NotAfter.UTC().Format(time.RFC3339))
	}
	return pki.AuthorityOf(pair.Leaf, pair.PrivateKey.(crypto.Signer)), nil // crypto/tls parses only keys that can sign
}

// ReadCertificate reads the first certificate of a file.
func ReadCertificate(file PEMFile) (*x509.Certificate, error) {
	text, err := file.read()
	if err != nil {
		return nil, err
	}
	chain, err := text.certificates()
	if err != nil {
		return nil, err
	}
	return chain[0].Certificate, nil
}
