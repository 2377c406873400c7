package command

import (
	"context"
	"crypto/x509"
	"fmt"
	"math"
	"os"
	"strings"
	"syscall"

	"github.com/chord-plugin/chord-plugin/agent/internal/agent"
	"github.com/chord-plugin/chord-plugin/internal/format/pki"
)

func newTLSRevoke(s *streams) *command {
	c := newCommand(s, "tls revoke", "FILE...|-", "Revoke the certificate of a stolen or retired machine")
	c.text = fmt.Sprintf(`Adds the certificate in each FILE to the revocation list in %s. Copy
that file to every node. Within a minute, each node closes the holder's connections
and rejects new ones. Give callers %s, which lacks the list.`, caFile, callersFile)
	c.minArgs, c.maxArgs = 1, math.MaxInt
	m := &certCommand{command: c}
	c.flags.StringVar(&m.dir, "dir", ".", "The `DIRECTORY` with the CA's files. With -, it is a tar archive on standard input and output. Default: the current directory")
	c.run = func(_ context.Context, args []string) error {
		a, err := m.readCA()
		if err != nil {
			return err
		}
		var certs []*x509.Certificate
		var names []string
		for _, path := range args {
			cert, err := m.readIssued(a, path)
			if err != nil {
				return err
			}
			certs = append(certs, cert)
			names = append(names, fmt.Sprintf("%q", cert.Subject.CommonName))
		}
		total, err := m.revoke(a, certs)
		if err != nil {
			return err
		}
		next := "copy that file to tls_ca and http_tls_ca on every node"
		if m.dir == standardStream {
			next = "put that file into the CA's archive, or later lists will lack these entries; then " + next
		}
		_, err = fmt.Fprintf(m.messages(), "revoked the certificate of %s in %s, which now lists %s\nnext, %s\n",
			strings.Join(names, ", "), m.path(caFile), count(total, "revoked certificate"), next)
		return err
	}
	return c
}

// readIssued reads a certificate, and checks that a has issued it.
func (m *certCommand) readIssued(a *pki.Authority, path string) (_ *x509.Certificate, err error) {
	file := agent.PEMFile{Label: "the certificate", Path: path}
	if m.dir == standardStream {
		file, err = m.archivedFile(file.Label, path)
	} else if path == standardStream {
		file.Text, err = m.readStdin(file.Label)
	}
	if err != nil {
		return nil, err
	}
	cert, err := agent.ReadCertificate(file)
	if err != nil {
		return nil, err
	}
	if cert.Equal(a.Cert) {
		return nil, fmt.Errorf("%s is the CA itself; specify the certificate of a node or a caller, or rotate the CA", path)
	}
	if cert.CheckSignatureFrom(a.Cert) != nil {
		return nil, fmt.Errorf("%s was not issued by the CA in %s; specify the directory of its CA with -dir", path, m.path(caFile))
	}
	return cert, nil
}

// revoke adds certs to the list in the CA's file, and returns the length of that list.
func (m *certCommand) revoke(a *pki.Authority, certs []*x509.Certificate) (total int, err error) {
	if m.dir != standardStream {
		key, err := os.Open(m.path(caKeyFile))
		if err != nil {
			return 0, err
		}
		defer key.Close() // read-only
		// Concurrent commands take turns. A file system without such locks must not prevent a revocation.
		_ = syscall.Flock(int(key.Fd()), syscall.LOCK_EX)
	}
	file := m.caFile()
	for _, cert := range certs {
		if file.Text, total, err = agent.Revoke(file, a, cert); err != nil {
			return 0, err
		}
	}
	callers, err := agent.CertificatesOnly(file)
	if err != nil {
		return 0, err
	}
	if m.dir == standardStream {
		return total, m.writeArchive(map[string][]byte{caFile: file.Text, callersFile: callers})
	}
	if err := replacePublic(m.path(callersFile), callers); err != nil {
		return 0, err
	}
	return total, replacePublic(file.Path, file.Text)
}
