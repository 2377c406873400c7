package agent

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/chord-plugin/chord-plugin/internal/format/textfile"
)

// crypto/tls skips what it cannot parse, and its errors name neither a file nor a line. Once it has rejected
// a set of files, the code in this file finds the cause.

// pemBegin starts a PEM block.
const pemBegin = "-----BEGIN "

// pemFile is a PEM file named by a setting, a flag or a variable.
type pemFile struct{ path, key, label string }

// pemText is the content of a pemFile.
type pemText struct {
	pemFile
	text []byte
}

func (f pemFile) read() (pemText, error) {
	text, err := readRaw(f.path)
	if err != nil {
		return pemText{}, fmt.Errorf("%s: %w", f.label, err)
	}
	return f.decode(text), nil
}

// decode normalizes the content of the file.
func (f pemFile) decode(content []byte) pemText { return pemText{f, textfile.Decode(content)} }

// errorf returns an error about a line of the file.
func (f pemFile) errorf(line int, format string, args ...any) error {
	return fmt.Errorf("%s: %s:%d: %w", f.label, f.path, line, fmt.Errorf(format, args...))
}

// pemSection is a PEM block and the line on which it begins.
type pemSection struct {
	*pem.Block
	line int
}

// sections returns the file's blocks, or an error for the first damaged one.
func (t pemText) sections() ([]pemSection, error) {
	parts := bytes.Split(t.text, []byte(pemBegin))
	var all []pemSection
	line := 1
	for i, part := range parts[1:] {
		before := parts[i]
		line += bytes.Count(before, []byte("\n"))
		block, _ := pem.Decode(append([]byte(pemBegin), part...))
		switch {
		case !bytes.Contains(part, []byte("-----END ")):
			return nil, t.errorf(line, "the PEM block has no END line; the file may be truncated")
		case bytes.Count(part, []byte("\n")) < 2:
			return nil, t.errorf(line, "the PEM block has lost its line breaks; copy the original file again")
		case (i > 0 || len(before) > 0) && !bytes.HasSuffix(before, []byte("\n")):
			return nil, t.errorf(line, "the BEGIN marker must start its line; remove the indentation, or add a line break before it")
		case block == nil:
			return nil, t.errorf(line, "the PEM block is damaged; copy the original file again")
		}
		all = append(all, pemSection{block, line})
	}
	return all, nil
}

// lacks returns the error for a file whose sections do not include what it should hold.
func (t pemText) lacks(what string, sections []pemSection) error {
	cause := "the file is not in PEM format; convert one in DER or PKCS #12 with openssl"
	switch text := bytes.TrimSpace(t.text); {
	case len(text) == 0:
		cause = "the file is empty"
	case bytes.HasPrefix(text, []byte("LS0tLS1CRUdJTi")):
		cause = "the file is encoded in base64, as in a Kubernetes secret; decode it with base64 -d"
	case len(sections) == 0:
	case strings.HasSuffix(sections[0].Type, "CERTIFICATE REQUEST"):
		cause = "it holds a certificate request; use the certificate that the CA issued for it"
	case sections[0].Type == "CERTIFICATE":
		cause = "it holds a certificate; check whether the files are swapped"
	case strings.HasSuffix(sections[0].Type, "PRIVATE KEY"):
		cause = "it holds a private key; check whether the files are swapped"
	default:
		cause = fmt.Sprintf("it holds a block of type %.40q", sections[0].Type)
	}
	return fmt.Errorf("%s: no PEM %s found in %s: %s", t.label, what, t.path, cause)
}

// locatedCertificate is a certificate and the line on which it begins.
type locatedCertificate struct {
	*x509.Certificate
	line int
}

// certificates returns the file's certificates, of which there is at least one, or what is wrong with it.
func (t pemText) certificates() ([]locatedCertificate, error) {
	sections, err := t.sections()
	if err != nil {
		return nil, err
	}
	var all []locatedCertificate
	for _, s := range sections {
		if s.Type != "CERTIFICATE" {
			continue
		}
		cert, err := x509.ParseCertificate(s.Bytes)
		if err != nil {
			return nil, t.errorf(s.line, "the certificate is damaged: %w", err)
		}
		all = append(all, locatedCertificate{cert, s.line})
	}
	if len(all) == 0 {
		return nil, t.lacks("certificate", sections)
	}
	return all, nil
}

// checkKey returns what is wrong with a file that should hold a private key, if its format shows it.
func (t pemText) checkKey() error {
	sections, err := t.sections()
	if err != nil {
		return err
	}
	i := slices.IndexFunc(sections, func(s pemSection) bool { return strings.HasSuffix(s.Type, "PRIVATE KEY") })
	if i < 0 {
		return t.lacks("private key", sections)
	}
	switch s := sections[i]; {
	case s.Type == "ENCRYPTED PRIVATE KEY" || strings.Contains(s.Headers["Proc-Type"], "ENCRYPTED"):
		return t.errorf(s.line, "the private key is encrypted with a passphrase; decrypt it with openssl pkey -in FILE -out NEWFILE")
	case s.Type == "OPENSSH PRIVATE KEY":
		return t.errorf(s.line, "this is an SSH key; use the key that was created with the certificate")
	}
	return nil
}

// authorities returns the certificates of a CA file as a pool.
func (t pemText) authorities() (*x509.CertPool, error) {
	pool := x509.NewCertPool()
	if pool.AppendCertsFromPEM(t.text) {
		return pool, nil
	}
	if _, err := t.certificates(); err != nil {
		return nil, err
	}
	return nil, t.lacks("certificate", nil)
}

// keyPair parses a certificate chain and its private key. wantCA means that they should be those of a CA.
func keyPair(cert, key pemText, wantCA bool) (tls.Certificate, error) {
	pair, err := tls.X509KeyPair(cert.text, key.text)
	if err == nil {
		return pair, nil
	}
	chain, certErr := cert.certificates()
	if err := errors.Join(certErr, key.checkKey()); err != nil {
		return pair, err
	}
	for _, other := range chain[1:] {
		if _, err := tls.X509KeyPair(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: other.Raw}), key.text); err == nil {
			return pair, cert.errorf(other.line, "the certificate that matches %s must come first in the file, before those of its CAs", key.key)
		}
	}
	if !strings.Contains(err.Error(), "does not match") { // crypto/tls has no error values
		return pair, fmt.Errorf("%s: %s: the private key is damaged or of an unsupported type: %w", key.label, key.path, err)
	}
	advice := "use the key that was created with it"
	if chain[0].IsCA && !wantCA {
		advice = "that is a CA's certificate, so check whether the files are swapped"
	}
	return pair, fmt.Errorf("%s and %s: the private key in %s does not belong to the certificate of %q in %s; %s",
		cert.label, key.label, key.path, chain[0].Subject, cert.path, advice)
}
