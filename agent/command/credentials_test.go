package command

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/httpapi"
	"github.com/chord-plugin/chord-plugin/internal/format/pki"
)

// newCA returns a CA that is valid until the given time, with its certificate and key as PEM.
func newCA(t *testing.T, until time.Time) (a *pki.Authority, cert, key string) {
	a, err := pki.NewAuthorityFor(until)
	require.NoError(t, err)
	certPEM, keyPEM, err := a.PEM()
	require.NoError(t, err)
	return a, string(certPEM), string(keyPEM)
}

func signClient(t *testing.T, a *pki.Authority, until time.Time) (cert, key string) {
	certPEM, keyPEM, err := a.Sign(pki.Request{Name: "operator", Client: true, Until: until})
	require.NoError(t, err)
	return string(certPEM), string(keyPEM)
}

func saveText(t *testing.T, name, text string) string {
	require.NoError(t, os.WriteFile(name, []byte(text), 0o600))
	return name
}

func TestCredentialErrorsNameTheCause(t *testing.T) {
	t.Chdir(t.TempDir())
	later := time.Now().Add(time.Hour)
	a, ca, caKey := newCA(t, later)
	cert, key := signClient(t, a, later)
	for _, tc := range []struct{ ca, cert, key, want string }{
		{"\ufeff" + strings.ReplaceAll(ca, "\n", "\r"), "# M\xfcller\n" + cert, key, ""},
		{"\n" + ca[:200], cert, key, "-ca-file: ca.pem:2: the PEM block has no END line"},
		{base64.StdEncoding.EncodeToString([]byte(ca)), cert, key, "-ca-file: no PEM certificate found in ca.pem: the file is encoded in base64"},
		{ca, key, cert, "-client-cert: no PEM certificate found in cert.pem: it holds a private key"},
		{ca, ca + cert, key, "the certificate that matches CHORD_CLIENT_KEY must come first"},
		{ca, cert, "0\x81\x87", "CHORD_CLIENT_KEY: no PEM private key found in key.pem: the file is not in PEM format; convert one in DER"},
		{ca, cert, caKey, "the private key in key.pem does not belong to the certificate"},
	} {
		c := credentials{ca: saveText(t, "ca.pem", tc.ca), cert: saveText(t, "cert.pem", tc.cert)}
		err := c.apply([]string{"CHORD_CLIENT_KEY=" + saveText(t, "key.pem", tc.key)}, "", io.Discard, &httpapi.ClientConfig{})
		if tc.want == "" {
			require.NoError(t, err)
		} else {
			require.ErrorContains(t, err, tc.want)
		}
	}

	var stderr strings.Builder
	c := credentials{ca: saveText(t, "ca.pem", ca[:200]+"\n"+ca)}
	require.NoError(t, c.apply(nil, "", &stderr, &httpapi.ClientConfig{}))
	require.Contains(t, stderr.String(), "warning: -ca-file: ca.pem:1: the PEM block has no END line")
}

func TestRejectedClientCertificateIsExplained(t *testing.T) {
	t.Chdir(t.TempDir())
	later, earlier := time.Now().Add(time.Hour), time.Now().Add(-time.Minute)
	a, ca, _ := newCA(t, later)
	other, _, _ := newCA(t, later)
	other.Cert.RawSubject, other.Cert.Subject.CommonName = nil, "other"
	der, secret, err := a.Issue(nil)
	require.NoError(t, err)
	// call returns the error of a request to a server that responds with 404.
	call := func(auth tls.ClientAuthType, issuer *pki.Authority, until time.Time) error {
		server := httptest.NewUnstartedServer(http.NotFoundHandler())
		server.Config.ErrorLog = log.New(io.Discard, "", 0)
		server.TLS = &tls.Config{Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: secret}}, ClientAuth: auth, ClientCAs: x509.NewCertPool()}
		server.TLS.ClientCAs.AddCert(a.Cert)
		server.StartTLS()
		defer server.Close()
		cert, key := signClient(t, issuer, until)
		c := credentials{ca: saveText(t, "ca.pem", ca), cert: saveText(t, "cert.pem", cert), key: saveText(t, "key.pem", key)}
		cfg := httpapi.ClientConfig{Addr: server.URL}
		require.NoError(t, c.apply(nil, "", io.Discard, &cfg))
		client, err := httpapi.NewClient(cfg)
		require.NoError(t, err)
		defer client.Close()
		_, err = client.Status(t.Context())
		return err
	}
	require.ErrorContains(t, call(tls.RequireAndVerifyClientCert, a, later), "404")
	require.ErrorContains(t, call(tls.NoClientCert, a, earlier), "404")
	require.ErrorContains(t, call(tls.RequireAndVerifyClientCert, a, earlier), `invalid: -client-cert: cert.pem:1: the certificate of "CN=operator" expired at`)
	require.ErrorContains(t, call(tls.RequireAndVerifyClientCert, other, later), `invalid: -client-cert: the agent does not accept cert.pem, which "CN=other" issued`)
}

func TestCAErrorsNameTheCause(t *testing.T) {
	t.Chdir(t.TempDir())
	later := time.Now().Add(time.Hour)
	a, ca, caKey := newCA(t, later)
	_, expired, expiredKey := newCA(t, time.Now().Add(-time.Minute))
	cert, key := signClient(t, a, later)
	read := func(cert, key string) error {
		saveText(t, caFile, cert)
		saveText(t, caKeyFile, key)
		_, err := (&certCommand{dir: "."}).readCA()
		return err
	}
	// openssl ecparam -genkey writes such a block before the key.
	require.NoError(t, read("\ufeff"+ca, "-----BEGIN EC PARAMETERS-----\nBggqhkjOPQMBBw==\n-----END EC PARAMETERS-----\n"+caKey))
	require.ErrorContains(t, read(ca, "\n"+caKey[:100]), caKeyFile+":2: the PEM block has no END line")
	require.ErrorContains(t, read(ca, key), "use the key that was created with it")
	require.ErrorContains(t, read(cert, key), caFile+`:1: the certificate of "CN=operator" is not a CA's`)
	require.ErrorContains(t, read(expired, expiredKey), "expired at")
}
