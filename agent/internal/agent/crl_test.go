package agent

import (
	"encoding/pem"
	"testing"

	"github.com/stretchr/testify/require"
)

// opensslCRL is the output of openssl ca -gencrl with a minimal configuration.
const opensslCRL = `-----BEGIN X509 CRL-----
MIHKMHIwCgYIKoZIzj0EAwIwITEfMB0GA1UEAxMWY2hvcmQtcGx1Z2luIGF1dGhv
cml0eRcNMjYxMjMwMjIzMDIzWhcNMjcwMTAyMjIzMDIzWjAjMCECEE279zqnnF0U
UgC5gN5SxTcXDTI2MTIzMDIyMzAyM1owCgYIKoZIzj0EAwIDSAAwRQIhAM5zfSBS
5wwlkE77lqKopLlTjvoeKVXXNplxuQ4yoho8AiBqhEcdaiZpauDJK+WYjnLeeEVY
z+hz5bXNR5vMH9ux/w==
-----END X509 CRL-----
`

func TestVersion1CRL(t *testing.T) {
	i := newIssuer(t) // has the name of the list's issuer
	i.issue(t, 7, year, nil)
	i.writeFile(t, "ca.pem", i.readFile(t, "ca.pem"), []byte(opensslCRL))
	loaded := mustLoad(t, Standalone, i.settings()).certificate.current.Load()
	cert := *loaded.pair.Leaf
	require.False(t, loaded.trust.revokes(&cert))
	cert.SerialNumber.SetString("4DBBF73AA79C5D145200B980DE52C537", 16)
	require.True(t, loaded.trust.revokes(&cert))

	block, _ := pem.Decode([]byte(opensslCRL))
	_, err := parseCRL(block.Bytes[:len(block.Bytes)-1])
	require.Error(t, err)
}
