package regress

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/httpapi"
	"github.com/chord-plugin/chord-plugin/integration/bench/internal/suite"
	"github.com/chord-plugin/chord-plugin/internal/harness/cluster"
	"github.com/chord-plugin/chord-plugin/internal/harness/process"
	"github.com/chord-plugin/chord-plugin/plugin"
)

// startTimeout is how long a ring may take to serve, even on a busy machine.
const startTimeout = 3 * time.Minute

// A ring has one member for each protocol: two agents and a plugin.
const (
	overHTTP1  = "HTTP/1.1"
	overHTTP2  = "HTTP/2"
	overPlugin = "plugin"
)

var protocols = []string{overHTTP1, overHTTP2, overPlugin}

// The configurations of a ring.
const (
	defaults    = "defaults"
	recommended = "recommended"
)

var configurations = []string{defaults, recommended}

// The files that "chord-plugin tls" writes.
const caFile, certFile, keyFile = "chord-ca.pem", "node.pem", "node-key.pem"

// store is what the Go clients of the HTTP API and of the plugin have in common.
type store interface {
	backend.Backend
	backend.Transactional
	backend.Sessions
	backend.Locker
	backend.Fencer
	backend.Watcher
	backend.ChangeFeed
	Status(ctx context.Context) (*ringadmin.Status, error)
}

// endpoint holds the clients of one member. Only store is set for the plugin.
type endpoint struct {
	store     store
	agent     *httpapi.Client
	transport *http.Transport
	url       string
	token     string
}

// ring is a running ring of one version.
type ring struct {
	binary, dir, configuration string

	cluster   *cluster.Cluster
	endpoints map[string]*endpoint // by protocol
	pids      []int
}

// withRing starts a ring with the keys that the workloads read, and calls f.
func withRing(ctx context.Context, binary, configuration string, f func(*ring) error) error {
	return suite.WithTempDir(func(dir string) (err error) {
		r := &ring{binary: binary, dir: dir, configuration: configuration, endpoints: map[string]*endpoint{}}
		cfg := cluster.Config{Binary: binary, Dir: dir, Members: len(protocols), Proxied: true}
		if configuration == recommended {
			cfg.Zones = []string{"a", "b", "c"}
		}
		r.cluster, err = cluster.New(cfg)
		if err != nil {
			return err
		}
		defer func() { err = errors.Join(err, r.close()) }()
		if err := r.start(ctx); err != nil {
			return fmt.Errorf("start %s with %s: %w", binary, configuration, err)
		}
		return f(r)
	})
}

// settings returns a member's settings, apart from its name and addresses. The recommended ones are those that the
// manual gives for production, for Vault and for imports.
func (r *ring) settings(m *cluster.Member, protocol string) map[string]string {
	file := func(name string) string { return filepath.Join(r.dir, name) }
	settings := map[string]string{"profile": "lan"} // the default everywhere but on loopback
	if r.configuration == recommended {
		settings["max_value_size"] = "15728640"
		settings["gossip_key"] = "AAECAwQFBgcICQoLDA0ODw=="
		settings["tls_ca"], settings["tls_cert"], settings["tls_key"] = file(caFile), file(certFile), file(keyFile)
	}
	if r.configuration == recommended && protocol != overPlugin {
		settings["http_max_value_size"] = "15728640"
		settings["audit_log"] = file(m.Name + ".audit")
		settings["snapshot_dir"] = file(m.Name + ".snapshots")
	}
	if protocol == overHTTP2 || (protocol == overHTTP1 && r.configuration == recommended) {
		settings["http_tls_cert"], settings["http_tls_key"] = file(certFile), file(keyFile)
	}
	return settings
}

func (r *ring) start(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	roots, err := r.issueCertificate(ctx)
	if err != nil {
		return err
	}
	for i, protocol := range protocols {
		if protocol == overPlugin {
			err = r.startPlugin(ctx, r.cluster.Members[i])
		} else {
			err = r.startAgent(r.cluster.Members[i], protocol, roots)
		}
		if err != nil {
			return err
		}
	}
	for i, protocol := range protocols {
		if err := r.endpoints[protocol].waitAlive(ctx); err != nil {
			return fmt.Errorf("%w; end of the log:\n%s", err, r.cluster.Members[i].Tail(5))
		}
	}
	if r.configuration == recommended {
		if err := r.enableACLs(ctx); err != nil {
			return err
		}
	}
	return seed(ctx, r.endpoints[overPlugin].store)
}

// issueCertificate creates the certificate that all members use, and returns its CA.
func (r *ring) issueCertificate(ctx context.Context) (*x509.CertPool, error) {
	for _, args := range [][]string{{"tls", "ca"}, {"tls", "cert", "node", "127.0.0.1"}} {
		cmd := exec.CommandContext(ctx, r.binary, args...)
		cmd.Dir, cmd.Env = r.dir, process.MinimalEnv(r.dir)
		if out, err := cmd.CombinedOutput(); err != nil {
			return nil, fmt.Errorf("%s: %w: %s", strings.Join(args, " "), err, out)
		}
	}
	ca, err := os.ReadFile(filepath.Join(r.dir, caFile))
	if err != nil {
		return nil, err
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(ca)
	return roots, nil
}

func (r *ring) startAgent(m *cluster.Member, protocol string, roots *x509.CertPool) error {
	settings := r.settings(m, protocol)
	for name, value := range settings {
		m.ExtraArgs = append(m.ExtraArgs, "-"+strings.ReplaceAll(name, "_", "-"), value)
	}
	if err := m.Start(); err != nil {
		return err
	}
	r.pids = append(r.pids, m.PID())

	e := &endpoint{url: "http://" + m.HTTPAddr}
	if settings["http_tls_cert"] != "" {
		e.url = "https://" + m.HTTPAddr
	}
	e.transport = &http.Transport{
		Protocols: &http.Protocols{}, TLSClientConfig: &tls.Config{RootCAs: roots},
		MaxIdleConnsPerHost: 2 * crowd, DisableCompression: true,
	}
	e.transport.Protocols.SetHTTP1(protocol == overHTTP1)
	e.transport.Protocols.SetHTTP2(protocol == overHTTP2)
	if err := e.connect(""); err != nil {
		return err
	}
	r.endpoints[protocol] = e
	return nil
}

func (r *ring) startPlugin(ctx context.Context, m *cluster.Member) error {
	settings := suite.PluginSettings(r.cluster, m)
	maps.Copy(settings, r.settings(m, overPlugin))
	client, err := plugin.Open(ctx, plugin.Config{Path: r.binary, Configuration: settings, StartTimeout: startTimeout})
	if err != nil {
		return err
	}
	m.Attach(client.PID())
	r.pids = append(r.pids, client.PID())
	r.endpoints[overPlugin] = &endpoint{store: client}
	return nil
}

func (r *ring) enableACLs(ctx context.Context) error {
	token, err := r.endpoints[overHTTP1].agent.Bootstrap(ctx)
	if err != nil {
		return fmt.Errorf("enable ACLs: %w", err)
	}
	for _, e := range []*endpoint{r.endpoints[overHTTP1], r.endpoints[overHTTP2]} {
		if err := errors.Join(e.agent.Close(), e.connect(token.SecretID)); err != nil {
			return err
		}
	}
	return nil
}

// setRoundTrip delays the traffic between the members. Clients are not delayed.
func (r *ring) setRoundTrip(d time.Duration) {
	for _, m := range r.cluster.Members {
		r.cluster.Network.Delay(m, d/4) // Both ends add theirs, in both directions.
	}
}

func (r *ring) close() error {
	for _, e := range r.endpoints {
		_ = e.store.Close() // On a busy machine, the plugin may have to be killed. Its data is not needed.
	}
	return r.cluster.Close()
}

// connect gives the endpoint of an agent a client that sends a token, which may be empty.
func (e *endpoint) connect(token string) error {
	client, err := httpapi.NewClient(httpapi.ClientConfig{Addr: e.url, Token: token, Transport: e.transport})
	if err != nil {
		return err
	}
	e.store, e.agent, e.token = client, client, token
	return nil
}

func (e *endpoint) waitAlive(ctx context.Context) error {
	return process.Wait(ctx, "a member to serve", func(ctx context.Context) error {
		s, err := e.store.Status(ctx)
		if err == nil && (s.State != "serving" || s.Alive != len(protocols)) {
			err = fmt.Errorf("member %q is %s with %d members alive: %s", s.Name, s.State, s.Alive, s.Reason)
		}
		return err
	})
}
