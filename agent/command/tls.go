package command

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"path"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/chord-plugin/chord-plugin/agent/internal/agent"
	"github.com/chord-plugin/chord-plugin/agent/internal/bundle"
	"github.com/chord-plugin/chord-plugin/agent/internal/ringdir"
	"github.com/chord-plugin/chord-plugin/internal/base/atomicfile"
	"github.com/chord-plugin/chord-plugin/internal/format/pki"
)

// configDir is the conventional configuration directory of a node.
const configDir = bundle.ConfigDir

// File names of the CA's certificate and key.
const (
	caFile    = ringdir.CAFile
	caKeyFile = ringdir.CAKeyFile
	// callersFile is caFile without revocation lists, which some languages cannot load. It is derived, and thus
	// the only file that the commands overwrite.
	callersFile = ringdir.CallersFile
)

// The names of a node's certificate and key in the manual and the packaged configuration.
const (
	nodeFile    = bundle.Cert
	nodeKeyFile = bundle.Key
)

const (
	caDays          = 3650
	certificateDays = 365
	maxDays         = 36500
)

func newTLS(s *streams) *command {
	return newGroup(s, "tls", "Create and revoke certificates for the mesh and the HTTP API", "ca", "cert", "revoke")
}

// certCommand holds the flags shared by the commands that create certificates.
type certCommand struct {
	*command
	dir  string
	days int
	// archived holds the files on standard input, by name, if dir is "-".
	archived map[string][]byte
}

func (c *command) certFlags(days int) *certCommand {
	m := &certCommand{command: c}
	c.flags.StringVar(&m.dir, "dir", ".", "The `DIRECTORY` for the CA's files and the output. With -, it is a tar archive on standard input and output. Default: the current directory")
	c.flags.IntVar(&m.days, "days", days, fmt.Sprintf("Validity in `DAYS`. Default: %d", days))
	return m
}

func (m *certCommand) until() (time.Time, error) {
	if m.days < 1 || m.days > maxDays {
		return time.Time{}, usagef("-days: invalid value %d; expected 1 to %d", m.days, maxDays)
	}
	return time.Now().AddDate(0, 0, m.days), nil
}

// path returns the path of a file in the directory.
func (m *certCommand) path(name string) string {
	if m.dir == standardStream {
		return name
	}
	return filepath.Join(m.dir, name)
}

// write creates both files, or neither. If callers is not nil, it also writes that to callersFile.
func (m *certCommand) write(certFile string, cert []byte, keyFile string, key, callers []byte) error {
	if m.dir == standardStream {
		if m.archived[certFile] != nil || m.archived[keyFile] != nil { // Unpacking the output would overwrite it.
			return fmt.Errorf("the archive already has %s or its key; choose another NAME", certFile)
		}
		files := map[string][]byte{certFile: cert, keyFile: key}
		if callers != nil {
			files[callersFile] = callers
		}
		return m.writeArchive(files)
	}
	for _, name := range []string{certFile, keyFile} {
		if _, err := os.Lstat(m.path(name)); err == nil {
			return fmt.Errorf("%s already exists, so nothing was changed; move it away, or use another -dir", m.path(name))
		} else if !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	// Write the key first, because a certificate is useless without it.
	if err := writeNew(m.path(keyFile), key, 0o600); err != nil {
		return err
	}
	if err := writeNew(m.path(certFile), cert, 0o644); err != nil {
		return errors.Join(err, os.Remove(m.path(keyFile)))
	}
	if callers == nil {
		return nil
	}
	if err := replacePublic(m.path(callersFile), callers); err != nil {
		return errors.Join(err, os.Remove(m.path(keyFile)), os.Remove(m.path(certFile)))
	}
	return nil
}

// replacePublic atomically writes a file without secrets. An existing one keeps its mode and, if the user may
// set that, its owner.
func replacePublic(path string, text []byte) error {
	write := func(w io.Writer) error {
		_, err := w.Write(text)
		return err
	}
	return atomicfile.Save(path, true, write, func(temporary string) error {
		old, err := os.Stat(path)
		if err != nil {
			return os.Chmod(temporary, 0o644)
		}
		if owner, ok := old.Sys().(*syscall.Stat_t); ok {
			_ = os.Chown(temporary, int(owner.Uid), int(owner.Gid))
		}
		return os.Chmod(temporary, old.Mode().Perm())
	})
}

// writeNew creates a file, and fails if it already exists.
func writeNew(path string, text []byte, mode fs.FileMode) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, mode)
	if err != nil {
		return err
	}
	_, err = f.Write(text)
	if err = errors.Join(err, f.Sync(), f.Close()); err != nil {
		return errors.Join(err, os.Remove(path))
	}
	return nil
}

func newTLSCA(s *streams) *command {
	c := newCommand(s, "tls ca", "", "Create a certificate authority (CA) for a ring")
	c.text = fmt.Sprintf(`Writes %s for the nodes, %s for callers of the
HTTP API, and %s, which signs certificates. Anyone who has that key
can join the ring, so keep it off the ring's machines. An existing CA is never
overwritten.`, caFile, callersFile, caKeyFile)
	m := c.certFlags(caDays)
	c.run = func(context.Context, []string) error {
		until, err := m.until()
		if err != nil {
			return err
		}
		a, err := pki.NewAuthorityFor(until)
		if err != nil {
			return err
		}
		cert, key, err := a.PEM()
		if err != nil {
			return err
		}
		if err := m.write(caFile, cert, caKeyFile, key, cert); err != nil {
			return err
		}
		_, err = fmt.Fprintf(m.messages(), "created %s and its private key %s\nnext, run for each member: chord-plugin tls cert NAME ADDRESS\n", m.path(caFile), m.path(caKeyFile))
		return err
	}
	return c
}

func newTLSCertificate(s *streams) *command {
	c := newCommand(s, "tls cert", "NAME [ADDRESS]...", "Create a certificate for a node or an API client")
	c.text = fmt.Sprintf(`Writes NAME.pem and NAME-key.pem, signed with %s and %s
from chord-plugin tls ca. List every host name and IP address at which the node is
reached, without ports; localhost, 127.0.0.1 and ::1 are always included. The same
certificate works for the mesh and the HTTP API.

Use -http for a caller of an HTTP API or metrics port that requires client
certificates. Use -client only for a node with the client role: its holder can read
and write every key over the mesh, regardless of ACLs.`, caFile, caKeyFile)
	c.minArgs, c.maxArgs = 1, 64
	m := c.certFlags(certificateDays)
	client := c.flags.Bool("client", false, "Create a certificate for a client of the mesh, which bypasses ACLs")
	caller := c.flags.Bool("http", false, "Create a certificate for a caller of the HTTP API, which the mesh rejects")
	c.run = func(_ context.Context, args []string) error {
		name, hosts := args[0], args[1:]
		if *caller && (*client || len(hosts) > 0) {
			return usagef("-http is for a caller of the HTTP API, and takes neither -client nor addresses; for a node's certificate, omit -http")
		}
		if err := checkCertificate(name, hosts, *client); err != nil {
			return err
		}
		until, err := m.until()
		if err != nil {
			return err
		}
		a, err := m.readCA()
		if err != nil {
			return err
		}
		if a.Cert.NotAfter.Before(until) {
			until = a.Cert.NotAfter // a certificate must not outlive its CA
		}
		cert, key, err := a.Sign(pki.Request{Name: name, Hosts: hosts, Client: *client, HTTP: *caller, Until: until})
		if err != nil {
			return err
		}
		certFile, keyFile := name+".pem", name+"-key.pem"
		if certFile == callersFile {
			return usagef("invalid NAME %q: %s is the CA's file for callers", name, callersFile)
		}
		var callers []byte
		if *caller {
			if callers, err = agent.CertificatesOnly(m.caFile()); err != nil {
				return err
			}
		}
		if err := m.write(certFile, cert, keyFile, key, callers); err != nil {
			return err
		}
		if *caller {
			return m.printVariables(certFile, keyFile, until)
		}
		return m.printSettings(certFile, keyFile, until, *client)
	}
	return c
}

func checkCertificate(name string, hosts []string, client bool) error {
	if name == "" || strings.ContainsAny(name, "/\\\x00") || strings.HasPrefix(name, ".") || len(name) > 64 {
		return usagef("invalid NAME %q: it is used in file names, and must be 1 to 64 characters without slashes or a leading dot", name)
	}
	if name != agent.TrimSpace(name) {
		return usagef("invalid NAME %q: it begins or ends with white space", name)
	}
	if client && len(hosts) > 0 {
		return usagef("a client certificate has no addresses; omit either the addresses or -client")
	}
	for _, host := range hosts {
		if _, port, err := net.SplitHostPort(host); err == nil && port != "" && net.ParseIP(host) == nil {
			return usagef("%q includes a port; specify only the host", host)
		}
		if net.ParseIP(host) == nil && (host == "" || host != agent.TrimSpace(host) || strings.ContainsAny(host, "/:@ ")) {
			return usagef("%q is neither a host name nor an IP address", host)
		}
	}
	return nil
}

// caFile returns the file with the CA's certificate. An archive must have been read before.
func (m *certCommand) caFile() agent.PEMFile {
	return agent.PEMFile{Label: "the CA", Path: m.path(caFile), Text: m.archived[caFile]}
}

// readCA reads the CA from the directory.
func (m *certCommand) readCA() (*pki.Authority, error) {
	if m.dir == standardStream {
		return m.readArchivedCA()
	}
	cert := m.caFile()
	if _, err := os.Stat(cert.Path); errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("%s not found; create it with chord-plugin tls ca, or specify its directory with -dir", cert.Path)
	}
	return agent.ReadAuthority(cert, agent.PEMFile{Label: "the CA's key", Path: m.path(caKeyFile)})
}

// printSettings prints the settings that use the new certificate.
func (m *certCommand) printSettings(cert, key string, until time.Time, client bool) error {
	if _, err := fmt.Fprintf(m.messages(), "created %s and its private key %s, valid until %s\n\nCopy them to %s on the node as %s and %s, with %s, and add these settings:\n\n",
		m.path(cert), m.path(key), until.Format(time.DateOnly), configDir, nodeFile, nodeKeyFile, caFile); err != nil {
		return err
	}
	line := func(key, name string) string { return fmt.Sprintf("%-13s = %q", key, path.Join(configDir, name)) }
	lines := []string{line("tls_ca", caFile), line("tls_cert", nodeFile), line("tls_key", nodeKeyFile)}
	if !client {
		lines = append(lines, line("http_tls_cert", nodeFile), line("http_tls_key", nodeKeyFile))
	}
	_, err := fmt.Fprintf(m.messages(), "    %s\n", strings.Join(lines, "\n    "))
	return err
}

// printVariables prints the variables with which the commands use a caller's certificate.
func (m *certCommand) printVariables(cert, key string, until time.Time) error {
	_, err := fmt.Fprintf(m.messages(), "created %s and its private key %s, valid until %s\n\nGive both files and %s to the caller. For chord-plugin, set:\n\n    CHORD_CACERT=%s\n    %s=%s\n    %s=%s\n",
		m.path(cert), m.path(key), until.Format(time.DateOnly), callersFile, callersFile, agent.ClientCertVariable, cert, agent.ClientKeyVariable, key)
	return err
}
