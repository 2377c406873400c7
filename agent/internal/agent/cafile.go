package agent

import (
	"bytes"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"regexp"
	"slices"

	"github.com/chord-plugin/chord-plugin/internal/format/pki"
)

// The tls commands derive the new contents of a CA's files with the functions in this file.

// crlBlock matches a revocation list in PEM format.
var crlBlock = regexp.MustCompile(`(?s)` + pemBegin + pki.CRLType + `-----.*?-----END ` + pki.CRLType + `-----[ \t\r]*\n?`)

// Revoke returns the contents of a CA file in which one list, signed by a, revokes cert and everything that the
// earlier lists of a did. The rest of the file stays. count is the length of the new list.
func Revoke(file PEMFile, a *pki.Authority, cert *x509.Certificate) (contents []byte, count int, err error) {
	text, err := file.read()
	if err != nil {
		return nil, 0, err
	}
	all, err := text.trust() // rejects a damaged list
	if err != nil {
		return nil, 0, err
	}
	var earlier []*x509.RevocationList
	rest := crlBlock.ReplaceAllFunc(text.text, func(block []byte) []byte {
		list := decodeCRL(block)
		if list == nil || !issuedBy(list, a.Cert.RawSubject, a.Cert.SubjectKeyId) {
			return block
		}
		earlier = append(earlier, list)
		// A list without a key ID may be meant for another CA of the same name.
		if slices.ContainsFunc(all.authorities, func(ca *x509.Certificate) bool {
			return !bytes.Equal(ca.SubjectKeyId, a.Cert.SubjectKeyId) && issuedBy(list, ca.RawSubject, ca.SubjectKeyId)
		}) {
			return block
		}
		return nil
	})
	list, err := a.Revoke(cert, earlier...)
	if err != nil {
		return nil, 0, err
	}
	contents = append(bytes.TrimRight(rest, "\r\n"), '\n')
	if !all.revokes(cert) {
		contents = fmt.Appendf(contents, "# revoked: %+q, serial %X\n", cert.Subject.CommonName, cert.SerialNumber)
	}
	return append(contents, list...), len(decodeCRL(list).RevokedCertificateEntries), nil
}

// decodeCRL returns the list in a PEM block, or nil if it is damaged.
func decodeCRL(text []byte) *x509.RevocationList {
	block, _ := pem.Decode(text)
	if block == nil {
		return nil
	}
	list, _ := parseCRL(block.Bytes) // nil after an error
	return list
}

// CertificatesOnly returns the certificates of a CA file in PEM format. Java rejects a file with anything else.
func CertificatesOnly(file PEMFile) (contents []byte, err error) {
	text, err := file.read()
	if err != nil {
		return nil, err
	}
	all, err := text.certificates()
	for _, cert := range all {
		contents = append(contents, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert.Raw})...)
	}
	return contents, err
}

// IsRevoked reports whether a CA file that can be read revokes cert.
func IsRevoked(file PEMFile, cert *x509.Certificate) bool {
	text, err := file.read()
	if err != nil {
		return false
	}
	all, err := text.trust()
	return err == nil && all.revokes(cert)
}
