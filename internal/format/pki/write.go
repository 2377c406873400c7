package pki

import (
	"crypto/x509"
	"errors"
	"os"
	"path/filepath"
)

// The functions in this file write certificate files for tests.

// WriteAuthority writes ca.pem to dir, creating dir if necessary.
func (a *Authority) WriteAuthority(dir string) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(dir, "ca.pem"), encodeCert(a.Cert.Raw), 0o600)
}

// WriteNode issues a certificate with Issue and writes it to dir as cert.pem and key.pem.
func (a *Authority) WriteNode(dir string, change func(*x509.Certificate)) error {
	der, secret, err := a.Issue(change)
	if err != nil {
		return err
	}
	key, err := encodeKey(secret)
	return errors.Join(err, os.WriteFile(filepath.Join(dir, "cert.pem"), encodeCert(der), 0o600), os.WriteFile(filepath.Join(dir, "key.pem"), key, 0o600))
}

// Write creates a CA and one node certificate, and writes both to dir.
func Write(dir string) error {
	a, err := NewAuthority()
	if err != nil {
		return err
	}
	if err := a.WriteAuthority(dir); err != nil {
		return err
	}
	return a.WriteNode(dir, nil)
}
