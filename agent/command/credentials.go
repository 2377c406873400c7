package command

import (
	"bytes"
	"crypto/tls"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/chord-plugin/chord-plugin/agent/internal/agent"
	"github.com/chord-plugin/chord-plugin/agent/internal/ringdir"
	"github.com/chord-plugin/chord-plugin/httpapi"
	"github.com/chord-plugin/chord-plugin/internal/format/textfile"
)

// credentials holds a command's TLS and token flags. No flag takes the token itself, because flags are
// visible in the process list.
type credentials struct {
	ca, cert, key, tokenFile string
	piped                    []byte // see streams
}

func (t *credentials) flags(f *flag.FlagSet) {
	f.StringVar(&t.ca, "ca-file", "", "The CA certificate `FILE` for verifying an https:// agent\nDefault: "+agent.CACertVariable+", then the system's CAs")
	f.StringVar(&t.cert, "client-cert", "", "The client certificate `FILE`, if the agent requires one\nDefault: "+agent.ClientCertVariable)
	f.StringVar(&t.key, "client-key", "", "The private key `FILE` of the client certificate\nDefault: "+agent.ClientKeyVariable)
	f.StringVar(&t.tokenFile, "token-file", "", "The `FILE` that contains the ACL token, or - for standard input\nDefault: the token in "+agent.TokenVariable+", then the file in "+agent.TokenFileVariable)
}

// apply sets the token and TLS configuration of cfg from the flags and the environment. The defaults come from
// ringDir, unless that is empty.
func (t *credentials) apply(environ []string, ringDir string, stderr io.Writer, cfg *httpapi.ClientConfig) error {
	lookup := func(flag, given, variable string) agent.PEMFile {
		if given == standardStream {
			return agent.PEMFile{Label: flag, Path: "standard input", Text: t.piped}
		}
		if given != "" {
			return agent.PEMFile{Label: flag, Path: given}
		}
		return agent.PEMFile{Label: variable, Path: strings.TrimSpace(agent.Lookup(environ, variable))}
	}
	var err error
	if cfg.Token, err = t.token(environ, ringDir); err != nil {
		return err
	}
	ca := lookup("-ca-file", t.ca, agent.CACertVariable)
	if ca.Path == "" && ringDir != "" {
		ca = agent.PEMFile{Label: "the ring's CA", Path: filepath.Join(ringDir, ringdir.CAFile)}
	}
	cert := lookup("-client-cert", t.cert, agent.ClientCertVariable)
	key := lookup("-client-key", t.key, agent.ClientKeyVariable)
	if ca.Path == "" && cert.Path == "" && key.Path == "" {
		return nil
	}
	cfg.TLS = &tls.Config{MinVersion: tls.VersionTLS12}
	if ca.Path != "" {
		warn := func(damaged error) { fmt.Fprintf(stderr, "warning: %v\n", damaged) }
		if cfg.TLS.RootCAs, err = agent.ReadCAs(ca, warn); err != nil {
			return err
		}
	}
	if (cert.Path == "") != (key.Path == "") {
		return fmt.Errorf("a client certificate requires its key: set both -client-cert and -client-key, or %s and %s", agent.ClientCertVariable, agent.ClientKeyVariable)
	}
	if cert.Path != "" {
		cfg.TLS.GetClientCertificate, err = agent.ReadClientCertificate(cert, key)
	}
	return err
}

// maxToken is the maximum size of a token file in bytes.
const maxToken = 4096

// token returns the ACL token to present, or "".
func (t *credentials) token(environ []string, ringDir string) (string, error) {
	file, from := t.tokenFile, "-token-file"
	if file == "" {
		if token := strings.TrimSpace(agent.Lookup(environ, agent.TokenVariable)); token != "" {
			return token, nil
		}
		file, from = strings.TrimSpace(agent.Lookup(environ, agent.TokenFileVariable)), agent.TokenFileVariable
	}
	if file == "" && ringDir != "" {
		file, from = filepath.Join(ringDir, ringdir.TokenFile), "the operator's token"
	}
	if file == "" {
		return "", nil
	}
	var in io.Reader
	if t.tokenFile == standardStream {
		in, file = bytes.NewReader(t.piped), "standard input"
	} else {
		f, err := os.Open(file)
		if err != nil {
			return "", fmt.Errorf("%s: %w", from, err)
		}
		defer f.Close() // read-only
		in = f
	}
	text, err := textfile.Read(in, maxToken)
	if err != nil {
		return "", fmt.Errorf("%s: %s: %w", from, file, err)
	}
	token := strings.TrimSpace(string(text))
	if token == "" || strings.ContainsAny(token, " \t\n\x00") {
		return "", fmt.Errorf("%s: %s must contain only the token's secret, as a single word", from, file)
	}
	return token, nil
}
