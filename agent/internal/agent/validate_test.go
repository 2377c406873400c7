package agent

import (
	"crypto/x509"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/internal/format/pki"
)

// TestValidateChangesNothing covers the two checks at which a starting agent writes.
func TestValidateChangesNothing(t *testing.T) {
	data, scratch := t.TempDir(), t.TempDir()
	socket := "/no-such-dir/" + defaultPostgresName
	values := map[string]string{"data_dir": data, "postgres_mirror_dir": scratch, "postgres_socket": socket}
	service := Service{Directories: []string{filepath.Dir(socket)}}
	left := mustLoad(t, Standalone, values).departure()
	require.NoError(t, left.record())
	past := time.Unix(1e9, 0)
	require.NoError(t, os.Chtimes(scratch, past, past))

	report := Validate(fromFlags(values), nil, service)
	require.Len(t, report.Errors, 1)
	require.Contains(t, report.Errors[0], ErrLeft.Error())
	values["rejoin"] = "today"
	require.Empty(t, Validate(fromFlags(values), nil, service).Errors)

	require.ErrorIs(t, left.admit(), ErrLeft)
	info, err := os.Stat(scratch)
	require.NoError(t, err)
	require.True(t, info.ModTime().Equal(past))
}

func TestValidateExpectsDirectoriesOfService(t *testing.T) {
	run := filepath.Join(t.TempDir(), "run")
	flags := fromFlags(map[string]string{"http_addr": "unix://" + run + "/http.sock"})
	require.Len(t, Validate(flags, nil, Service{}).Errors, 1)
	require.Empty(t, Validate(flags, nil, Service{Directories: []string{run}}).Errors)
}

func TestValidateCertificates(t *testing.T) {
	i := newIssuer(t)
	flags := fromFlags(i.settings("http_tls_cert", i.dir+"/cert.pem", "http_tls_key", i.dir+"/key.pem"))

	i.issue(t, 7, -time.Minute, func(c *x509.Certificate) { c.NotBefore = time.Now().Add(-time.Hour) })
	report := Validate(flags, nil, Service{})
	require.Len(t, report.Errors, 2)
	require.Regexp(t, "^-tls-cert: .* expired at", report.Errors[0])
	require.Regexp(t, "^-http-tls-cert: .* expired at", report.Errors[1])

	i.issue(t, 8, year, func(c *x509.Certificate) { c.DNSNames = []string{pki.ClientName} })
	flags.Values["http_addr"] = "0.0.0.0:8500"
	report = Validate(flags, nil, Service{})
	require.Len(t, report.Errors, 1)
	require.Contains(t, report.Errors[0], "is for a client, but this node is a member")
	require.Empty(t, report.Warnings)

	i.issue(t, 9, year, func(c *x509.Certificate) { c.IPAddresses, c.DNSNames = nil, []string{"node.test"} })
	flags.Values["http_addr"] = "127.0.0.1:8500"
	report = Validate(flags, nil, Service{})
	require.Len(t, report.Errors, 1)
	require.Contains(t, report.Errors[0], "create one for 127.0.0.1")
	require.Len(t, report.Warnings, 1)
	require.Contains(t, report.Warnings[0], "is not valid for 127.0.0.1")
}
