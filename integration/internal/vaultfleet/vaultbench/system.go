package vaultbench

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"time"

	"github.com/chord-plugin/chord-plugin/integration/internal/socketring"
	"github.com/chord-plugin/chord-plugin/integration/internal/vaultfleet"
	"github.com/chord-plugin/chord-plugin/internal/harness/cluster"
	"github.com/chord-plugin/chord-plugin/internal/harness/process"
)

const servers = 3

// storageKind is a storage backend for Vault.
type storageKind struct {
	name string
	// prepare returns the function for vaultfleet.Config.Storage, or nil for the default.
	prepare func(ctx context.Context, s *system, cfg *Config) (storage func(server int) string, err error)
	// joins reports whether the other servers must join the first before they can be unsealed.
	joins bool
}

// allKinds lists the baseline, Raft, first.
var allKinds = []storageKind{
	{name: "Raft", joins: true, prepare: func(_ context.Context, s *system, _ *Config) (func(int) string, error) {
		for i := range servers {
			if err := os.Mkdir(s.data(i), 0o700); err != nil {
				return nil, err
			}
		}
		return func(server int) string {
			return fmt.Sprintf("storage \"raft\" {\n  path = %q\n  node_id = \"vault-%d\"\n}", s.data(server), server+1)
		}, nil
	}},
	{name: "adapter", prepare: func(context.Context, *system, *Config) (func(int) string, error) { return nil, nil }},
	{name: "stock", prepare: func(ctx context.Context, s *system, _ *Config) (func(int) string, error) {
		return func(server int) string {
			return fmt.Sprintf("storage \"consul\" {\n  address = %q\n  path = \"vault/\"\n}", s.agents.Members[server].HTTPAddr)
		}, s.startAgents(ctx, cluster.New)
	}},
	{name: "socket", prepare: func(ctx context.Context, s *system, _ *Config) (func(int) string, error) {
		return func(server int) string {
			return socketring.Stanza(s.cfg.Vault, socketring.Dir(s.agents.Members[server]))
		}, s.startAgents(ctx, socketring.New)
	}},
}

// startAgents starts an agent for each server, at the same distance from the others.
func (s *system) startAgents(ctx context.Context, newRing func(cluster.Config) (*cluster.Cluster, error)) error {
	agents, err := newRing(cluster.Config{Binary: s.cfg.Plugin, Dir: s.dir, Members: servers, Proxied: s.cfg.Delay > 0})
	if err != nil {
		return err
	}
	s.agents = agents
	if s.cfg.Delay > 0 {
		for i, a := range agents.Members {
			for _, b := range agents.Members[:i] {
				agents.Network.DelayBetween(a, b, s.cfg.Delay)
			}
		}
	}
	return agents.Start(ctx)
}

// system is three Vault servers and their storage.
type system struct {
	*vaultfleet.Fleet
	kind   storageKind
	dir    string
	agents *cluster.Cluster // nil if the storage has no agents
	active *vaultfleet.Server
	cfg    *Config
	client *http.Client
	// token belongs to the application that sends the measured requests.
	token string
	// filled reports whether fill has written the secrets.
	filled bool
	// credentials is the body of an AppRole login.
	credentials []byte
}

func (s *system) data(server int) string { return filepath.Join(s.dir, fmt.Sprint("data-", server+1)) }

// startSystem starts the servers and prepares the workloads. The caller must close a non-nil system
// even after an error.
func startSystem(ctx context.Context, cfg *Config, k storageKind, workloads []workload) (*system, error) {
	s := &system{kind: k, dir: filepath.Join(cfg.Dir, k.name), cfg: cfg}
	s.client = &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: cfg.Clients}}
	if err := os.Mkdir(s.dir, 0o700); err != nil {
		return nil, err
	}
	storage, err := k.prepare(ctx, s, cfg)
	if err != nil {
		return s, err
	}
	if s.Fleet, err = vaultfleet.New(vaultfleet.Config{Vault: cfg.Vault, Plugin: cfg.Plugin, Dir: s.dir, Servers: servers, Storage: storage, Stanza: cfg.Stanza, Delay: cfg.Delay}); err != nil {
		return s, err
	}
	if err := s.Start(ctx); err != nil {
		return s, err
	}
	if err := s.Init(ctx); err != nil {
		return s, err
	}
	if err := s.Unseal(ctx, s.Servers[0]); err != nil {
		return s, err
	}
	if s.active, err = s.Active(ctx); err != nil {
		return s, err
	}
	for _, other := range s.Servers[1:] {
		if k.joins {
			if _, err := other.Must(ctx, "", http.MethodPut, "sys/storage/raft/join", map[string]any{"leader_api_addr": "http://" + s.active.Addr}); err != nil {
				return s, err
			}
		}
		if err := s.Unseal(ctx, other); err != nil {
			return s, err
		}
	}
	if err := s.Mount(ctx, s.active); err != nil {
		return s, err
	}
	if err := s.createToken(ctx); err != nil {
		return s, err
	}
	for _, w := range workloads {
		if err := w.prepare(s, ctx); err != nil {
			return s, fmt.Errorf("prepare %s: %w", w.name, err)
		}
	}
	return s, nil
}

// waitVoters waits until all servers vote in Raft. A server joins as a non-voter and is promoted after ten
// seconds or more. Until then, the leader commits writes without it.
func (s *system) waitVoters(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, vaultfleet.DefaultPatience)
	defer cancel()
	return process.Wait(ctx, "all servers to be Raft voters", func(ctx context.Context) error {
		a, err := s.active.Must(ctx, s.Root, http.MethodGet, "sys/storage/raft/configuration", nil)
		if err != nil {
			return err
		}
		peers, _ := a.Get("data", "config", "servers").([]any)
		voters := 0
		for _, peer := range peers {
			if fields, _ := peer.(map[string]any); fields["voter"] == true {
				voters++
			}
		}
		if voters < servers {
			return fmt.Errorf("%d of %d servers vote", voters, servers)
		}
		return nil
	})
}

func (s *system) close() (err error) {
	if s.Fleet != nil {
		err = s.Fleet.Close()
	}
	if s.agents != nil {
		err = errors.Join(err, s.agents.Close())
	}
	s.client.CloseIdleConnections()
	return err
}

// cpuTime returns the total CPU time of all servers, plugins and agents.
func (s *system) cpuTime() (time.Duration, error) {
	var pids []int
	for _, server := range s.Servers {
		plugins, err := process.Children(server.PID())
		if err != nil {
			return 0, err
		}
		pids = append(append(pids, server.PID()), plugins...)
	}
	if s.agents != nil {
		pids = append(pids, s.agents.PIDs()...)
	}
	return process.TotalCPUTime(pids...)
}
