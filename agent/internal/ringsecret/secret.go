package ringsecret

import (
	"bytes"
	"crypto/ed25519"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"slices"
	"time"

	"github.com/chord-plugin/chord-plugin/internal/format/pki"
)

// Size is the length of a secret in bytes.
const Size = 32

// Errors of Parse for a text that is not a secret.
var (
	ErrMalformed = errors.New("not 32 bytes in base64")
	ErrNotRandom = errors.New("not random, so it could be guessed")
)

// Every certificate is valid between these dates. RFC 5280 reserves the second for certificates that do not expire.
var (
	notBefore = time.Date(1950, 1, 1, 0, 0, 0, 0, time.UTC)
	notAfter  = time.Date(9999, 12, 31, 23, 59, 59, 0, time.UTC)
)

// Secret is what one node has derived from a secret.
type Secret struct {
	// GossipKey is the AES-256 key for gossip.
	GossipKey []byte
	// Name identifies the secret without revealing it. It is a DNS name that never resolves.
	Name string

	raw       []byte
	authority *x509.Certificate
	roots     *x509.CertPool
	own       tls.Certificate
}

// Parse derives the keys from a secret in base64, and issues a certificate for this node. Its errors do not quote text.
func Parse(text string) (*Secret, error) {
	secret, err := base64.StdEncoding.Strict().DecodeString(text)
	if err != nil || len(secret) != Size {
		return nil, ErrMalformed
	}
	if !looksRandom(secret) {
		return nil, ErrNotRandom
	}
	gossipKey, gossipErr := hkdf.Key(sha256.New, secret, nil, "chord-plugin gossip key", 32)
	seed, seedErr := hkdf.Key(sha256.New, secret, nil, "chord-plugin authority key", ed25519.SeedSize)
	name, nameErr := hkdf.Key(sha256.New, secret, nil, "chord-plugin public name", 16)
	err = errors.Join(gossipErr, seedErr, nameErr)
	if err != nil {
		return nil, err
	}
	s := &Secret{GossipKey: gossipKey, Name: hex.EncodeToString(name) + ".secret.chord.internal", raw: secret, roots: x509.NewCertPool()}
	key := ed25519.NewKeyFromSeed(seed)
	s.authority, err = selfSign(key)
	if err != nil {
		return nil, err
	}
	s.roots.AddCert(s.authority)
	der, ownKey, err := pki.AuthorityOf(s.authority, key).Issue(func(c *x509.Certificate) {
		c.NotBefore, c.NotAfter = notBefore, notAfter
		c.IPAddresses, c.DNSNames = nil, []string{s.Name, pki.MemberName}
	})
	if err != nil {
		return nil, err
	}
	s.own = tls.Certificate{Certificate: [][]byte{der}, PrivateKey: ownKey}
	return s, nil
}

// looksRandom reports false for ASCII text, and for a pattern of few bytes. Fewer than one in 10^13 random secrets is either.
func looksRandom(secret []byte) bool {
	isBinary := func(b byte) bool { return b > '~' || b < ' ' && b != '\t' && b != '\n' && b != '\r' }
	distinct := slices.Compact(slices.Sorted(slices.Values(secret)))
	return slices.ContainsFunc(secret, isBinary) && len(distinct) >= Size/2
}

// Is reports whether key is the secret itself.
func (s *Secret) Is(key []byte) bool { return bytes.Equal(s.raw, key) }

// selfSign returns the certificate of the CA that has key. Nodes do not exchange it, so only its subject and its key must
// be the same on all of them.
func selfSign(key ed25519.PrivateKey) (*x509.Certificate, error) {
	template := &x509.Certificate{
		Subject: pkix.Name{CommonName: "chord-plugin secret"}, NotBefore: notBefore, NotAfter: notAfter,
		IsCA: true, BasicConstraintsValid: true, MaxPathLenZero: true, KeyUsage: x509.KeyUsageCertSign,
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		return nil, err
	}
	return x509.ParseCertificate(der)
}

// TLS returns the configuration for either end of a connection between two holders of the secret.
func (s *Secret) TLS() *tls.Config {
	return &tls.Config{
		Certificates: []tls.Certificate{s.own}, ServerName: s.Name, RootCAs: s.roots, ClientCAs: s.roots,
		ClientAuth: tls.RequireAndVerifyClientCert, MinVersion: tls.VersionTLS13, SessionTicketsDisabled: true,
	}
}

// Verified reports whether chains are the result of a handshake with the configuration from TLS.
func (s *Secret) Verified(chains [][]*x509.Certificate) bool {
	return len(chains) > 0 && chains[0][len(chains[0])-1].Equal(s.authority)
}
