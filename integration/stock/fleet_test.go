//go:build stock

package stock

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/integration/internal/socketring"
	"github.com/chord-plugin/chord-plugin/integration/internal/vaultfleet"
)

const (
	// writers is the number of clients during a fault. writesPerStep must be acknowledged before and after it.
	writers, writesPerStep = 2, 10
	// requestPause precedes each request. Without it, the writers and polls of parallel tests would use all of the CPU.
	requestPause = 50 * time.Millisecond
	// requestTimeout is long enough for the load to make progress on a busy machine.
	requestTimeout = 20 * time.Second
	// becameActive is logged by a server at the start of each term.
	becameActive = "acquired lock, enabling active operation"
)

type object = map[string]any

// A fleet is a cluster of servers, each beside the agent of the same index.
type fleet struct {
	*ring
	vault  *vaultfleet.Fleet
	agents []agent
	// stanzas holds the storage stanza for the next start of each server.
	stanzas []string
	// reports lists the writes that have been acknowledged.
	reports []*vaultfleet.Report
}

// pacedTransport delays each request by requestPause.
type pacedTransport struct{ http.RoundTripper }

func (p pacedTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	time.Sleep(requestPause)
	return p.RoundTripper.RoundTrip(r)
}

// newFleet prepares a server with the documented stanza for each agent. settings go outside the stanza.
func (r *ring) newFleet(agents []agent, settings string) *fleet {
	f := &fleet{ring: r, agents: agents}
	for _, a := range agents {
		f.stanzas = append(f.stanzas, socketring.Stanza(r.server, a.socketDir))
	}
	dir, err := os.MkdirTemp(r.dir, "servers")
	r.must(err)
	f.vault, err = vaultfleet.New(vaultfleet.Config{
		Vault: r.server, Dir: dir, Servers: len(agents), Settings: settings,
		Patience: patience, RequestTimeout: requestTimeout,
		Storage: func(i int) string { return f.stanzas[i] },
		Client: &http.Client{
			Transport:     pacedTransport{&http.Transport{DisableKeepAlives: true}},
			CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
		},
	})
	r.must(err)
	r.Cleanup(func() { r.must(f.vault.Close()) })
	for _, s := range f.vault.Servers {
		r.showOnFailure(s.LogFile)
	}
	return f
}

// startFleet returns unsealed servers with the documented configuration.
func (r *ring) startFleet(agents []agent) *fleet {
	f := r.newFleet(agents, "")
	f.initialize()
	return f
}

// forEachStorage runs a test on unsealed servers, once for each storage of the product that can use the socket.
// args are passed to each member.
func forEachStorage(t *testing.T, servers int, test func(*fleet, socketring.Storage), args ...string) {
	t.Parallel()
	for _, s := range slices.Compact([]socketring.Storage{storage, socketring.PostgreSQL}) {
		t.Run(string(s), func(t *testing.T) {
			r := startRing(t, args...)
			f := r.newFleet(r.members()[:servers], "")
			if s != storage {
				f.useOldStanza()
			}
			f.initialize()
			test(f, s)
		})
	}
}

// useOldStanza gives Vault the stanza that 0.6.0 documents.
func (f *fleet) useOldStanza() {
	for i, a := range f.agents {
		f.stanzas[i] = oldStanza(a)
	}
}

func oldStanza(a agent) string {
	return socketring.PostgreSQL.Block("storage", a.socketDir, socketring.HA, "max_parallel = 1000")
}

// initialize starts, initializes and unseals the servers, and mounts the engine that the load writes to.
func (f *fleet) initialize() {
	f.must(f.vault.Start(f.ctx))
	f.must(f.vault.Init(f.ctx))
	f.unsealAll()
	f.must(f.vault.Mount(f.ctx, f.active()))
}

func (f *fleet) unsealAll() { f.must(f.vault.Unseal(f.ctx, f.vault.Servers...)) }

// restart starts a stopped server, and unseals it.
func (f *fleet) restart(servers ...*vaultfleet.Server) {
	f.Helper()
	for _, s := range servers {
		f.must(s.Start())
	}
	for _, s := range servers {
		f.must(s.WaitHealth(f.ctx, http.StatusServiceUnavailable))
	}
	f.must(f.vault.Unseal(f.ctx, servers...))
}

func (f *fleet) kill(s *vaultfleet.Server) {
	_, err := s.Kill()
	f.must(err)
}

func (f *fleet) index(s *vaultfleet.Server) int { return slices.Index(f.vault.Servers, s) }

// active waits until exactly one server, other than those in except, is active.
func (f *fleet) active(except ...*vaultfleet.Server) *vaultfleet.Server {
	f.Helper()
	active, err := f.vault.Active(f.ctx, except...)
	f.must(err)
	return active
}

// terms returns how often a server has become active.
func (f *fleet) terms() (n int) {
	for _, s := range f.vault.Servers {
		n += len(s.Said(0, becameActive))
	}
	return n
}

// ask sends a request with the root token.
func (f *fleet) ask(s *vaultfleet.Server, method, path string, body any) *vaultfleet.Answer {
	f.Helper()
	a, err := s.Ask(f.ctx, f.vault.Root, method, path, body)
	f.must(err)
	return a
}

// ok is like ask, but requires success.
func (f *fleet) ok(s *vaultfleet.Server, method, path string, body any) *vaultfleet.Answer {
	f.Helper()
	a, err := s.Must(f.ctx, f.vault.Root, method, path, body)
	f.must(err)
	return a
}

// underLoad writes and reads through all servers before, during and after a fault. No read may be stale.
func (f *fleet) underLoad(fault func(*vaultfleet.Load)) {
	f.Helper()
	l := f.vault.StartLoad(f.ctx, fmt.Sprint("load-", len(f.reports)), writers)
	defer l.Stop()
	f.must(l.WaitAcknowledged(f.ctx, writesPerStep))
	fault(l)
	f.must(l.WaitAcknowledged(f.ctx, writesPerStep))
	report := l.Stop()
	f.Log(report)
	f.must(report.Check())
	f.reports = append(f.reports, report)
}

// write adds some secrets for verify to read.
func (f *fleet) write() { f.underLoad(func(*vaultfleet.Load) {}) }

// verify requires that all servers are unsealed, and that they return every acknowledged write.
func (f *fleet) verify() {
	f.Helper()
	f.active()
	for _, s := range f.vault.Servers {
		f.must(s.WaitHealth(f.ctx, http.StatusOK, http.StatusTooManyRequests))
		f.await(s.Name+" to reach the active server", func(ctx context.Context) error {
			_, err := s.Must(ctx, f.vault.Root, http.MethodGet, vaultfleet.KV+"/data/first", nil)
			return err
		})
	}
	require.NotEmpty(f, f.reports)
	for _, report := range f.reports {
		lost, err := f.vault.Lost(f.ctx, report)
		f.must(err)
		require.Zero(f, lost, "lost secrets of %v", report)
	}
}

// awaitNamed waits until chord-plugin status at each agent describes its own server, and names the active one.
func (f *fleet) awaitNamed(active *vaultfleet.Server) {
	f.Helper()
	for i, s := range f.vault.Servers {
		state := "a standby"
		if s == active {
			state = "active"
		}
		f.awaitStatus(f.agents[i],
			fmt.Sprintf(`(?m)^server +%s \(process %d\) is %s$`, product, s.PID(), state),
			fmt.Sprintf(`(?m)^active server .*%s at %s\b`, product, f.agents[f.index(active)].name))
	}
}
