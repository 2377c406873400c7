package agent

import (
	"crypto/x509"
	"encoding/asn1"
	"math/big"
	"time"
)

// crlVersion1 is a revocation list without a version or extensions (RFC 5280, section 5.1). openssl ca writes
// one unless it is configured to number its lists.
type crlVersion1 struct {
	List struct {
		Signature  asn1.RawValue
		Issuer     asn1.RawValue
		ThisUpdate time.Time
		NextUpdate time.Time `asn1:"optional"`
		Revoked    []struct {
			Serial *big.Int
			Time   time.Time
		} `asn1:"optional"`
	}
	Algorithm asn1.RawValue
	Signature asn1.BitString
}

// parseCRL is like x509.ParseRevocationList, but also returns the issuer and the entries of a version 1 list.
func parseCRL(der []byte) (*x509.RevocationList, error) {
	list, err := x509.ParseRevocationList(der)
	if err == nil {
		return list, nil
	}
	var old crlVersion1
	if _, oldErr := asn1.Unmarshal(der, &old); oldErr != nil || old.List.Signature.Tag != asn1.TagSequence {
		return nil, err
	}
	list = &x509.RevocationList{RawIssuer: old.List.Issuer.FullBytes}
	for _, revoked := range old.List.Revoked {
		entry := x509.RevocationListEntry{SerialNumber: revoked.Serial, RevocationTime: revoked.Time}
		list.RevokedCertificateEntries = append(list.RevokedCertificateEntries, entry)
	}
	return list, nil
}
