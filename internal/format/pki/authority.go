// Package pki creates a certificate authority (CA) for a ring, and issues certificates for its nodes and
// API clients.
package pki

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"math/big"
	"net"
	"slices"
	"time"
)

// These DNS names in a certificate grant its holder a role on the mesh. They never resolve, because the
// domain is reserved for private use.
const (
	MemberName = "member.chord.internal"
	ClientName = "client.chord.internal"
)

// HTTPName marks the certificate of a caller of the HTTP API, which the mesh rejects.
const HTTPName = "http.chord.internal"

// backdated is how far a certificate's validity is backdated, to allow for clock skew.
const backdated = time.Hour

// Authority is a CA that signs certificates.
type Authority struct {
	Cert *x509.Certificate
	key  crypto.Signer
}

// NewAuthority creates a CA that is valid for ten years.
func NewAuthority() (*Authority, error) { return NewAuthorityFor(time.Now().AddDate(10, 0, 0)) }

// NewAuthorityFor creates a CA that is valid until the given time.
func NewAuthorityFor(until time.Time) (*Authority, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	cert := &x509.Certificate{
		SerialNumber: newSerial(), Subject: pkix.Name{CommonName: "chord-plugin authority"}, NotBefore: time.Now().Add(-backdated), NotAfter: until,
		IsCA: true, BasicConstraintsValid: true, MaxPathLenZero: true, KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageCRLSign,
	}
	der, err := x509.CreateCertificate(rand.Reader, cert, cert, &key.PublicKey, key)
	if err != nil {
		return nil, err
	}
	cert, err = x509.ParseCertificate(der)
	return &Authority{cert, key}, err
}

func newSerial() *big.Int {
	var b [16]byte
	rand.Read(b[:]) // never fails
	b[0] = b[0]&0x7f | 0x40
	return new(big.Int).SetBytes(b[:])
}

// AuthorityOf returns the CA that has the given certificate and its private key.
func AuthorityOf(cert *x509.Certificate, key crypto.Signer) *Authority { return &Authority{cert, key} }

// PEM returns the CA's certificate and key in PEM format.
func (a *Authority) PEM() (cert, key []byte, err error) {
	key, err = encodeKey(a.key)
	return encodeCert(a.Cert.Raw), key, err
}

func encodeCert(der []byte) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})
}

func encodeKey(key crypto.Signer) ([]byte, error) {
	der, err := x509.MarshalPKCS8PrivateKey(key)
	return pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}), err
}

// Request describes a certificate to issue.
type Request struct {
	// Name is the common name, which is only displayed.
	Name string
	// Hosts are the host names and IP addresses of the holder, in addition to localhost.
	Hosts []string
	// Client requests a certificate for outgoing connections only. Its holder cannot be a member.
	Client bool
	// HTTP requests a certificate for a caller of the HTTP API. Its holder cannot use the mesh.
	HTTP  bool
	Until time.Time
}

// Sign issues a certificate and returns it with its key, in PEM format.
func (a *Authority) Sign(r Request) (cert, key []byte, err error) {
	der, secret, err := a.Issue(func(c *x509.Certificate) {
		c.SerialNumber, c.Subject, c.NotBefore, c.NotAfter = newSerial(), pkix.Name{CommonName: r.Name}, time.Now().Add(-backdated), r.Until
		if r.Client || r.HTTP {
			name := ClientName
			if r.HTTP {
				name = HTTPName
			}
			c.IPAddresses, c.DNSNames, c.ExtKeyUsage = nil, []string{name}, []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}
			return
		}
		c.IPAddresses = append(c.IPAddresses, net.IPv6loopback)
		c.DNSNames = []string{MemberName, ClientName, "localhost"}
		for _, host := range r.Hosts {
			ip := net.ParseIP(host)
			switch {
			case ip != nil && !slices.ContainsFunc(c.IPAddresses, ip.Equal):
				c.IPAddresses = append(c.IPAddresses, ip)
			case ip == nil && !slices.Contains(c.DNSNames, host):
				c.DNSNames = append(c.DNSNames, host)
			}
		}
	})
	if err != nil {
		return nil, nil, err
	}
	key, err = encodeKey(secret)
	return encodeCert(der), key, err
}

// Issue issues a node certificate for 127.0.0.1 that is valid for an hour. If change is not nil, it can
// modify the template first.
func (a *Authority) Issue(change func(*x509.Certificate)) (der []byte, key *ecdsa.PrivateKey, err error) {
	if key, err = ecdsa.GenerateKey(elliptic.P256(), rand.Reader); err != nil {
		return nil, nil, err
	}
	cert := &x509.Certificate{
		SerialNumber: big.NewInt(2), Subject: pkix.Name{CommonName: "node"}, NotBefore: time.Now().Add(-time.Minute), NotAfter: time.Now().Add(time.Hour),
		IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}, KeyUsage: x509.KeyUsageDigitalSignature,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}
	if change != nil {
		change(cert)
	}
	der, err = x509.CreateCertificate(rand.Reader, cert, a.Cert, &key.PublicKey, a.key)
	return der, key, err
}

// MayBe reports whether cert entitles its holder to join the mesh as a member or, if member is false, as a
// client.
func MayBe(cert *x509.Certificate, member bool) bool {
	if member {
		return slices.Contains(cert.DNSNames, MemberName)
	}
	return slices.Contains(cert.DNSNames, MemberName) || slices.Contains(cert.DNSNames, ClientName)
}

// HTTPOnly reports whether cert was issued for a caller of the HTTP API, and for no role on the mesh.
func HTTPOnly(cert *x509.Certificate) bool {
	return slices.Contains(cert.DNSNames, HTTPName) && !MayBe(cert, false)
}

// Revoke returns a certificate revocation list (CRL) in PEM format, with one of the CA's certificates and all entries
// of its earlier lists. A CRL counts as complete, so OpenSSL reads only one for each CA.
func (a *Authority) Revoke(cert *x509.Certificate, earlier ...*x509.RevocationList) ([]byte, error) {
	now := time.Now()
	next := &x509.RevocationList{Number: big.NewInt(now.UnixNano()), ThisUpdate: now.Add(-backdated), NextUpdate: a.Cert.NotAfter}
	var entries []x509.RevocationListEntry
	for _, list := range earlier {
		entries = append(entries, list.RevokedCertificateEntries...)
		if list.Number != nil && list.Number.Cmp(next.Number) >= 0 {
			next.Number.Add(list.Number, big.NewInt(1))
		}
	}
	listed := map[string]bool{}
	for _, entry := range append(entries, x509.RevocationListEntry{SerialNumber: cert.SerialNumber, RevocationTime: now}) {
		if serial := entry.SerialNumber.String(); !listed[serial] {
			listed[serial] = true
			next.RevokedCertificateEntries = append(next.RevokedCertificateEntries, entry)
		}
	}
	der, err := x509.CreateRevocationList(rand.Reader, next, a.Cert, a.key)
	if err != nil {
		return nil, err
	}
	return pem.EncodeToMemory(&pem.Block{Type: CRLType, Bytes: der}), nil
}

// CRLType is the type of a PEM block that holds a certificate revocation list.
const CRLType = "X509 CRL"
